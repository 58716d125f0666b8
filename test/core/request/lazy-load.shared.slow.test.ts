// Checks that the application starts and reads requests without loading the libraries that few commands need.
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';

const LAZY_LIBRARIES = [
  'xstate',
  'minijinja-js',
  'chokidar',
  'isomorphic-git',
  'openpgp',
  'age-encryption',
  'openid-client',
];

const MODULES = [
  '../../../src/bootstrap/dependencies.ts',
  '../../../src/app/app.ts',
  '../../../src/operations/requests/pending-restores.ts',
  '../../../src/core/request/transitions.ts',
];

/** Imports each argument in a fresh process and prints which of the libraries are loaded by then. */
const PROBE = `
import { registerHooks } from 'node:module';
const specifiers = new Set();
registerHooks({
  resolve(specifier, context, next) {
    specifiers.add(specifier);
    return next(specifier, context);
  },
});
for (const url of process.argv.slice(1)) {
  await import(url);
  console.log(JSON.stringify(${JSON.stringify(LAZY_LIBRARIES)}.filter((name) => specifiers.has(name))));
}`;

it('loads none of them at the start, and XState only for code that advances a request', () => {
  const urls = MODULES.map((path) => new URL(path, import.meta.url).href);
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', PROBE, ...urls], { encoding: 'utf8' });
  expect(output.trim().split('\n')).toEqual(['[]', '[]', '[]', '["xstate"]']);
}, 120_000);
