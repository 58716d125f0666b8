// Runs a command after the set-up it needs, with the project's own tools first on PATH.
//   node scripts/setup/with-setup.mjs [engine] [images] [--cwd user|root] -- COMMAND ARGS
import { ensureDependencies, ensureEngine, ensureImages, log, main, root, run, userFolder } from './set-up.mjs';

const split = process.argv.indexOf('--');
const options = process.argv.slice(2, split);
const [command, ...args] = process.argv.slice(split + 1);
let cwd = root;
const needs = new Set();
let isInvalid = split === -1 || command === undefined;
for (let index = 0; index < options.length && !isInvalid; index += 1) {
  const option = options[index];
  if (option === 'engine' || option === 'images') needs.add(option);
  else if (option === '--cwd' && ['user', 'root'].includes(options[index + 1])) {
    index += 1;
    if (options[index] === 'user') cwd = userFolder();
  } else isInvalid = true;
}

await main(async () => {
  if (isInvalid) {
    log('usage: node scripts/setup/with-setup.mjs [engine] [images] [--cwd user|root] -- COMMAND ARGS');
    return 2;
  }
  await ensureDependencies();
  if (needs.has('engine')) await ensureEngine();
  if (needs.has('images')) await ensureImages();
  return await run(command, args, { cwd });
});
