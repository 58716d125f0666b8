// Marks a state directory while a bootstrap fills it. No other command opens it meanwhile, not even after a crash,
// because half a state would deploy stacks without their data.
import { existsSync, lstatSync, mkdirSync, readdirSync, readlinkSync, rmSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { tryLock } from '../../adapters/archive/store-lock.ts';
import { fsyncDirectory } from '../../adapters/files/fsync-directory.ts';
import { withHostFolder } from '../../adapters/files/host-folders.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { UsageError } from '../../core/usage-error.ts';
import { getUnfinishedDir } from './unfinished.ts';

/** The folders that may already be in the state directory. They hold data, which a bootstrap uses and never changes. */
const SURVIVORS = ['archives', 'stacks', 'lost+found'];
const MAX_LINKS = 40;

export interface StateClaim {
  /** An empty private folder on the state directory's disk. */
  readonly scratchDir: string;
  /** Whether an earlier bootstrap was interrupted here. */
  readonly isResumed: boolean;
  /** With `isDone`, other commands may open the state directory again. */
  release(isDone: boolean): void;
}

export const createNotEmptyError = (stateDir: string, names: readonly string[]): UsageError =>
  new UsageError(
    `the state directory ${stateDir} is not empty: it has ${names.slice(0, 5).join(', ')}; nothing was changed\n  help     stop any controller that uses it and move its files away, except archives and stacks; to test the kit, add --dry-run`,
  );

/**
 * Refuses root a state directory on whose path another user can swap in a link, because SQLite opens its files by path.
 * The caller of sudo is no such user: they choose the kit, and with it every file that root writes.
 */
export function assertNoOtherWriter(stateDir: string): void {
  if (process.getuid?.() !== 0) return;
  const [users, groups] = [
    [0, Number(process.env['SUDO_UID'])],
    [0, Number(process.env['SUDO_GID'])],
  ];
  const splitPath = (path: string): string[] => path.split('/').filter((name) => name !== '' && name !== '.');
  const names = splitPath(stateDir);
  for (let folder = '/', links = 0; names.length > 0 && links <= MAX_LINKS;) {
    const path = join(folder, names.shift()!);
    const stats = lstatSync(path, { throwIfNoEntry: false });
    if (!stats || stats.isFile()) return;
    const refuse = (problem: string, cure: string): Fault =>
      new Fault(
        'FILES_FAILED',
        `${path} ${problem}, who could redirect what root writes to ${stateDir}; ${cure}, or pass --state with a folder of root`,
      );
    if (!users.includes(stats.uid))
      throw refuse(`belongs to user ${stats.uid}`, 'run the command as that user, with or without sudo');
    if (stats.isSymbolicLink()) {
      const target = readlinkSync(path);
      names.unshift(...splitPath(target));
      if (isAbsolute(target)) folder = '/';
      links++;
      continue;
    }
    // In a sticky folder such as /tmp, others can add entries, but cannot replace the next one of this path.
    const isSticky = (stats.mode & 0o1000) !== 0 && names.length > 0;
    if (!isSticky && stats.mode & (groups.includes(stats.gid) ? 0o002 : 0o022))
      throw refuse('can be written by other users', 'close it with `chmod go-w`');
    folder = path;
  }
}

/**
 * Marks and locks the state directory. Throws UsageError if it has entries besides `ownFiles` and `SURVIVORS`, unless
 * an interrupted bootstrap left them, and LOCK_HELD if another bootstrap is running.
 */
export async function claimStateDir(stateDir: string, ownFiles: readonly string[]): Promise<StateClaim> {
  const folder = getUnfinishedDir(stateDir);
  const isResumed = existsSync(folder);
  const foreign = (existsSync(stateDir) && !isResumed ? readdirSync(stateDir) : []).filter(
    (name) => !SURVIVORS.includes(name) && !ownFiles.some((path) => isWithin(path, join(stateDir, name))),
  );
  if (foreign.length > 0) throw createNotEmptyError(stateDir, foreign);
  try {
    // Nothing waits for the disk in between, because other commands would accept a state directory without the folder.
    const { uid } = await withHostFolder(
      folder,
      async () => {},
      ({ handle }) => handle.stat(),
    );
    // A folder that was missing a moment ago may have been created by someone else.
    assertNoOtherWriter(stateDir);
    // Root must not resume from what another user has prepared.
    if (isResumed && process.getuid?.() === 0 && uid !== 0)
      throw new Fault('FILES_FAILED', `${folder} belongs to user ${uid}; run the bootstrap as that user`);
    fsyncDirectory(stateDir);
  } catch (cause) {
    if (cause instanceof Fault) throw cause;
    throw new Fault('FILES_FAILED', `cannot create the state directory ${stateDir}`, { cause });
  }
  const lock = await tryLock(join(folder, 'lock'));
  if (lock === null) throw new Fault('LOCK_HELD', `another bootstrap is running on ${stateDir}`);
  const scratchDir = join(folder, 'scratch');
  rmSync(scratchDir, { recursive: true, force: true });
  mkdirSync(scratchDir, { mode: 0o700 });
  return {
    scratchDir,
    isResumed,
    release(isDone) {
      rmSync(isDone ? folder : scratchDir, { recursive: true, force: true });
      fsyncDirectory(stateDir);
      lock.release();
    },
  };
}
