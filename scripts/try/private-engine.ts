// Starts or stops a private Docker engine with the containerd image store, for manual trials.
import { startPrivateEngine, stopPrivateEngine } from '../../test/versions/private-engine.ts';

const [command, folder] = process.argv.slice(2);
if (command === 'start' && folder === undefined) {
  const engine = await startPrivateEngine({ detached: true });
  console.log(`export DOCKER_HOST=${engine.host}`);
  console.log(`# to reach its ports: ${engine.inNetwork.join(' ')} COMMAND`);
  console.log(`# to stop it: node scripts/try/private-engine.ts stop ${engine.folder}`);
} else if (command === 'stop' && folder !== undefined) {
  await stopPrivateEngine(folder);
} else {
  console.error('usage: node scripts/try/private-engine.ts start | stop FOLDER');
  process.exitCode = 2;
}
