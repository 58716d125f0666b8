// Reports the live data that a request would replace or delete, so that approvers can see what is at stake.

import { Fault } from '../../core/fault.ts';
import type { Discard, ReplacedData } from '../../core/request/discard.ts';
import { getRecoverTarget, getRequestTarget, type Request } from '../../core/spec/kinds/request.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { RestoredServices } from '../links/database-clients.ts';
import { describeClients } from '../restore/describe-clients.ts';
import { listChosenData, reviewParts, toReplacingManifest } from '../restore/partial/review-parts.ts';
import { listDataReplacedByArchive, measureDiscards } from '../restore/plan/discards.ts';
import { isKeptWhole, type RestoredArchive, reviewSharing } from '../restore/plan/other-owners.ts';
import { locateVolumes } from '../runtime/swarm/locate-volumes.ts';
import { resolvePurgeVolumes } from './purge.ts';

/**
 * Reads only manifests and state, not archive blobs, so it is fast. Throws ARCHIVE_* for a missing or untrusted archive
 * and NOT_FOUND for missing volumes.
 */
export async function listRequestDiscards(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly Discard[]> {
  const { deps } = ctx;
  if (request.kind === 'Purge') {
    const selection = await resolvePurgeVolumes(ctx, request, signal);
    if (selection.kind === 'wait') throw new Fault('NOT_FOUND', selection.why);
    const volumes = selection.volumes.map(({ name, node }) => ({
      kind: 'volume' as const,
      name,
      ...(node && { node }),
    }));
    return measureDiscards(ctx, request.stack, volumes, null, signal);
  }
  const members = await readRestoredArchives(ctx, request, signal);
  const measureReplaced = async ({ target, manifest, chosen }: RequestedRestore): Promise<readonly Discard[]> => {
    const applied = deps.store.applied(target);
    const { kept } = await reviewSharing(ctx, { target, manifest }, members, signal);
    const replaced = (chosen ?? listDataReplacedByArchive(deps, applied, manifest)).filter(
      (data) => !isKeptWhole(kept, data),
    );
    const located = applied?.desired.swarm ? await locateVolumes(ctx.forStack(target), applied.desired, signal) : null;
    const withNode = (data: ReplacedData): ReplacedData => {
      const location = located?.volumes.get(data.name);
      if (location === undefined) return data;
      if (location instanceof Fault) throw location;
      if (location.holder instanceof Fault) throw location.holder;
      return { ...data, node: location.holder.node.name };
    };
    return measureDiscards(ctx, target, replaced.map(withNode), manifest.madeAtMs, signal);
  };
  const discards: Discard[] = [];
  for (const member of members) discards.push(...(await measureReplaced(member)));
  return discards;
}

/** Names the other stacks whose data a restore or recovery replaces or leaves alone. Throws like `listRequestDiscards`. */
export async function describeRequestSharing(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const members = await readRestoredArchives(ctx, request, signal);
  const lines: string[] = [];
  for (const member of members)
    for (const line of (await reviewSharing(ctx, member, members, signal)).lines)
      lines.push(request.kind === 'Recover' ? `${member.target}: ${line}` : line);
  return lines;
}

/** Names the databases that a restore or recovery takes back, and their other clients. Throws like `listRequestDiscards`. */
export async function describeRequestClients(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const members = await readRestoredArchives(ctx, request, signal);
  const lines: string[] = [];
  for (const member of members)
    for (const line of await describeClients(ctx, member, members, signal))
      lines.push(request.kind === 'Recover' ? `${member.target}: ${line}` : line);
  return lines;
}

interface RequestedRestore extends RestoredArchive, RestoredServices {
  readonly archive: string;
  /** The live data that a partial restore replaces. */
  readonly chosen?: readonly ReplacedData[];
}

async function readRestoredArchives(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<readonly RequestedRestore[]> {
  if (request.kind !== 'Restore' && request.kind !== 'Recover') return [];
  if (request.kind === 'Restore' && request.only) {
    const review = await reviewParts(ctx, request, request.only, signal);
    return [
      {
        target: request.stack,
        archive: request.archive,
        manifest: toReplacingManifest(review),
        chosen: listChosenData(review),
        writers: review.writers,
        stopped: review.facts.stopped,
      },
    ];
  }
  const { archives } = requireArchiveTools(ctx.deps);
  const requested =
    request.kind === 'Restore'
      ? [{ target: getRequestTarget(request), archive: request.archive }]
      : (await readRequestedGroup(archives, request)).members.flatMap(({ stack, archive }) =>
          request.stacks.includes(stack) ? { target: getRecoverTarget(request, stack), archive } : [],
        );
  const restored: RequestedRestore[] = [];
  for (const { target, archive } of requested)
    restored.push({ target, archive, manifest: (await readArchive(archives, archive)).manifest });
  return restored;
}

/** Returns the discards that were stored at the claim, or null if there is no record. */
export const getStoredDiscards = ({ state }: Pick<Dependencies, 'state'>, id: string): readonly Discard[] | null =>
  state.request.discards.get(id)?.discards ?? null;
