// Tells whether a stack must stay down for the restore of its database. The answer follows from the records of that
// restore and its recovery, so no way in which they end can leave the stack down.
import type { Dependencies } from '../dependencies.ts';

type Stored = Pick<Dependencies, 'state' | 'store'>;

/** Whether the recovery has yet to restore the stack. A recovery that was given up no longer holds its stacks. */
export function awaitsRecovery({ state, store }: Stored, stack: string, id: string | undefined): boolean {
  const recovery = id === undefined ? null : state.request.recoveries.get(id);
  return (
    recovery?.endedAtMs === 0 &&
    Object.hasOwn(recovery.holdsBefore, stack) &&
    (recovery.outcomes[stack]?.state ?? 'waits') === 'waits' &&
    store.holds(stack).some(({ kind, because }) => kind === 'held' && because === undefined)
  );
}

/** Names the restore or recovery for which nothing may start the stack, or returns null. */
export function findClientStopCause(deps: Stored, stack: string): string | null {
  const { restores = [], recovery } = deps.state.stack.clientStops.get(stack) ?? {};
  const restore = restores.find((id) => deps.state.request.restores.get(id)?.endedAtMs === 0);
  if (restore !== undefined) return `restore ${restore}`;
  return awaitsRecovery(deps, stack, recovery) ? `recovery ${recovery}` : null;
}

/** Lists the stacks that are still stopped for a restore, although it no longer needs that. */
export const listEndedClientStops = (deps: Stored): readonly string[] =>
  [...deps.state.stack.clientStops.entries().keys()].filter((stack) => findClientStopCause(deps, stack) === null);
