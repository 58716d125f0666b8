// Rolls a stack back to an earlier revision.

import { Fault } from '../../core/fault.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { OperationContext } from '../../operations/context.ts';
import { recordManualRollback } from '../../operations/deploy/rollback.ts';
import { InvalidStack } from '../../operations/resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import type { Call, ConfirmedCall, Detailed, StackInput } from '../call.ts';
import { notifyController } from '../system/controller-link.ts';
import { applyPlan } from './apply-plan.ts';
import { createPlan } from './plan.ts';
import { prepareRollback, type RollbackInput, type RollbackPlan, revalidateRollback } from './rollback-plan.ts';

/** A git server that does not answer must not delay a rollback for long. */
const FETCH_TIMEOUT_MS = 10_000;

export interface RollbackResult extends StackInput {
  readonly to: string;
  readonly by: 'controller' | 'this process';
  readonly runs?: readonly RunRecord[];
}

export interface LocalRollback {
  readonly failures: ReadonlyMap<string, Fault>;
  /** The hold that postpones the rollback, if any. */
  readonly hold: Hold | null;
}

/** Records the rollback and deploys it. If a controller is running, it deploys instead and the details are null. */
export async function rollBackStack(
  ctx: OperationContext,
  input: RollbackInput,
  { onPreview, confirm, ...call }: ConfirmedCall<RollbackPlan>,
): Promise<Detailed<RollbackResult, LocalRollback | null>> {
  const { stack } = input;
  const isOnline = await tryFetch(ctx, call);
  const { plan } = await prepareRollback(ctx, input);
  onPreview(plan);
  await confirm();
  if (isOnline) await tryFetch(ctx, call);
  const { newest } = await revalidateRollback(ctx, input, plan.digest);
  const { to } = await recordManualRollback(ctx, stack, newest, plan.to.id, call.trigger, {
    hold: input.hold,
    user: call.user,
  });
  if (await notifyController(ctx, stack, false, call.trigger))
    return { result: { stack, to, by: 'controller' }, details: null };
  const { runs, ...details } = await deployRollback(ctx, stack, newest, call, plan.isInPlace);
  return { result: { stack, to, by: 'this process', runs }, details };
}

/** Deploys a recorded rollback in this process. `isInPlace` tells that its target runs already. */
export async function deployRollback(
  ctx: OperationContext,
  stack: string,
  newest: FleetSnapshot,
  call: Call,
  isInPlace = false,
): Promise<LocalRollback & { readonly runs: readonly RunRecord[] }> {
  const view = await createPlan(ctx, [stack], { followsLocalTags: false, commit: newest.revision.commit });
  const { outcome, failures } = await applyPlan(ctx, view, { ...call, trigger: 'rollback', prune: false });
  const [evaluation] = view.evaluations.filter(({ name }) => name === stack);
  // The target may have become undeployable since the preview. If it already runs, an error concerns only the version
  // in git, and does not fail the rollback.
  if (evaluation?.kind === 'refused' && !isInPlace) throw evaluation.fault;
  if (evaluation?.kind === 'invalid' && !isInPlace) throw new InvalidStack(evaluation.diagnostics);
  return { runs: outcome?.runs ?? [], failures, hold: view.held.get(stack) ?? null };
}

/**
 * Fetches before a rollback, because a commit that was pushed but not yet fetched would end the rollback at once.
 * Returns whether the fetch worked.
 */
async function tryFetch({ deps: { source } }: OperationContext, { note, stop }: Call): Promise<boolean> {
  const timeout = AbortSignal.timeout(FETCH_TIMEOUT_MS);
  try {
    await source.fetch(AbortSignal.any([stop, timeout]));
    return true;
  } catch (error) {
    if (!(error instanceof Fault) || stop.aborted || (await source.tip()) === null) throw error;
    const reason = timeout.aborted ? `no answer within ${FETCH_TIMEOUT_MS / 1_000} seconds` : error.message;
    note(`warning: using the last fetched commit, because git cannot be read: ${reason}`);
    return false;
  }
}
