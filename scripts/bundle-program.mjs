// Bundles programs of this project. A start from separate files spends most of its time loading a thousand modules.
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { root } from './set-up.mjs';

/**
 * The libraries that almost every command loads, and that consist of many files. The others are loaded from
 * node_modules, where users can update them.
 */
const INLINED = ['typebox', 'yaml', 'ajv', 'execa', 'diff'];

/** An import of node:http reads all its exports, and one of them loads Node's WebSocket client. `require` does not. */
const requireHttp = {
  name: 'require-http',
  enforce: 'pre',
  resolveId: (id) => (id === 'node:http' ? '\0http.cjs' : null),
  load: (id) => (id === '\0http.cjs' ? "module.exports = process.getBuiltinModule('node:http');" : null),
};

/** Writes `entries` and their chunks to `folder`, with the licences of the libraries that they contain. */
export async function bundleProgram(entries, folder) {
  const { build } = await import('vite');
  const manifest = JSON.parse(readFileSync(path.join(root, 'package.json'), 'utf8'));
  await build({
    root,
    configFile: false,
    publicDir: false,
    logLevel: 'error',
    plugins: [requireHttp],
    build: {
      ssr: true,
      outDir: folder,
      minify: false,
      target: 'node24',
      license: { fileName: 'LICENSES.md' },
      rolldownOptions: {
        input: entries,
        output: { entryFileNames: '[name].mjs', chunkFileNames: '[name]-[hash].mjs', comments: false },
      },
    },
    ssr: {
      target: 'node',
      noExternal: true,
      external: Object.keys(manifest.dependencies).filter((name) => !INLINED.includes(name)),
    },
  });
}
