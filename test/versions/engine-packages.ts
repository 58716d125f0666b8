// Unpacks Docker Engine and containerd from Debian unstable into a cache folder. Nothing is installed.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { prepareAptSuite } from './apt-suite.ts';

const CACHE = '/var/cache/windlass/servers';
const SUITE = 'sid';
const PACKAGES = ['docker.io', 'containerd', 'tini-static'];

const execute = (program: string, args: readonly string[], cwd = '/'): string =>
  execFileSync(program, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], timeout: 300_000 });

/** Returns the folder with the packages' files, and downloads them on first use. */
export function findEngineRoot(): string {
  const root = join(CACHE, 'dockerd');
  if (!existsSync(root)) unpackPackages(root);
  return root;
}

export const findEnginePrograms = (): readonly string[] =>
  ['usr/sbin', 'usr/bin'].map((folder) => join(findEngineRoot(), folder));

/** Tells which pair the tests run on. Outside a suite, the image store of the engine that answers decides. */
export function isNewestDocker(): boolean {
  const pair = process.env['WINDLASS_DOCKER'];
  if (pair) return pair === 'newest';
  return execute('docker', ['info', '--format', '{{.DriverStatus}}']).includes('io.containerd.snapshotter');
}

function unpackPackages(root: string): void {
  mkdirSync(CACHE, { recursive: true });
  const work = mkdtempSync(`${root}-`);
  try {
    const options = prepareAptSuite(work, SUITE);
    execute('apt-get', [...options, '-qq', 'update']);
    execute('apt-get', [...options, '-qq', 'download', ...PACKAGES.map((name) => `${name}/${SUITE}`)], work);
    for (const file of readdirSync(work).filter((name) => name.endsWith('.deb')))
      execute('dpkg-deb', ['--extract', file, 'root'], work);
    try {
      renameSync(join(work, 'root'), root);
    } catch (error) {
      // Another test file may have finished the same download first.
      if (!existsSync(root)) throw error;
    }
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
