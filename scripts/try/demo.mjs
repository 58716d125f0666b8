// `npm run demo`: sets up what the tour needs, and runs it.
import { ensureDependencies, ensureImages, log, main, run } from '../setup/set-up.mjs';
import { MIN_GIT, prepareMachine, requireUsableFolder } from './prerequisites.mjs';

const args = process.argv.slice(2);

await main(async () => {
  if (args.some((arg) => arg !== '--verbose')) {
    log('usage: npm run demo [-- --verbose]');
    return args.includes('--help') ? 0 : 2;
  }
  // npm keeps a --verbose that no `--` precedes for itself.
  if (process.env.npm_config_loglevel === 'verbose') args.push('--verbose');
  // These come first, so that nothing is installed on a machine that cannot run the tour.
  await prepareMachine(MIN_GIT.sign);
  requireUsableFolder('npm run demo');
  await ensureImages('web');
  await ensureDependencies();
  // A second Ctrl-C must not reach the docker commands that remove the stack.
  return await run(process.execPath, ['scripts/try/demo-tour.ts', ...args], { ownGroup: true });
});
