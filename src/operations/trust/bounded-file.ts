// Reads a policy or request file from git with a size limit.
import { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';

/** The size limit for policy and request files. */
const MAX_FILE_BYTES = 1024 * 1024;
export const OVERSIZED_FILE = new Uint8Array(MAX_FILE_BYTES + 1);

/** Returns an oversized placeholder instead of throwing, so that validation reports only this file as too large. */
export async function readBoundedFile(deps: Dependencies, oid: string): Promise<Uint8Array> {
  try {
    return await deps.source.blob(oid, MAX_FILE_BYTES + 1);
  } catch (error) {
    if (error instanceof Fault && error.code === 'GIT_TOO_LARGE') return OVERSIZED_FILE;
    throw error;
  }
}
