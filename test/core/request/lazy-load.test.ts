// Checks that the application starts and reads requests without loading XState.
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';

const MODULES = [
  '../../../src/adapters/sqlite/ledger.ts',
  '../../../src/app/app.ts',
  '../../../src/operations/requests/pending-restores.ts',
  '../../../src/core/request/transitions.ts',
];

/** Imports each argument in a fresh process and prints whether XState is loaded by then. */
const PROBE = `
import { registerHooks } from 'node:module';
let isLoaded = false;
registerHooks({
  resolve(specifier, context, next) {
    isLoaded ||= specifier === 'xstate';
    return next(specifier, context);
  },
});
for (const url of process.argv.slice(1)) {
  await import(url);
  console.log(String(isLoaded));
}`;

it('loads XState only for code that advances a request', () => {
  const urls = MODULES.map((path) => new URL(path, import.meta.url).href);
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', PROBE, ...urls], { encoding: 'utf8' });
  expect(output.trim().split('\n')).toEqual(['false', 'false', 'false', 'true']);
}, 120_000);
