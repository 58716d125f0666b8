// Tells the operator which request gets past the hook on which a restore or a recovery has failed. The hooks come from
// the archive, so no commit can repair them.

import { choosePublishFlag, withPublishFlag } from '../../core/request/publish-flag.ts';
import { formatRecoverCommand } from '../../core/request/recover-command.ts';
import { formatRepeatedRestore } from '../../core/request/restore-command.ts';
import { getRuledOperation, listAffectedStacks, type Recover, type Request } from '../../core/spec/kinds/request.ts';
import { countsOwnApproval } from '../../core/trust/policy/policy-rule.ts';
import type { RecoverOutcome, RecoverStep } from '../../state/records/recover.ts';
import type { RequestOperation } from '../../state/records/request-intent.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import { listRecoverSteps } from '../../state/request-subjects.ts';
import type { OperationContext } from '../context.ts';
import { isReplaceable } from '../guards/stuck-rollback.ts';
import { readReceiptPolicy, readReceiptRequest } from './read-receipt.ts';
import { listAttempts } from './request-progress.ts';

/** After the switch, RESTORE_FAILED comes from a hook that could not scale a service back. */
const HOOK_CODES: readonly string[] = ['HOOK_FAILED', 'RESTORE_FAILED'];

/** Returns remarks for the failure of request `id`. There are none if skipping the hooks would not help. */
export function adviseOnFailedHooks(ctx: OperationContext, id: string, work: RequestOperation): readonly string[] {
  const { trust, state } = ctx.deps;
  const receipt = trust?.ledger?.receipt(id);
  const request = receipt && readReceiptRequest(receipt);
  if (request?.kind === 'Recover' && work.operation === 'recover')
    return adviseOnRecovery(ctx, id, request, listRecoverSteps(work.plan));
  const record = state.request.restores.get(id);
  if (request?.kind !== 'Restore' || !hasFailedOnHook(record)) return [];
  const command = formatRepeatedRestore(
    { ...request, ...withoutSafetyIfStuck(record), hooks: 'skip', reason: `a hook failed in ${id}` },
    { namesNodes: ctx.nodeNames.length > 1 },
  );
  return [
    `${describeCondition(record)}to restore without the hooks, run \`${withPublishFlag(ctx.deps, command + formatApproveFlag(ctx, id, request))}\``,
  ];
}

/** Judges by the policy under which request `id` ran. */
function formatApproveFlag({ deps }: OperationContext, id: string, request: Request): string {
  const receipt = deps.trust?.ledger?.receipt(id);
  const policy = receipt && readReceiptPolicy(receipt)?.policy;
  return policy && countsOwnApproval(policy, getRuledOperation(request), listAffectedStacks(request))
    ? ' --approve'
    : '';
}

function hasFailedOnHook(record: RestoreRecord | null | undefined): boolean {
  // A `backup.restore` job fails with the code of a hook too, but before the switch, and `hooks: skip` still runs it.
  if (!record?.fault || !Object.hasOwn(record.items, 'reference')) return false;
  if (HOOK_CODES.includes(record.fault.code)) return !record.plan.skipsHooks;
  // The stack may have needed a client that was kept down for the sake of a hook.
  return record.mayLoadRows === true && Boolean(record.clients?.length);
}

/** Only a request without a safety archive gets past a rollback that has not put the previous data back. */
const withoutSafetyIfStuck = (record: RestoreRecord | null | undefined): { readonly safety?: 'none' } =>
  record && isReplaceable(record) ? { safety: 'none' } : {};

/** If no hook has failed, the archive itself may be the cause, and skipping the hooks then does not help. */
const describeCondition = (record: RestoreRecord | null | undefined): string =>
  record?.fault && !HOOK_CODES.includes(record.fault.code) ? 'only if it failed for lack of its clients: ' : '';

function adviseOnRecovery(
  ctx: OperationContext,
  id: string,
  request: Recover,
  steps: readonly RecoverStep[],
): readonly string[] {
  const { outcomes = {}, endedAtMs } = ctx.deps.state.request.recoveries.get(id) ?? {};
  if (!endedAtMs || request.hooks === 'skip') return [];
  const approval = formatApproveFlag(ctx, id, request);
  const remarks: string[] = [];
  const failed: RecoverStep[] = [];
  const waiting: RecoverStep[] = [];
  for (const step of steps) {
    const { target, needs } = step;
    const outcome: RecoverOutcome | undefined = outcomes[target];
    const isNeeded = (other: RecoverStep): boolean => needs.includes(other.target);
    if (outcome?.state === 'blocked' && [...failed, ...waiting].some(isNeeded)) waiting.push(step);
    if (outcome?.state !== 'failed') continue;
    const restore = listAttempts(ctx.deps, `${id}-${target}`).at(-1);
    const isRestored = restore?.phase === 'done';
    if (!isRestored && outcome.phases.includes('pre_recover') && !hasFailedOnHook(restore)) continue;
    failed.push(step);
    if (isRestored) remarks.push(`${target} runs on its restored data, and only its post_recover has failed`);
    // A stack that has taken the place of its old copy cannot do so again.
    if (isRestored && step.replaces) continue;
    const retry = { ...request, ...withoutSafetyIfStuck(restore), hooks: 'skip' as const };
    const command = formatRetry(ctx, retry, steps, [step], `a hook failed in ${id}`);
    remarks.push(`${describeCondition(restore)}to recover ${target} without its hooks, run \`${command}${approval}\``);
  }
  if (waiting.length === 0) return remarks;
  const command = formatRetry(ctx, request, steps, waiting, `the rest of ${id}`);
  return [...remarks, `then recover the stacks that had to wait with \`${command}${approval}\``];
}

function formatRetry(
  { deps, nodeNames }: OperationContext,
  request: Recover,
  steps: readonly RecoverStep[],
  retried: readonly RecoverStep[],
  reason: string,
): string {
  // A recovery connects a plug to a provider under a new name only if it recovers that provider too.
  const renamed = steps.flatMap((step) => (step.target === step.stack || retried.includes(step) ? [] : step.target));
  const listPlugs = ({ stack, restore }: RecoverStep): Record<string, string> => {
    const providers = restore.effects?.providers.filter(({ provider }) => renamed.includes(provider)) ?? [];
    return {
      ...request.integrate?.[stack],
      ...Object.fromEntries(providers.map(({ plug, provider }) => [plug, provider])),
    };
  };
  const integrate = Object.fromEntries(retried.map((step) => [step.stack, listPlugs(step)]));
  return formatRecoverCommand({ ...request, integrate }, Object.keys(integrate), {
    namesNodes: nodeNames.length > 1,
    nowMs: deps.clock.nowMs(),
    reason,
    publish: choosePublishFlag(deps),
  });
}
