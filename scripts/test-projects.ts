// Assigns every test file to exactly one Vitest project. The start of a project's name gives its suite: `slow` for
// `npm run test:slow`, `integration` for `npm run test:integration`, and anything else for `npm test`.
import { globSync } from 'node:fs';
import { resolve } from 'node:path';

type Project = 'unit' | 'e2e' | 'slow' | 'slow-e2e' | 'integration';

const ROOT = resolve(import.meta.dirname, '..');

/** The engine tests of `npm test`. */
const MAIN_PATHS: readonly string[] = ['round-trip', 'controller', 'drift', 'backup', 'release-goldens'].map(
  (name) => `test/e2e/${name}.test.ts`,
);

function selectProject(file: string): Project {
  if (file.startsWith('test/integration/')) return 'integration';
  if (/^test\/(e2e|contract)\//.test(file)) return MAIN_PATHS.includes(file) ? 'e2e' : 'slow-e2e';
  return file.includes('.slow.') ? 'slow' : 'unit';
}

export function listTestFiles(): Map<Project, string[]> {
  const files = globSync('{test,src,scripts,bench,dashboard}/**/*.{test,spec}.*', { cwd: ROOT }).filter((file) =>
    /\.(test|spec)\.[cm]?[jt]sx?$/.test(file),
  );
  const missing = MAIN_PATHS.filter((file) => !files.includes(file));
  if (missing.length > 0) throw new Error(`MAIN_PATHS names files that do not exist: ${missing.join(', ')}`);
  return Map.groupBy(files, selectProject);
}
