// Runs `windlass` from the sources in the user's working directory, after installing the dependencies.
import path from 'node:path';
import { pathToFileURL } from 'node:url';
import { ensureDependencies, main, root, userFolder } from './setup/set-up.mjs';

const entry = path.join(root, 'src', 'main.ts');

await main(async () => {
  await ensureDependencies();
  process.chdir(userFolder());
  process.argv[1] = entry;
  await import(pathToFileURL(entry).href);
  return process.exitCode;
});
