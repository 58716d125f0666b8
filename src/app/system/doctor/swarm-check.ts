// Checks the Swarm of a node that has Swarm stacks.
import { plural } from '../../../core/plural.ts';
import { getHostname } from '../../../core/swarm/service-report.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { type CheckResult, toFailedCheck } from './check-result.ts';

/** A node that is down is only a warning, because Swarm reschedules its tasks. */
export async function checkSwarm(ctx: OperationContext, check: string): Promise<CheckResult> {
  try {
    const swarm = await ctx.observer.observeSwarm();
    const managers = swarm.nodes.filter(({ Spec }) => Spec.Role === 'manager');
    const down = swarm.nodes
      .filter(({ Status, ManagerStatus }) => Status.State !== 'ready' || ManagerStatus?.Reachability === 'unreachable')
      .map(({ ID }) => getHostname(swarm, ID));
    const says = `${plural(swarm.nodes.length, 'node')}, ${plural(managers.length, 'manager')}`;
    if (down.length === 0) return { check, ok: true, says, help: '' };
    const help = 'bring those nodes back, or remove them with `docker node rm`';
    return { check, ok: true, warning: true, says: `${says}; down: ${down.join(', ')}`, help };
  } catch (error) {
    return toFailedCheck(check, error, '');
  }
}
