// Turns file system errors into Faults that name the project folder and the path.
import { dirname } from 'node:path';
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { PathBlockedError } from './open-folder.ts';

/** An entry in git that is unsafe to write, such as a link that leaves the folder. */
export class UnsafeEntryError extends Error {
  readonly path: string;

  constructor(path: string, reason: string) {
    super(`${path} ${reason}`);
    this.path = path;
  }
}

export function asFilesFault(directory: string, error: unknown, signal: AbortSignal | undefined): Fault {
  if (error instanceof Fault) return error;
  if (signal?.aborted) return new Fault('CANCELLED', `writing ${directory} was cancelled`, { cause: error });
  if (error instanceof PathBlockedError || error instanceof UnsafeEntryError) {
    return new Fault(
      error instanceof PathBlockedError ? 'FILE_IN_THE_WAY' : 'FILES_FAILED',
      `${directory}: ${error.message}`,
      {
        data: { directory, path: error.path },
        cause: error,
      },
    );
  }
  const { code, path } = error as NodeJS.ErrnoException;
  const reason = code === 'ENOSPC' || code === 'EDQUOT' ? 'the disk is full' : getErrorMessage(error);
  const message = reason.replaceAll(/\/proc\/self\/fd\/\d+/g, directory);
  const location = path?.replace(/^\/proc\/self\/fd\/\d+/, directory);
  // A service may have made itself the owner of a folder that it mounts.
  const cure = code === 'EACCES' && location && `give the user who runs Windlass access to ${dirname(location)}`;
  return new Fault('FILES_FAILED', `${directory}: ${message}`, {
    data: { directory, ...(location === undefined ? {} : { path: location }), ...(cure ? { cure } : {}) },
    cause: error,
  });
}
