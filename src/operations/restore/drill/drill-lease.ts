// Lets the drills and rehearsals of a node take turns. Background work is cancelled when a deploy or an operator needs
// the turn, and the fix of a stack that is down interrupts any other work.
import { Fault } from '../../../core/fault.ts';
import { formatStackId, getNodeName } from '../../../core/state/stack-id.ts';
import { isLeaseLost } from '../../../state/lease-scope.ts';
import type { ActiveDrillRecord } from '../../../state/records/drill.ts';
import type { OperationContext } from '../../context.ts';
import { isCancelledBy } from '../../guards/with-activity.ts';
import { withLeases } from '../../guards/with-leases.ts';

const POLL_MS = 500;
/**
 * A process that waits for the drill lease stores a claim, and renews it at every poll. A claim older than this is from
 * a process that has ended.
 */
const CLAIM_EXPIRY_MS = 5_000;

/** Each node has its own lease, so that none waits for another. */
const toDrillLease = (node: string): string => formatStackId('@drill', node);

export const toOpenLease = (copy: string): string => `${copy}/@open`;

/**
 * Lists the leases that the process of a drill, rehearsal or opened backup holds while it needs its temporary stacks.
 */
export const listCopyLeases = ({ stack, names, isOpened }: ActiveDrillRecord): readonly string[] =>
  isOpened ? names.map(toOpenLease) : [toDrillLease(getNodeName(stack))];

export interface TurnOptions {
  readonly signal: AbortSignal;
  readonly note?: (line: string) => void;
  /**
   * - `first`: waits for the lease, and interrupts any holder that has not asked for `first` too.
   * - `wait`: waits for the lease, and cancels a holder that yields.
   * - `yield`: is cancelled as soon as another waits.
   * - `brief`: is never interrupted.
   * Without `first` or `wait`, a lease that is taken throws LOCK_HELD. Interrupted work runs again afterwards.
   */
  readonly turn?: 'first' | 'wait' | 'yield' | 'brief';
}

export async function withDrillLease<T>(
  ctx: OperationContext,
  { signal, note, turn }: TurnOptions,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const { deps, node } = ctx;
  const { drillClaims } = deps.state.archive;
  const urgentClaim = `${node.name}/@first`;
  const ownClaim = turn === 'first' ? urgentClaim : node.name;
  const interruption = new Fault('CANCELLED', 'the fix of a stack that is down needs the node for its rehearsal');
  const start = (signal: AbortSignal): Promise<T> => {
    if (turn === 'first' || turn === 'brief') return work(signal);
    if (turn !== 'yield') return runUntilClaimed(ctx, [urgentClaim], interruption, signal, work);
    const reason = new Fault('CANCELLED', 'a deploy or an operator needs the node for a rehearsal');
    return runUntilClaimed(ctx, [node.name, urgentClaim], reason, signal, work);
  };
  let waits = turn === 'first' || turn === 'wait';
  for (let tries = 1; ; tries++) {
    let hasStarted = false;
    try {
      if (!waits || turn === 'first' || !isClaimed(ctx, urgentClaim))
        return await withLeases(deps, [toDrillLease(node.name)], { signal, exclusive: true }, (signal) => {
          hasStarted = true;
          forgetEndedActivities(ctx);
          if (tries > 1) drillClaims.delete(ownClaim);
          return start(signal);
        });
    } catch (error) {
      const isBusy = !hasStarted && error instanceof Fault && error.code === 'LOCK_HELD' && !isLeaseLost(error);
      if (error !== interruption && !(isBusy && waits)) throw error;
      if (error === interruption) note?.(`starting over later, because ${interruption.message}`);
      waits = true;
    }
    if (tries === 1) note?.('waiting for another drill or rehearsal to end');
    drillClaims.put(ownClaim, deps.clock.nowMs());
    await deps.clock.sleep(POLL_MS, signal);
  }
}

/**
 * Deletes leftover records of drills and rehearsals. Those run only under the node's drill lease, so any that its new
 * holder finds belong to a crashed process.
 */
function forgetEndedActivities({ deps: { state }, node }: OperationContext): void {
  for (const { id, stack, kind, isPartOfDeploy } of state.activity.records.list())
    if (kind !== 'backup' && !isPartOfDeploy && getNodeName(stack) === node.name) state.activity.records.delete(id);
}

function isClaimed({ deps: { state, clock } }: OperationContext, claim: string): boolean {
  const claimedAtMs = state.archive.drillClaims.get(claim);
  return claimedAtMs !== null && Math.abs(clock.nowMs() - claimedAtMs) < CLAIM_EXPIRY_MS;
}

/** Throws `reason` if the work has ended because someone has made one of the `claims`. */
async function runUntilClaimed<T>(
  ctx: OperationContext,
  claims: readonly string[],
  reason: Fault,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const isWanted = (): boolean => claims.some((claim) => isClaimed(ctx, claim));
  if (isWanted()) throw reason;
  const ended = new AbortController();
  const watch = async (): Promise<void> => {
    while (!isWanted()) await ctx.deps.clock.sleep(POLL_MS, ended.signal, true);
    ended.abort(reason);
  };
  // If the state cannot be read, the work goes on, and fails by itself at its next write.
  const watching = watch().catch(() => {});
  try {
    return await work(AbortSignal.any([signal, ended.signal]));
  } catch (error) {
    const hasOtherCause = signal.aborted || isLeaseLost(error) || isCancelledBy(error, 'operator');
    throw ended.signal.aborted && !hasOtherCause ? reason : error;
  } finally {
    ended.abort(reason);
    await watching;
  }
}
