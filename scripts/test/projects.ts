// Assigns every test file to exactly one Vitest project. The start of a project's name gives its suite: `slow` for
// `npm run test:slow`, likewise `integration`, `histories` and `release`, and anything else for `npm test`.
// The release suite also runs what the other suites leave out of their `*.sweep.*` files.
import { globSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { IS_FULL_SWEEP } from './sweep-mode.ts';

type Project =
  | 'unit'
  | 'isolated'
  | 'vite'
  | 'e2e'
  | 'slow'
  | 'slow-unit'
  | 'slow-vite'
  | 'slow-e2e'
  | 'integration'
  | 'histories'
  | 'release'
  | 'release-guests';

const ROOT = resolve(import.meta.dirname, '../..');

const NEEDS_VITE: readonly RegExp[] = [
  // The file replaces a module, or spies on its exports.
  /\bvi\.(mock|doMock|resetModules)\(|^import \* as /m,
  // It measures its process or changes the user, so another process must read and compile the sources.
  /\bprocess\.(memoryUsage|seteuid)\b/,
];

/** The file starts git hundreds of times, which takes several times as long from a process that has grown large. */
const NEEDS_OWN_PROCESS = /\/(signed-fleet|signing-fixture)\.ts'/;

/** The file boots a virtual machine, whose engine answers too late if other tests take the CPU. */
const NEEDS_GUEST = /\/hosts\/guest\.ts'/;

const isForRelease = (file: string): boolean => file.startsWith('test/release/') || file.includes('.sweep.');

function selectProject(file: string): Project {
  const text = readFileSync(resolve(ROOT, file), 'utf8');
  if (file.startsWith('test/release/')) return NEEDS_GUEST.test(text) ? 'release-guests' : 'release';
  if (file.startsWith('test/integration/')) return 'integration';
  if (file.startsWith('test/histories/')) return 'histories';
  const isSlow = file.includes('.slow.');
  if (/^test\/(e2e|contract)\//.test(file)) return isSlow ? 'slow-e2e' : 'e2e';
  if (NEEDS_VITE.some((pattern) => pattern.test(text))) return isSlow ? 'slow-vite' : 'vite';
  if (NEEDS_OWN_PROCESS.test(text)) return isSlow ? 'slow' : 'isolated';
  if (!isSlow) return 'unit';
  return file.includes('.shared.slow.') ? 'slow-unit' : 'slow';
}

export function listTestFiles(): Map<Project, string[]> {
  const files = globSync('{test,src,scripts,bench,dashboard}/**/*.{test,spec}.*', { cwd: ROOT }).filter((file) =>
    /\.(test|spec)\.[cm]?[jt]sx?$/.test(file),
  );
  return Map.groupBy(IS_FULL_SWEEP ? files.filter(isForRelease) : files, selectProject);
}
