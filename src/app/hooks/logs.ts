// Reads the stored output of a hook phase.

import { Fault } from '../../core/fault.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { OperationContext } from '../../operations/context.ts';
import { hideDeployedSecrets } from '../../operations/resolve/deployed-secrets.ts';
import type { StoredActionLog } from '../../ports/hooks.ts';
import { requireStack } from '../stacks/lookup.ts';
import type { PhaseInput } from './sequences.ts';

export interface HookLogsInput extends PhaseInput {
  /** The number of one action. By default, all actions. */
  readonly action?: string | undefined;
}

/** Returns the output of each action in the phase's last run. Throws NOT_FOUND for an unknown stack or action. */
export async function getHookLogs(
  ctx: OperationContext,
  { stack, phase, action }: HookLogsInput,
): Promise<readonly StoredActionLog[]> {
  const logs = ctx.deps.state.hookJournal.logs(stack, phase);
  if (logs.length === 0) await requireStack(ctx, stack);
  // Logs are redacted when they are stored, but the process that stored this one may not have known every secret.
  else if (ctx.nodeNames.includes(getNodeName(stack))) await hideDeployedSecrets(ctx.forStack(stack), stack);
  if (action === undefined) return logs;
  const selected = logs.filter((entry) => entry.id === action);
  if (selected.length === 0)
    throw new Fault('NOT_FOUND', `the last run of ${phase} for ${stack} has no action ${action}`, {
      data: { known: logs.map((entry) => entry.id) },
    });
  return selected;
}
