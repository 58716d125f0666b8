// Makes sure that every later write to a scanned folder changes a ctime, so that a second scan reveals it.
import { setTimeout as sleep } from 'node:timers/promises';
import { Fault } from '../../../core/fault.ts';
import { cleanEnvironment, type Programs } from '../../process/run.ts';
import { TAR_ENVIRONMENT } from '../tar-command.ts';

/**
 * How long to wait after a folder's newest change before reading it. A write within the timestamp tick of the previous
 * one leaves the ctime as it is, and a write that has set the ctime may still be copying its data. Ticks last up to a
 * second.
 */
export const QUIET_MS = 1_100;
const SYNC_TIMEOUT_MS = 10 * 60_000;

/**
 * Waits until any further write to the folder is sure to change a ctime. Call it after the scan and before the data is
 * read. `newestChangeMs` is the newest ctime of that scan.
 */
export async function awaitWriteBarrier(
  { programs, root }: { readonly programs: Programs; readonly root: string },
  newestChangeMs: number,
  signal: AbortSignal,
): Promise<void> {
  await sleep(Math.max(0, Math.min(QUIET_MS, newestChangeMs + QUIET_MS - Date.now())), null, { signal });
  // A write through mmap sets the ctime only if its page is clean, so write all dirty pages back.
  const args = ['--file-system', root];
  const env = cleanEnvironment(TAR_ENVIRONMENT);
  const synced = await programs.run({ program: 'sync', args, cwd: '/', env, signal, deadlineMs: SYNC_TIMEOUT_MS });
  if (synced.exitCode !== 0) throw new Fault('PAYLOAD_FAILED', `cannot sync its file system: ${synced.stderr}`);
}
