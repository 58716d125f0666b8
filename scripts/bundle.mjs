// `node scripts/bundle.mjs FOLDER` bundles the sources into FOLDER/bundle/main.mjs. Tests start the CLI hundreds of
// times, and a start from src/ spends most of its time loading more than a thousand modules.
import { symlinkSync } from 'node:fs';
import path from 'node:path';
import { build } from 'vite';
import { main, root } from './set-up.mjs';

/** The CLI, and the processes that crash tests start and kill repeatedly. */
const ENTRIES = ['src/main.ts', 'test/e2e/restoring-process.ts', 'test/operations/archive/replicating-process.ts'];

await main(async () => {
  const folder = path.resolve(process.argv[2]);
  // The CLI finds package.json and apps/ relative to itself. Packages that are not bundled need node_modules.
  for (const name of ['package.json', 'apps', 'node_modules'])
    symlinkSync(path.join(root, name), path.join(folder, name));
  await build({
    root,
    configFile: false,
    publicDir: false,
    logLevel: 'error',
    build: {
      ssr: true,
      outDir: path.join(folder, 'bundle'),
      minify: false,
      target: 'node24',
      rolldownOptions: {
        input: ENTRIES,
        output: { entryFileNames: '[name].mjs', chunkFileNames: '[name]-[hash].mjs' },
      },
    },
    ssr: { target: 'node', noExternal: true, external: ['@aws-sdk/client-s3', 'minijinja-js', 'ssh2'] },
  });
  return 0;
});
