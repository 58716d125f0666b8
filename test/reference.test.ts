// Checks that the generated pages of docs/reference/ match the code.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { ENVIRONMENT } from '../scripts/generate/reference/environment.ts';
import { REFERENCE_DIR, renderPages } from '../scripts/generate/reference/pages.ts';
import { listSourceFiles } from './cli/source-files.ts';

/** Windlass sets these for its child processes and does not read them from its own environment. */
const INTERNAL_VARIABLES = ['WINDLASS_EXEC', 'WINDLASS_HOOK', 'WINDLASS_UNREAD'];

it.each(Object.entries(renderPages()))('%s is current', (name, text) => {
  expect(readFileSync(join(REFERENCE_DIR, name), 'utf8'), 'run `npm run reference`').toBe(text);
});

it('documents every WINDLASS_ variable, and only variables that the source names', () => {
  const source = listSourceFiles(join(import.meta.dirname, '../src'))
    .map((file) => readFileSync(file, 'utf8'))
    .join('\n');
  const documented = Object.keys(ENVIRONMENT).flatMap((names) => names.replace('*', '').split(' '));
  expect(documented.filter((name) => !source.includes(name))).toEqual([]);
  expect(new Set(source.match(/WINDLASS_[A-Z_]+/g)).difference(new Set(documented))).toEqual(
    new Set(INTERNAL_VARIABLES),
  );
});
