// Packs the working tree and installs the tarball as a user would. The tests of one run share the result.
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { cpSync, existsSync, mkdtempSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, relative, resolve } from 'node:path';
import { promisify } from 'node:util';
import { IS_FULL_SWEEP } from '../scripts/test/sweep-mode.ts';

const ROOT = resolve(import.meta.dirname, '..');
const TARBALL = 'windlass.tgz';
const NOT_COPIED = new Set(['.git', 'node_modules', 'dist', 'release', 'test', '.vitest']);

/** Files that every kind of install must have, although the command starts without them. */
export const PACKAGED_FILES = [
  'LICENSE',
  'CHANGELOG.md',
  'SECURITY.md',
  'src/engine/README.md',
  'dist/engine/library.d.ts',
  'deploy/windlass.service',
  'dist/dashboard/index.html',
  'dist/dashboard/LICENSES.md',
];

/** The environment of a user's shell: without npm's script variables, and without the project's tools. */
export const userEnvironment: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(npm_(?!config_)|npm_config_(\w+_)?prefix$|NODE_ENV$)/.test(name),
    ),
  ),
  // scripts/test/run.mjs hides this variable from the programs that need no registry.
  ...(process.env['WINDLASS_NPM_CA_CERTS'] && { NODE_EXTRA_CA_CERTS: process.env['WINDLASS_NPM_CA_CERTS'] }),
  // npm 12 refuses git URLs by default. This makes npm 11 do the same.
  npm_config_allow_git: 'none',
  PATH: (process.env['PATH'] ?? '')
    .split(delimiter)
    .filter((directory) => !directory.endsWith('node_modules/.bin'))
    .join(delimiter),
};

export interface InstalledPackage {
  /** The `windlass` executable. Run it directly, not through `node`. */
  readonly command: string;
  /** The package's directory in node_modules. */
  readonly directory: string;
  /** The absolute path of the tarball that was installed. */
  readonly tarball: string;
  readonly env: NodeJS.ProcessEnv;
  remove(): void;
}

export async function runNpm(cwd: string, ...args: string[]): Promise<string> {
  const flags = ['--prefer-offline', '--no-audit', '--no-fund', '--loglevel=error'];
  const { stdout } = await promisify(execFile)('npm', [...args, ...flags], { cwd, env: userEnvironment });
  return stdout;
}

/** Copies the working tree without dependencies or build output. */
export function copySources(destination: string): void {
  cpSync(ROOT, destination, { recursive: true, filter: (path) => !NOT_COPIED.has(relative(ROOT, path)) });
}

/**
 * Runs `npm pack` on a copy, because packing rewrites dist/. Returns the tarball's absolute path. For a release, the copy
 * has no node_modules, like a fresh clone.
 */
async function packPackage(scratch: string): Promise<string> {
  const sources = join(scratch, 'sources');
  copySources(sources);
  if (!IS_FULL_SWEEP) symlinkSync(join(ROOT, 'node_modules'), join(sources, 'node_modules'));
  const output = await runNpm(sources, 'pack', '--pack-destination', scratch);
  const tarball = join(scratch, TARBALL);
  renameSync(join(scratch, output.trim().split('\n').at(-1)!), tarball);
  rmSync(sources, { recursive: true });
  return tarball;
}

async function installInto(prefix: string): Promise<void> {
  const work = mkdtempSync(`${prefix}-`);
  try {
    // The only install scripts compile optional accelerators for ssh2, which is slow.
    await runNpm(work, 'install', '--global', '--prefix', work, '--ignore-scripts', await packPackage(work));
    // Another test file may have finished first.
    if (!existsSync(prefix)) renameSync(work, prefix);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

export async function installPackage(): Promise<InstalledPackage> {
  const shared = process.env['WINDLASS_TEST_BUILDS'];
  const prefix = shared ? join(shared, 'package') : join(tmpdir(), `wlt-package-${randomUUID()}`);
  if (!existsSync(prefix)) await installInto(prefix);
  return {
    command: join(prefix, 'bin/windlass'),
    directory: join(prefix, 'lib/node_modules/windlass'),
    tarball: join(prefix, TARBALL),
    env: userEnvironment,
    remove() {
      if (!shared) rmSync(prefix, { recursive: true, force: true });
    },
  };
}
