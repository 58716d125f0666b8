// Runs one kind of scheduled work through the real loop, without the rest of a controller.
import { Reporter } from '../../src/controller/reporter.ts';
import { DueLoop, type DueWork } from '../../src/controller/schedules/due-loop.ts';
import type { NodeScope } from '../../src/controller/scope.ts';
import { getNodeName } from '../../src/core/state/stack-id.ts';
import type { Log } from '../../src/core/status/log-entry.ts';
import type { OperationContext } from '../../src/operations/context.ts';
import type { FleetSnapshot } from '../../src/operations/source/fleet-reader.ts';

export function createScheduleScope(
  ctx: OperationContext,
  snapshot: FleetSnapshot,
  { log = () => {}, isReachable = () => true }: { log?: Log; isReachable?: () => boolean } = {},
): NodeScope {
  const { signal } = new AbortController();
  const shared = {
    deps: ctx.deps,
    revision: { snapshot, commit: snapshot.revision.commit },
    queue: { hint() {}, isBusy: () => false },
    stop: signal,
  };
  return {
    ...shared,
    ctx,
    reporter: new Reporter({ ...shared, log }),
    nodes: { isReachable },
    abort: signal,
    node: ctx.node.name,
    owns: (stack: string) => getNodeName(stack) === ctx.node.name,
  };
}

export async function runDueWork(scope: NodeScope, work: DueWork): Promise<void> {
  const loop = new DueLoop(scope);
  await loop.startOnce(work);
  await loop.idle();
}
