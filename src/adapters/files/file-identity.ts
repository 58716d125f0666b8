// Tells whether installed programs and libraries are still the same files, without reading them.
import { stat } from 'node:fs/promises';
import { getFileFingerprint } from './file-fingerprint.ts';

/** The coarsest resolution of a ctime. A second write within that time may leave the ctime as it is. */
const TICK_MS = 1_000;

/**
 * Returns a text that differs after any of the files was written, replaced, removed or created. It follows links.
 * Returns null if a file has changed too recently to promise that.
 */
export async function identifyFiles(paths: readonly string[]): Promise<string | null> {
  const settledBeforeMs = Date.now() - TICK_MS;
  const found = await Promise.all(paths.map((path) => stat(path, { bigint: true }).catch(() => null)));
  if (found.some((stats) => stats !== null && stats.ctimeMs >= settledBeforeMs)) return null;
  return JSON.stringify([paths, found.map((stats) => stats && [`${stats.dev}`, getFileFingerprint(stats)])]);
}
