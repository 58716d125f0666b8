// Guards the commands that end Swarm tasks without a deploy. Swarm deletes a task's anonymous volumes with it.
import { Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { DELETION_CURE, describeDeletion } from '../../core/storage/record.ts';
import { listObservedUses } from '../../core/storage/stack-uses.ts';
import type { OperationContext } from '../context.ts';
import { checkStorage } from './check-storage.ts';
import { createLocator, observeWorkers } from './swarm-nodes.ts';

/**
 * Throws DATA_DELETED if the tasks have data in anonymous volumes. The error's help suggests `command`, with which the
 * operator deletes that data on purpose.
 */
export async function assertTasksHoldNoData(
  parent: OperationContext,
  applied: Applied | null,
  command: string,
  services?: readonly string[],
): Promise<void> {
  if (applied?.runtime !== 'swarm' || parent.deps.state.stack.storage.get(applied.stack)?.allowsDeletion) return;
  const { deps, observer } = parent.forStack(applied);
  const index = await observer.observeFor(applied);
  const uses = listObservedUses(applied.desired, index, await observeWorkers(deps, index, applied.project));
  const findings = await checkStorage({
    stack: applied.stack,
    before: uses.filter(({ service, isEphemeral }) => isEphemeral && (services?.includes(service) ?? true)),
    after: [],
    locate: createLocator(deps, index),
  });
  if (findings.length === 0) return;
  const { stack } = applied;
  const volumes = findings.map(({ use }) => describeDeletion(use)).join(', ');
  throw new Fault('DATA_DELETED', `Swarm would delete data of stack ${stack} with its tasks: ${volumes}`, {
    data: { stack, cure: `copy what you need out of the task, then run \`${command}\`; ${DELETION_CURE}` },
  });
}
