// Finds out whether files at a path would vanish with a container or a reboot.
import { readFile, realpath } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { Fault } from '../../core/fault.ts';
import { judgeVolatility, type Volatility } from '../../core/volatility.ts';
import { isInContainer } from '../docker/shared-paths.ts';
import { readFromDisk } from './disk-calls.ts';

/** The time limit is generous, because the disk of an archive store may have to spin up first. */
const LIMIT_SECONDS = 120;

/**
 * Says why files at `path` would vanish, or returns null if they would not. If the state directory would vanish too,
 * the result is null for every other path.
 */
export async function findVolatility(path: string, stateDir: string): Promise<Volatility | null> {
  // Only Linux has this table.
  const table = await readFile('/proc/self/mountinfo', 'utf8').catch(() => '');
  const judge = async (subject: string): Promise<Volatility | null> => {
    const real = await readFromDisk(subject, () => findExistingParent(subject), LIMIT_SECONDS);
    return judgeVolatility(real, table, isInContainer());
  };
  const found = await judge(resolve(path));
  // If the state vanishes too, the whole installation is a throwaway one, as in a CI job.
  return found === null || (path !== stateDir && (await judge(stateDir))?.isRefused) ? null : found;
}

/** Throws PATH_NOT_DURABLE. */
export async function assertDurable(path: string, stateDir: string): Promise<void> {
  const found = await findVolatility(path, stateDir);
  if (found?.isRefused && path !== stateDir)
    throw new Fault('PATH_NOT_DURABLE', `${path} ${found.problem}`, { data: { path } });
}

/**
 * Returns the real path of `path`, or of its nearest parent that can be resolved. Errors are left for a later write to
 * report.
 */
export const findExistingParent = (path: string): Promise<string> =>
  realpath(path).catch(() => (path === '/' ? path : findExistingParent(dirname(path))));
