// Reads a policy or request file from git with a size limit.
import { ignoreCodes } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';

/** The size limit for policy and request files. */
const MAX_FILE_BYTES = 1024 * 1024;
export const OVERSIZED_FILE = new Uint8Array(MAX_FILE_BYTES + 1);

/** Returns an oversized placeholder instead of throwing, so that validation reports only this file as too large. */
export async function readBoundedFile(deps: Dependencies, oid: string): Promise<Uint8Array> {
  return (await deps.source.blob(oid, MAX_FILE_BYTES + 1).catch(ignoreCodes('GIT_TOO_LARGE'))) ?? OVERSIZED_FILE;
}
