// Bundles programs of this project. A start from separate files spends most of its time loading a thousand modules.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { root } from '../setup/set-up.mjs';
import { precompileValidators } from './precompile-validators.mjs';
import { requireBuiltins } from './require-builtins.mjs';

/**
 * The libraries that almost every command loads, and that consist of many files. The others are loaded from
 * node_modules, where users can update them.
 */
const INLINED = ['typebox', 'yaml', 'ajv', 'execa', 'diff', 'isomorphic-git'];

/** Each file costs a millisecond to load, so these modules and all that they import become one chunk each. */
const CHUNKS = [
  // `--version` needs only this one.
  { name: 'package', test: /\/src\/bootstrap\/package-files\.ts$/, priority: 4 },
  { name: 'cli', test: /\/src\/(cli\/(cli|io)|bootstrap\/open-app)\.ts$/, priority: 3 },
  // The commands that sign need this one without `app`.
  { name: 'clone', test: /\/src\/(bootstrap\/open-clone|app\/clone\/clone-service)\.ts$/, priority: 2 },
  { name: 'app', test: /\/src\/(app\/app|bootstrap\/dependencies)\.ts$/, priority: 1 },
];

/** Writes `entries` and their chunks to `folder`, with the licences of the libraries that they contain. */
export async function bundleProgram(entries, folder) {
  const { build } = await import('vite');
  const manifest = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8'));
  await build({
    root,
    configFile: false,
    publicDir: false,
    logLevel: 'error',
    plugins: [precompileValidators, requireBuiltins],
    build: {
      ssr: true,
      ssrEmitAssets: true,
      outDir: folder,
      minify: false,
      target: 'node26',
      license: { fileName: 'LICENSES.md' },
      rolldownOptions: {
        input: entries,
        output: {
          entryFileNames: '[name].mjs',
          chunkFileNames: '[name]-[hash].mjs',
          comments: false,
          // One other character would double the memory that the text of a chunk takes, and slow down its decoding.
          minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
          codeSplitting: { groups: CHUNKS },
        },
      },
    },
    ssr: {
      target: 'node',
      noExternal: true,
      external: Object.keys(manifest.dependencies).filter((name) => !INLINED.includes(name)),
    },
  });
}
