// Reads the entries of a large folder. Synchronous calls are eight times faster, which shortens the downtime of a
// backup, but they are safe only on the disk of the state directory.
import { accessSync, type BigIntStats, constants, lstatSync, readdirSync } from 'node:fs';
import { access, lstat, readdir, readFile, realpath, stat } from 'node:fs/promises';
import { isStrictlyWithin } from '../../core/paths.ts';
import { getStateDirectory, isDiskTimeout, readFromDisk } from './disk-calls.ts';

/**
 * The file calls of a walk through a folder. Names are listed as latin1, so each character is one byte. The calls may
 * be synchronous underneath, so a long walk must yield to the event loop itself.
 */
export interface TreeReader {
  lstat(path: Buffer): Promise<BigIntStats>;
  list(path: Buffer): Promise<string[]>;
  assertReadable(path: Buffer): Promise<void>;
}

/** A nightly backup may have to wait for a sleeping disk, and nothing else waits for the backup. */
const LIMIT_SECONDS = 120;

const readPatiently = <Result>(path: Buffer | string, read: () => Promise<Result>): Promise<Result> =>
  readFromDisk(path.toString(), read, LIMIT_SECONDS);

const ON_STATE_DISK: TreeReader = {
  lstat: async (path) => lstatSync(path, { bigint: true }),
  list: async (path) => readdirSync(path, 'latin1'),
  assertReadable: async (path) => accessSync(path, constants.R_OK),
};

const ON_OTHER_DISK: TreeReader = {
  lstat: (path) => readPatiently(path, () => lstat(path, { bigint: true })),
  list: (path) => readPatiently(path, () => readdir(path, 'latin1')),
  assertReadable: (path) => readPatiently(path, () => access(path, constants.R_OK)),
};

export async function openTreeReader(root: string): Promise<TreeReader> {
  try {
    return (await isAllOnStateDisk(root)) ? ON_STATE_DISK : ON_OTHER_DISK;
  } catch (error) {
    if (isDiskTimeout(error)) throw error;
    return ON_OTHER_DISK;
  }
}

async function isAllOnStateDisk(root: string): Promise<boolean> {
  const stateDir = getStateDirectory();
  if (stateDir === null) return false;
  const [path, { dev }] = await readPatiently(root, async () => [await realpath(root), await stat(root)] as const);
  // A link on the way may lie on another disk, and the kernel escapes some characters of a mount point.
  if (path !== root || /[\s\\]/.test(path) || dev !== (await stat(stateDir)).dev) return false;
  const mounts = (await readFile('/proc/self/mountinfo', 'utf8')).split('\n');
  return !mounts.some((line) => isStrictlyWithin(line.split(' ')[4] ?? '', path));
}
