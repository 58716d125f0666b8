// The only caller of `restic prune`. restic writes what it keeps of a pack before it deletes the pack, so on a disk with
// little room it works in rounds, each of which makes room for the next.
import { ignoreCodes } from '../../../core/fault.ts';
import type { PruneTarget } from './prune-target.ts';

/** Limits how long backups wait for one prune. */
const MAX_REPACK_BYTES = 2 * 1024 ** 3;
/**
 * restic counts the whole size of a pack, even if it keeps only a few bytes of it. So a round may take on one pack
 * however little is free, and ends early if the part to keep does not fit.
 */
const MIN_REPACK_BYTES = 32 * 1024 ** 2;
/** restic aims at 5 %. */
const TOLERATED_UNUSED_PERCENT = 10;
const MAX_ROUNDS = 20;
const MAX_FAILED_ROUNDS = 5;

/** Returns why some space is left for a later prune, or null if none is. */
export async function freeUnusedData(target: PruneTarget): Promise<string | null> {
  const measureRoom = async (): Promise<number> => ((await target.freeBytes()) ?? Number.POSITIVE_INFINITY) / 2;
  let isTight = (await measureRoom()) < MIN_REPACK_BYTES;
  let unusedPercent = 100;
  let failures = 0;
  if (isTight) await target.makeRoom();
  for (let round = 0; round < MAX_ROUNDS && failures < MAX_FAILED_ROUNDS; round++) {
    const fittingBytes = Math.min(MAX_REPACK_BYTES, Math.max(MIN_REPACK_BYTES, await measureRoom()));
    const repackBytes = Math.floor(fittingBytes / 2 ** Math.max(0, failures - 1));
    const before = unusedPercent;
    // FILES_FAILED may come from restic's cache on a full disk, which the next round does without.
    const after = await runRound(target, repackBytes, isTight).catch(ignoreCodes('ARCHIVE_NO_SPACE', 'FILES_FAILED'));
    if (after === null) {
      failures++;
      isTight = true;
      await target.makeRoom();
    }
    // A round that rewrites nothing deletes the wholly unused packs, including those that a failed round has written.
    unusedPercent = after ?? (await runRound(target, 0, isTight));
    if (unusedPercent <= TOLERATED_UNUSED_PERCENT) return null;
    if (after === null) continue;
    if (repackBytes === MAX_REPACK_BYTES) return `the restic repository ${target.url} needs more than one prune`;
    if (after >= before) break;
  }
  return `${Math.round(unusedPercent)} % of the restic repository ${target.url} is unused, but there is too little free space to rewrite it`;
}

/** Returns the percentage of the repository that is still unused. */
async function runRound(target: PruneTarget, repackBytes: number, isTight: boolean): Promise<number> {
  let unusedPercent = 0;
  await target.run(async (session) => {
    // restic's cache may be on the disk that is full.
    const restic = isTight ? session.uncached : session.restic;
    await restic.runLocking(async () => {
      unusedPercent = await restic.prune(repackBytes, session.signal);
    }, session.signal);
  });
  return unusedPercent;
}
