// A node's scheduled restore drills. They run one at a time, and touch no live stack.

import { asFault } from '../../core/fault.ts';
import { listInDeployOrder } from '../../core/spec/fleet-index.ts';
import { cleanUpInterruptedDrills } from '../../operations/restore/drill/clean-up.ts';
import { drill } from '../../operations/restore/drill/drill.ts';
import { isDrillDue, skipDueDrill, updateDrillBackoff } from '../../operations/restore/drill/drill-schedule.ts';
import type { NodeScope } from '../scope.ts';
import type { DueRun, DueWork } from './due-loop.ts';

export function scheduleDrills(scope: NodeScope): DueWork {
  const { deps, ctx, revision, reporter, nodes, node } = scope;
  const shared = { lane: 'drill', mayStart: () => nodes.isReachable(node) };
  const toRun = (stack: string): DueRun => ({
    ...shared,
    id: `drilling ${stack}`,
    run: () => runDrill(scope, stack),
    fail(fault) {
      updateDrillBackoff(ctx, stack, fault);
      reporter.reportFailure({ stack, reason: 'DrillFailed', message: fault.message });
    },
    skip: () => skipDueDrill(deps, stack),
  });
  return {
    listMs: 30_000,
    async listDue() {
      const { snapshot } = revision;
      if (!snapshot || !deps.archives || !deps.payloads) return [];
      const due = listInDeployOrder(snapshot.fleet, node).filter((stack) => isDrillDue(ctx, snapshot, stack));
      return [{ ...shared, id: 'cleaning up after drills', run: () => cleanUpDrills(scope) }, ...due.map(toRun)];
    },
  };
}

/** Removes the resources of interrupted drills, if the node is reachable. Never throws. */
export async function cleanUpDrills({ ctx, reporter, nodes, node, stop, abort }: NodeScope): Promise<void> {
  if (!nodes.isReachable(node)) return;
  const signal = AbortSignal.any([stop, abort]);
  try {
    for (const stack of await cleanUpInterruptedDrills(ctx, signal))
      reporter.log('cleaned up after an interrupted drill', { stack });
  } catch (error) {
    if (!signal.aborted) reporter.reportFailure({ message: `drills: ${asFault(error, 'ENGINE_REFUSED').message}` });
  }
}

async function runDrill({ ctx, revision, reporter, stop, abort }: NodeScope, stack: string): Promise<void> {
  if (!revision.snapshot || !isDrillDue(ctx, revision.snapshot, stack)) return;
  const { archive, outcome, message } = await drill(ctx, stack, {
    signal: AbortSignal.any([stop, abort]),
    trigger: 'schedule',
    turn: 'yield',
    note: (line) => reporter.log(line, { stack }),
  });
  updateDrillBackoff(ctx, stack, null);
  reporter.log(`archive ${archive.slice(0, 12)}: ${message}`, {
    stack,
    level: outcome === 'partial' ? 'warning' : 'info',
    reason: outcome === 'verified' ? 'Drilled' : 'DrillPartial',
  });
}
