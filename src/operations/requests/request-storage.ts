// Tells approvers what a move, a clone or a partial restore will do with each mount, from the same check that decides
// whether it runs, which hooks a restore skips, and which other stacks go back with a database.

import { describePartialRestore } from '../../core/request/partial-restore.ts';
import { getRequestTarget, type Request } from '../../core/spec/kinds/request.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { OperationContext } from '../context.ts';
import { toArchivedData } from '../restore/clone/plan-clone.ts';
import { checkTransfer, type TransferStorage } from '../restore/clone/transfer-storage.ts';
import { reviewParts } from '../restore/partial/review-parts.ts';
import { describeRequestClients } from './request-discards.ts';
import { findRequestOutage } from './request-nodes.ts';
import { describeSkippedHooks } from './skipped-hooks.ts';

/** Returns null for another kind of request, and for one whose planning refuses it before it looks at the storage. */
export async function checkRequestStorage(
  ctx: OperationContext,
  request: Request,
  signal: AbortSignal,
): Promise<Pick<TransferStorage, 'lines' | 'obstacles'> | null> {
  const clients = await describeRequestClients(ctx, request, signal);
  if (request.kind === 'Restore' && request.only) {
    const { facts } = await reviewParts(ctx, request, request.only, signal);
    return { lines: [...describePartialRestore(facts), ...clients], obstacles: [] };
  }
  const lines = [...(await describeSkippedHooks(ctx, request, signal)), ...clients];
  if (lines.length > 0) return { lines, obstacles: [] };
  if (request.kind !== 'Move' && request.kind !== 'Clone') return null;
  const applied = ctx.deps.store.applied(request.stack);
  const target = getRequestTarget(request);
  if (!applied || applied.runtime === 'swarm' || target === request.stack) return null;
  if (!ctx.nodeNames.includes(getNodeName(target))) return null;
  const outage = await findRequestOutage(ctx, request);
  if (outage) throw outage;
  const { archives } = requireArchiveTools(ctx.deps);
  const archive = request.archive === undefined ? null : await readArchive(archives, request.archive);
  const archived = archive ? toArchivedData(archive.manifest) : undefined;
  const purpose =
    request.kind === 'Move'
      ? ({ operation: 'move', leave: request.leave } as const)
      : ({ operation: 'clone' } as const);
  return checkTransfer(ctx, applied, { ...purpose, target, archived }, signal);
}
