// Manages the holds that last until a commit changes their stack: the hold after a restore, and the hold on a moved
// stack's old name. Such a hold is "bound" to the stack's declaration. It protects data, so in doubt it stays.

import { ignoreCodes, ignoreFault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import { shortenRevision } from '../../core/status/format-condition.ts';
import { publishEvent } from '../../state/event-bus.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { findLastChange } from '../source/last-change.ts';
import { isRestoredHold } from './request-holds.ts';
import { deleteRollback, readRollback } from './wanted-version.ts';

/** Limits the search for the commit that a hold is bound to, because the fleet must be loaded for each commit. */
const MAX_SEARCHED_COMMITS = 100;

const readAcceptedCommit = ({ state, source }: Dependencies): string | null =>
  state.source.acceptedCommits.get(source.spec.name);

export const findBoundHold = ({ store }: Dependencies, stack: string): Hold | undefined =>
  store.holds(stack).find(({ whileDeclared }) => whileDeclared !== undefined);

export const describeHoldEnd = (hold: Hold): string =>
  isRestoredHold(hold)
    ? 'the version in git replaces the restored one, and runs on the restored data'
    : 'the stack was moved away, and starts again on its old data';

/**
 * If a stack was undeclared when it was restored, its hold is bound to its first declaration, so that declaring it does
 * not deploy over the restored data.
 */
export function bindRestoreHolds(deps: Dependencies, { fleet, revision }: FleetSnapshot): void {
  if (readAcceptedCommit(deps) !== revision.commit) return;
  for (const [name, holds] of deps.store.allHolds()) {
    const whileDeclared = fleet.stacks.get(name)?.sourceDigest;
    const hold = holds.find(isRestoredHold);
    if (whileDeclared === undefined || !hold || hold.whileDeclared !== undefined) continue;
    const reason = `${hold.reason}; to deploy the version in git, commit a change to the stack or run \`windlass resume ${name}\``;
    deps.store.putHold(name, { ...hold, reason, whileDeclared });
  }
}

/**
 * Returns the hold that the commit ends once it is accepted, or null. A commit that cannot be deployed ends no hold.
 */
export async function findEndedHold(
  ctx: OperationContext,
  stack: string,
  snapshot: FleetSnapshot,
): Promise<Hold | null> {
  const hold = findBoundHold(ctx.deps, stack);
  if (!hold || !snapshot.fleet.stacks.has(stack)) return null;
  const { commit } = snapshot.revision;
  const held = await findHeldCommit(ctx, stack, hold, readAcceptedCommit(ctx.deps) ?? commit).catch(ignoreFault);
  if (held === null || held === commit) return null;
  const { heldCommits } = ctx.deps.state.stack;
  const resolves = async (id: string) => (await ctx.versions.read(stack, id)) !== null;
  const comparison = await ctx.versions.compare(stack, held, commit, { areTrusted: true });
  if (comparison === 'unknown') return null;
  // If the two commits never resolved at the same time, a renamed host file may be all that has changed.
  if (comparison === 'changed' && (heldCommits.get(stack)?.invalid !== commit || (await resolves(held)))) return hold;
  // The hold stays. It is bound to this commit if the commit resolves, because the host files that the earlier commit
  // needs may now be deleted.
  const next = comparison !== 'broken' && (await resolves(commit)) ? { commit } : { commit: held, invalid: commit };
  if (readAcceptedCommit(ctx.deps) === commit && findBoundHold(ctx.deps, stack)?.sinceMs === hold.sinceMs)
    heldCommits.put(stack, { sinceMs: hold.sinceMs, ...next });
  return null;
}

/** Deletes the hold if the accepted commit ends it, so that reverting the commit does not bring it back. */
export async function endBoundHold(ctx: OperationContext, stack: string, snapshot: FleetSnapshot): Promise<void> {
  const { deps } = ctx;
  const revision = snapshot.revision.commit;
  const hold = await findEndedHold(ctx, stack, snapshot);
  if (!hold) return;
  const change = await findLastChange(ctx, snapshot.fleet, stack, revision);
  // A revert or another restore may have come in the meantime.
  if (readAcceptedCommit(deps) !== revision || findBoundHold(deps, stack)?.sinceMs !== hold.sinceMs) return;
  const message = `commit ${shortenRevision(change?.id ?? revision)} ended the hold: ${describeHoldEnd(hold)}`;
  publishEvent(deps, { stack, level: 'warning', reason: 'HoldEnded', message, revision });
  // A rollback that the restore has replaced would otherwise come back.
  if (!readRollback(deps, stack)) deleteRollback(deps.state, stack);
  deps.store.deleteHold(stack, hold.kind, hold.service);
  deps.state.stack.heldCommits.delete(stack);
}

/**
 * Finds the commit with the declaration that the hold is bound to. If none has it any more, as after a force push, the
 * accepted commit takes its place, so the hold lasts until the stack's next change.
 */
async function findHeldCommit(ctx: OperationContext, stack: string, hold: Hold, accepted: string): Promise<string> {
  const { state, source } = ctx.deps;
  const readCommit = (id: string | undefined) =>
    id ? source.commit(id).catch(ignoreCodes('GIT_OBJECT_MISSING')) : null;
  const stored = state.stack.heldCommits.get(stack);
  if (stored?.sinceMs === hold.sinceMs && (await readCommit(stored.commit))) return stored.commit;
  let found: string | undefined;
  let candidate = await readCommit(accepted);
  for (let count = 0; candidate && !found && count < MAX_SEARCHED_COMMITS; count++) {
    const { fleet } = await ctx.versions.readFleet(candidate.id);
    if (fleet.stacks.get(stack)?.sourceDigest === hold.whileDeclared) found = candidate.id;
    else candidate = await readCommit(candidate.parents[0]);
  }
  const commit = found ?? accepted;
  state.stack.heldCommits.put(stack, { sinceMs: hold.sinceMs, commit });
  return commit;
}
