// Runs `windlass` from the sources in the user's working directory, after installing the dependencies.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { ensureDependencies, main, projectNode, root, run, userFolder } from './setup/set-up.mjs';

const entry = path.join(root, 'src', 'main.ts');

await main(async () => {
  await ensureDependencies();
  // Under `npm run` this is already the project's Node.js, so no second process is needed.
  if (Number(process.versions.node.split('.')[0]) >= 24) {
    process.chdir(userFolder());
    process.argv[1] = entry;
    await import(pathToFileURL(entry).href);
    return process.exitCode;
  }
  return await run(projectNode, [entry, ...process.argv.slice(2)], { cwd: userFolder(), oneSignal: true });
});
