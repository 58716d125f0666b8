// Gives a stack on its new node the holds, secrets and backup times that it had, and says what git must change.

import { ignoreFault } from '../../../core/fault.ts';
import type { Hold } from '../../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { OperationContext } from '../../context.ts';
import { listReplacements, markReplaced } from '../../lifecycle/replaced-copies.ts';
import { runLifecycleAction } from '../../lifecycle/start-stop.ts';
import { isRestoredHold } from '../../reconcile/request-holds.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { handOverLeftBehind } from '../../storage/track-storage.ts';
import { copySecrets } from '../vault-values.ts';

// biome-ignore lint/suspicious/noThenProperty: `then` is a key of the request format
export const FOLLOW_GIT = { then: 'follow-git' } as const;

/**
 * Carries the holds, schedules and secrets of `stack` over to `target`, its ID on the new node. It is safe to repeat.
 */
export async function followStack(
  ctx: OperationContext,
  { stack, target, archive }: { readonly stack: string; readonly target: string; readonly archive?: string | null },
  holds: readonly Hold[],
  signal: AbortSignal,
): Promise<void> {
  const { deps } = ctx;
  const { backupSchedules, drillSchedules, rejectedImages } = deps.state.stack;
  // The restore has set the target's own hold, which is bound to the target's declaration.
  const followed = holds.filter((hold) => !isRestoredHold(hold) && hold.because !== 'moved');
  await reinstateHolds(ctx, target, followed, signal);
  const backups = backupSchedules.get(stack);
  if (backups) backupSchedules.put(target, backups);
  const drills = drillSchedules.get(stack);
  if (drills) drillSchedules.put(target, drills);
  const rejected = rejectedImages.get(stack);
  if (rejected) rejectedImages.put(target, rejected);
  handOverLeftBehind(deps, stack, target);
  // The keys that the deployed revision uses came with the archive. A newer commit may need the others.
  // A move of the live data also takes along the values that wait to be deployed.
  if (deps.vault) await copySecrets(deps.vault, `stack/${stack}`, `stack/${target}`, archive === null);
  for (const [older, replacement] of listReplacements(deps))
    if (replacement === stack)
      markReplaced(
        deps,
        older,
        target,
        `the stack was moved to ${target}${await describeReplacement(ctx, older, target)}`,
      );
}

/** A restore starts the stack, so one that the operator had stopped is stopped again. */
export async function reinstateHolds(
  ctx: OperationContext,
  stack: string,
  holds: readonly Hold[],
  signal: AbortSignal,
): Promise<void> {
  const isStopped = holds.some(({ kind, service }) => kind === 'stopped' && service === '');
  if (isStopped) await runLifecycleAction(ctx, stack, 'stop', signal);
  for (const hold of holds) ctx.deps.store.putHold(stack, hold);
}

/**
 * Returns the change that git still needs as a clause to append, or '' if git no longer declares the stack on its old
 * node.
 */
export async function describeReplacement(ctx: OperationContext, stack: string, target: string): Promise<string> {
  const live = await readCurrentFleet(ctx).catch(ignoreFault);
  const declared = live?.fleet.stacks.get(stack);
  if (!declared) return '';
  const { place, layout } = declared;
  const hasDocument = layout.kind !== 'compose' || !layout.files.includes(place.file);
  const file = hasDocument ? place.file : `a new stack.yaml next to ${place.file}`;
  const name = getProjectName(target) === getProjectName(stack) ? '' : ` and \`name: ${getProjectName(target)}\``;
  return `; git still declares it on node ${getNodeName(stack)}: set \`node: ${getNodeName(target)}\`${name} in ${file}`;
}
