// Ends the post hooks of an operation that did not succeed: runs the `always` actions, and reports the others as
// skipped.
import { Fault, getErrorMessage } from '../../core/fault.ts';
import { flattenActions, omitAddressed } from '../../core/hook/action.ts';
import { listSkippedActions, type OpenPhase, selectAlwaysActions } from '../../core/hook/open-phase.ts';
import type { HookRecord } from '../../core/status/event.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { findInInventory } from '../../state/inventory.ts';
import { getActiveMove } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { findReplacement } from '../guards/blocking-states.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { renderPhaseActions } from './due-phases.ts';
import { loadDeployedSubject, loadStackAtRevision } from './load-revision.ts';
import { forgetPostPhase, listAbandonedPhases, type PhaseOwner, toOpenPhaseId } from './open-phases.ts';
import { appendToLatestRun, clearHookRun, toHookRecord } from './run-history.ts';
import { runPhase } from './run-phase.ts';

/**
 * A failed action is tried again, because what made the operation fail, such as a reboot, may also keep the action's
 * service down for a while.
 */
const MAX_ATTEMPTS = 5;
const RETRY_DELAY_MS = 60_000;

interface EndOptions {
  /** Set unless the caller holds the stack's lease. */
  readonly takesLease?: boolean;
  /** Do not pass the signal of the failed operation, which may have been cancelled. */
  readonly signal?: AbortSignal;
  readonly note?: ((line: string) => void) | undefined;
  /** Receives the record of the finished hook. By default, it is added to the stack's latest entry in the history. */
  readonly ended?: (hook: HookRecord) => void;
}

/**
 * Runs the `always` actions of the deployed revision, whose containers and data are the ones in place. Returns remarks
 * to add to the operation's failure, and never throws, which would hide that failure. What it cannot do is left to
 * crash recovery.
 */
export async function endPostPhase(
  ctx: OperationContext,
  owner: PhaseOwner,
  options: EndOptions = {},
): Promise<readonly string[]> {
  const { deps } = ctx;
  const { stack, operation } = owner;
  try {
    const open = deps.state.stack.openPhases.get(toOpenPhaseId(owner));
    // Run nothing for a stack that is moving or has been replaced: an action could start a second writer on its data.
    if (!open || getActiveMove(ctx.deps, stack) !== null || findReplacement(deps, stack) !== null) return [];
    const access = { signal: options.signal, leases: options.takesLease ? [stack] : [] };
    return await withStackAccess(deps, [{ operation: 'crash-recovery', stack }], access, (signal) =>
      attemptPhase(ctx.forStack(stack), open, { ...options, signal }),
    );
  } catch (error) {
    return [deps.redact(`post_${operation} of ${stack} is postponed: ${getErrorMessage(error)}`)];
  }
}

/** Call it with the stack's lease held, after its interrupted hooks have ended and its services have restarted. */
export async function endAbandonedPhases(ctx: OperationContext, stack: string, options: EndOptions): Promise<void> {
  for (const open of listAbandonedPhases(ctx.deps, stack))
    for (const remark of await endPostPhase(ctx, open, options)) options.note?.(remark);
}

/** Ends the phases of a request that has failed for good, the backup's before those of the operation around it. */
export async function endRequestPhases(ctx: OperationContext, id: string): Promise<readonly string[]> {
  const phases = ctx.deps.state.stack.openPhases
    .list()
    .filter(({ request, attempts }) => request === id && attempts === 0)
    .toSorted((left, right) => Number(right.operation === 'backup') - Number(left.operation === 'backup'));
  const remarks: string[] = [];
  for (const open of phases) remarks.push(...(await endPostPhase(ctx, open, { takesLease: true })));
  return remarks;
}

export const withRemarks = (fault: Fault, remarks: readonly string[]): Fault =>
  remarks.length === 0
    ? fault
    : new Fault(fault.code, [fault.message, ...remarks].join('; '), { data: fault.data, cause: fault.cause });

type AttemptOptions = EndOptions & { readonly signal: AbortSignal };

async function attemptPhase(ctx: OperationContext, open: OpenPhase, options: AttemptOptions): Promise<string[]> {
  const { deps } = ctx;
  const { openPhases } = deps.state.stack;
  const { stack } = open;
  const id = toOpenPhaseId(open);
  const phase = `post_${open.operation}`;
  // An outage of the engine throws here, so that it uses up no attempt.
  await deps.engine.info();
  const attempts = open.attempts + 1;
  openPhases.put(id, { ...open, attempts });
  const { skipped, failures } = await runAlwaysActions(ctx, open, options).catch((error: unknown) => ({
    skipped: [],
    failures: [getErrorMessage(error)],
  }));
  options.signal.throwIfAborted();
  const willRetry = failures.length > 0 && attempts < MAX_ATTEMPTS;
  if (willRetry)
    openPhases.put(id, { ...(openPhases.get(id) ?? open), retryAtMs: deps.clock.nowMs() + RETRY_DELAY_MS });
  else forgetPostPhase(deps, open);
  const nextStep = willRetry ? '' : `; to run the whole phase, use \`windlass hooks run ${stack} ${phase}\``;
  const remarks = [
    ...(skipped.length > 0 && attempts === 1 ? [`skipped in ${phase}: ${skipped.join(', ')}`] : []),
    ...(failures.length > 0
      ? [`failed in ${phase}, attempt ${attempts} of ${MAX_ATTEMPTS}: ${failures.join(', ')}${nextStep}`]
      : []),
  ].map((remark) => deps.redact(remark));
  const level = failures.length > 0 ? 'error' : 'warning';
  if (remarks.length > 0)
    publishEvent(deps, { stack, level, reason: 'HookIncomplete', message: remarks.join('; '), revision: '' });
  return remarks;
}

async function runAlwaysActions(
  ctx: OperationContext,
  open: OpenPhase,
  { signal, note, ended = (hook) => appendToLatestRun(ctx)(open.stack, hook) }: AttemptOptions,
): Promise<{ readonly skipped: readonly string[]; readonly failures: readonly string[] }> {
  const { operation } = open;
  const phase = `post_${operation}` as const;
  const deployed = findInInventory(ctx.deps, open.stack);
  if (!deployed || ctx.deps.store.applied(open.stack)?.hooks === '') return { skipped: [], failures: [] };
  const { stack, snapshot } = await loadStackAtRevision(ctx, deployed.revision, open.stack);
  const declared = omitAddressed(renderPhaseActions(stack, snapshot, phase).actions, phase, open.omittedActions);
  const skipped = listSkippedActions(declared, open).map(({ name }) => name);
  const actions = selectAlwaysActions(declared, open);
  if (actions.length === 0) return { skipped, failures: [] };
  const result = await runPhase(
    ctx,
    { ...(await loadDeployedSubject(ctx, deployed, signal)), runningRevision: 'this' },
    { operation, phase, attempt: ctx.deps.clock.nowMs() },
    { signal, ...(note && { note }), remainder: { actions, outputs: open.outputs } },
  );
  if (!result) return { skipped, failures: [] };
  ended(toHookRecord(result.state));
  clearHookRun(ctx, result);
  if (result.fault) return { skipped, failures: [result.fault.message] };
  const required = flattenActions(declared).filter(({ onFailure }) => onFailure === 'abort');
  const failures = result.state.records
    .filter((record) => record.result === 'failed' && required.some(({ id }) => id === record.id))
    .map(({ name, message }) => `${name} (${message})`);
  return { skipped, failures };
}
