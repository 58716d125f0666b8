// Assigns every test file to exactly one Vitest project. The start of a project's name gives its suite: `slow` for
// `npm run test:slow`, likewise `integration`, `histories` and `release`, and anything else for `npm test`.
// The release suite also runs the other suites' files that have a sweep.
import { globSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { IS_FULL_SWEEP } from '../../test/sweep.ts';
import { HEAVY_FILES } from './heavy-files.ts';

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

/** The engine tests of `npm test`. */
const MAIN_PATHS: readonly string[] = ['round-trip', 'controller'].map((name) => `test/e2e/${name}.test.ts`);

/**
 * The longest files of the other suites. Only the release suite runs them, so that CI takes under 65 minutes on a slow
 * machine.
 */
const LONGEST: readonly string[] = [
  'e2e/adopt',
  'e2e/keycloak',
  'integration/archive-overlay',
  'integration/archive-store',
  'integration/backup-mounts',
  'integration/compose-upgrade',
  'integration/container',
  'integration/contract-engine28',
  'integration/cross-stack',
  'integration/data-stores',
  'integration/database-recipes',
  'integration/docker-group',
  'integration/drill',
  'integration/first-backups',
  'integration/fixed-addresses',
  'integration/forge-gitea',
  'integration/healing',
  'integration/image-updates',
  'integration/kill',
  'integration/metrics',
  'integration/nodes-data',
  'integration/nodes-files',
  'integration/nodes-move',
  'integration/nodes-shutdown',
  'integration/policy-pull-request',
  'integration/preview-extends',
  'integration/protect-new-stack',
  'integration/pull-request-restore',
  'integration/quiesce',
  'integration/recover',
  'integration/rehearse-pre-start',
  'integration/released-restic',
  'integration/restic',
  'integration/restore',
  'integration/restore-caveats',
  'integration/runtime-contract',
  'integration/secret-stores',
  'integration/shared-data',
  'integration/sops-stack',
  'integration/start-first',
  'integration/storage-check',
  'integration/swarm-data',
  'integration/swarm-storage',
  'integration/test-hosts',
  'integration/upgrade',
  'integration/webhook-gitea',
].map((name) => `test/${name}.test.ts`);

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

const isForRelease = (file: string): boolean =>
  selectProject(file).startsWith('release') || /\.\/sweep\.ts'/.test(readFileSync(resolve(ROOT, file), 'utf8'));

function selectProject(file: string): Project {
  const text = readFileSync(resolve(ROOT, file), 'utf8');
  if (file.startsWith('test/release/') || LONGEST.includes(file))
    return NEEDS_GUEST.test(text) ? 'release-guests' : 'release';
  if (file.startsWith('test/integration/')) return 'integration';
  if (file.startsWith('test/histories/')) return 'histories';
  if (/^test\/(e2e|contract)\//.test(file)) return MAIN_PATHS.includes(file) ? 'e2e' : 'slow-e2e';
  const needsVite = NEEDS_VITE.some((pattern) => pattern.test(text));
  if (file.includes('.slow.')) return needsVite ? 'slow-vite' : 'slow';
  const isHeavy = HEAVY_FILES.includes(file);
  if (needsVite) return isHeavy ? 'slow-vite' : 'vite';
  if (NEEDS_OWN_PROCESS.test(text)) return isHeavy ? 'slow' : 'isolated';
  return isHeavy ? 'slow-unit' : 'unit';
}

export function listTestFiles(): Map<Project, string[]> {
  const files = globSync('{test,src,scripts,bench,dashboard}/**/*.{test,spec}.*', { cwd: ROOT }).filter((file) =>
    /\.(test|spec)\.[cm]?[jt]sx?$/.test(file),
  );
  const missing = [...MAIN_PATHS, ...HEAVY_FILES, ...LONGEST].filter((file) => !files.includes(file));
  if (missing.length > 0) throw new Error(`projects.ts names files that do not exist: ${missing.join(', ')}`);
  return Map.groupBy(IS_FULL_SWEEP ? files.filter(isForRelease) : files, selectProject);
}
