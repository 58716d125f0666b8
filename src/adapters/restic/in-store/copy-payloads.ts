// Copies snapshots into the repositories of a store, for a replica, a fetch or an import. Only missing data is sent.
import { randomBytes } from 'node:crypto';
import type { NodePayload } from '../../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../../core/fault.ts';
import type { CopiedSnapshots, SnapshotCopyOptions, SnapshotSource } from '../../../ports/blob-repository.ts';
import type { StoredTree } from '../../../ports/trees.ts';
import type { HeldLock } from '../../archive/store-lock.ts';
import { hideSnapshots, refillSnapshot } from '../health/refill-snapshot.ts';
import { formatStackTag } from '../snapshot-tags.ts';
import { countPackBytes } from './count-pack-bytes.ts';
import { copySnapshots } from './create-repository.ts';
import { isSnapshotAt, type NodeRepository } from './node-repository.ts';

export interface CopyInput extends SnapshotCopyOptions {
  /** Reads the whole copied snapshot of a payload, and throws ARCHIVE_DAMAGED if it is damaged. */
  readonly verify: (payload: NodePayload) => Promise<unknown>;
}

export async function copyPayloads(
  getRepository: (node: string) => NodeRepository,
  payloads: readonly NodePayload[],
  input: CopyInput,
): Promise<CopiedSnapshots> {
  const locks: HeldLock[] = [];
  const release = (): void => {
    for (const lock of locks.splice(0)) lock.release();
  };
  let sizeBytes = 0;
  try {
    for (const [node, ofNode] of Map.groupBy(payloads, ({ restic }) => restic.node))
      await withTrees(input.source, ofNode, input.signal, async (trees) => {
        const repository = getRepository(node);
        for (let isRepaired = false; ; isRepaired = true) {
          locks.push(await repository.shareForWriting(input.signal, trees[0]?.files));
          const damaged: NodePayload[] = [];
          const copied = await copyTrees(repository, ofNode, trees, input).catch(async (error: unknown) => {
            // The damage may be the destination's, if its index or one of its snapshots cannot be read.
            if (isRepaired || !input.repair) throw error;
            return ignoreCodes('ARCHIVE_DAMAGED')(error);
          });
          sizeBytes += copied ?? 0;
          for (const payload of input.repair ? ofNode : [])
            if ((await input.verify(payload).catch(ignoreCodes('ARCHIVE_DAMAGED', 'ARCHIVE_MISSING'))) === null)
              damaged.push(payload);
          if (damaged.length === 0) return;
          if (isRepaired)
            throw new Fault('ARCHIVE_DAMAGED', `${repository.options.files.url} is still damaged after its repair`);
          locks.pop()?.release();
          if (copied === null) await repository.health.suspect();
          for (const payload of damaged)
            sizeBytes += await refillSnapshot(
              repository,
              payload.restic,
              trees[ofNode.indexOf(payload)]!,
              input.signal,
            );
        }
      });
  } catch (error) {
    release();
    throw error;
  }
  return { digests: new Set(payloads.map(({ blob }) => blob.digest)), sizeBytes, release };
}

/** Opens the snapshots of all payloads together. */
export function withTrees<T>(
  source: SnapshotSource,
  [first, ...others]: readonly NodePayload[],
  signal: AbortSignal,
  work: (trees: readonly StoredTree[]) => Promise<T>,
): Promise<T> {
  if (first === undefined) return work([]);
  return source.withTree(first, signal, (tree) => withTrees(source, others, signal, (rest) => work([tree, ...rest])));
}

async function copyTrees(
  repository: NodeRepository,
  payloads: readonly NodePayload[],
  trees: readonly StoredTree[],
  { stack, repair, signal, onBytes }: CopyInput,
): Promise<number> {
  const { records, options } = repository;
  await records.put('running', randomBytes(16).toString('hex'), stack);
  // Each snapshot counts as unneeded until a manifest names it, so that the next prune cleans up after a failed copy.
  for (const { restic } of payloads) await records.put('unneeded', restic.snapshot);
  const earlier = await repository.listSnapshots(signal);
  // Only restic knows how much has changed since an earlier snapshot, so the progress has a total only when the
  // repository has no snapshot of this stack yet.
  const isFirst = !earlier.some(({ tags }) => tags.includes(formatStackTag(stack)));
  const totalBytes = isFirst ? payloads.reduce((sum, { blob }) => sum + blob.sizeBytes, 0) : null;
  const files = countPackBytes(options.files, (doneBytes) => onBytes?.(doneBytes, totalBytes));
  let sizeBytes = 0;
  for (const group of Map.groupBy(trees, ({ files }) => files.url).values())
    sizeBytes += await copySnapshots(
      { ...options, files },
      group[0]!.files,
      [...new Set(group.map(({ snapshot }) => snapshot))],
      signal,
    );
  // A snapshot whose manifest was lost or never stored is checked by nobody, and may have lost data since. A repair
  // finds that out by reading the snapshot back.
  for (const [index, { files: from, snapshot }] of trees.entries())
    if (!repair && earlier.some((copy) => isSnapshotAt(copy, payloads[index]!.restic)))
      sizeBytes += await copySnapshots({ ...options, files: hideSnapshots(files) }, from, [snapshot], signal);
  // restic skips a snapshot that it cannot read, and still succeeds.
  const copies = await repository.listSnapshots(signal);
  const lacking = payloads.find(({ restic }) => !copies.some((copy) => isSnapshotAt(copy, restic)));
  if (lacking)
    throw new Fault('ARCHIVE_DAMAGED', `restic did not copy the snapshot of ${lacking.kind} ${lacking.name}`);
  return sizeBytes;
}
