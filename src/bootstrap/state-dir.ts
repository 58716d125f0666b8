// Creates the state directory, and keeps the host's other users out of what Windlass stores there.
import { closeSync, constants, fchmodSync, mkdirSync, openSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '../core/fault.ts';

/** The folders whose files other users could read, because containers and git need them with ordinary modes. */
const READABLE_FOLDERS = ['stacks', 'git'];
const READ_BY_OTHERS = 0o004;
const WRITE_BY_OTHERS = 0o002;

export function createStateDir(stateDir: string): void {
  // A recursive mkdir below /proc never returns.
  if (/^\/(proc|sys|dev)(\/|$)/.test(stateDir))
    throw new Fault(
      'USAGE',
      `cannot use ${stateDir} as the state directory: choose a path outside /proc, /sys and /dev`,
    );
  try {
    mkdirSync(stateDir, { recursive: true, mode: 0o700 });
    closeToOthers(stateDir);
  } catch (cause) {
    throw new Fault('FILES_FAILED', `cannot create the state directory ${stateDir}`, { cause });
  }
}

/**
 * A mode such as 0750 or 0711 is somebody's choice, and stays. A directory that has entries or that everyone may write
 * to can serve other programs too, so there only Windlass's own folders are closed.
 */
function closeToOthers(stateDir: string): void {
  const { mode } = statSync(stateDir);
  if ((mode & READ_BY_OTHERS) === 0) return;
  const isOwn = (mode & WRITE_BY_OTHERS) === 0 && readdirSync(stateDir).length === 0;
  if (isOwn && tryToClose(stateDir)) return;
  for (const name of READABLE_FOLDERS) tryToClose(join(stateDir, name));
}

/** Returns false for a link, a folder of another user or a read-only disk, none of which may stop a command. */
function tryToClose(folder: string): boolean {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    const handle = openSync(folder, constants.O_RDONLY | constants.O_DIRECTORY | constants.O_NOFOLLOW);
    try {
      fchmodSync(handle, 0o700);
    } finally {
      closeSync(handle);
    }
    return true;
  } catch {
    return false;
  }
}
