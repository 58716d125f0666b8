// Packs the working tree and installs the tarball as a user would. Each call works in its own temporary directory.
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join, relative, resolve } from 'node:path';
import { promisify } from 'node:util';

const ROOT = resolve(import.meta.dirname, '..');
const NOT_COPIED = new Set(['.git', 'node_modules', 'dist', 'test']);

/** The environment of a user's shell: without npm's script variables, and with the host's Node.js before the project's. */
export const userEnvironment: NodeJS.ProcessEnv = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(npm_(?!config_)|npm_config_(\w+_)?prefix$|NODE_ENV$)/.test(name),
    ),
  ),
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

/** Runs `npm pack` on a copy, because packing rewrites dist/. Returns the tarball's absolute path. */
export async function packPackage(scratch: string): Promise<string> {
  const sources = join(scratch, 'sources');
  copySources(sources);
  symlinkSync(join(ROOT, 'node_modules'), join(sources, 'node_modules'));
  const output = await runNpm(sources, 'pack', '--pack-destination', scratch);
  return join(scratch, output.trim().split('\n').at(-1)!);
}

export async function installPackage(): Promise<InstalledPackage> {
  const prefix = mkdtempSync(join(tmpdir(), 'wlt-package-'));
  const remove = (): void => rmSync(prefix, { recursive: true, force: true });
  try {
    // The only install scripts compile optional accelerators for ssh2, which is slow.
    await runNpm(prefix, 'install', '--global', '--prefix', prefix, '--ignore-scripts', await packPackage(prefix));
  } catch (error) {
    remove();
    throw error;
  }
  return {
    command: join(prefix, 'bin/windlass'),
    directory: join(prefix, 'lib/node_modules/windlass'),
    env: userEnvironment,
    remove,
  };
}
