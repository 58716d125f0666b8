// `node scripts/build/bundle.mjs FOLDER` bundles the sources into FOLDER/bundle/main.mjs, for the tests that start the
// CLI.
// Further arguments name other entry points to bundle instead.
import { symlinkSync } from 'node:fs';
import path from 'node:path';
import { main, root } from '../setup/set-up.mjs';
import { bundleProgram } from './bundle-program.mjs';

/** The CLI, and the processes that crash tests start and kill repeatedly. */
const ENTRIES = ['src/main.ts', 'test/e2e/restoring-process.ts', 'test/operations/archive/replicating-process.ts'];

await main(async () => {
  const folder = path.resolve(process.argv[2]);
  // The CLI finds package.json, apps/, schemas/, deploy/ and the dashboard in dist/ relative to itself. Packages that
  // are not bundled need node_modules.
  for (const name of ['package.json', 'apps', 'schemas', 'deploy', 'dist', 'node_modules'])
    symlinkSync(path.join(root, name), path.join(folder, name));
  const entries = process.argv.slice(3);
  await bundleProgram(entries.length > 0 ? entries : ENTRIES, path.join(folder, 'bundle'));
  return 0;
});
