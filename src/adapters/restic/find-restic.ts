// Finds out whether this host has a restic that Windlass can use.
import { Fault } from '../../core/fault.ts';
import { run, spawnStream } from '../process/run.ts';
import { Restic } from './restic.ts';

/** Says what is wrong with the restic in PATH, or returns null. It opens no repository. */
export async function findResticProblem(signal: AbortSignal): Promise<string | null> {
  const restic = new Restic({
    programs: { run, spawnStream },
    repository: '',
    passwordFile: null,
    cacheDirectory: null,
  });
  try {
    await restic.checkVersion(signal);
    return null;
  } catch (error) {
    if (!(error instanceof Fault) || signal.aborted) throw error;
    // Only the fault for a program that cannot be started has a cause.
    return error.code === 'RESTIC_UNFIT' && error.cause ? 'restic is not installed' : error.message;
  }
}
