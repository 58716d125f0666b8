// Resumes the hook runs that a crash interrupted and records their results.

import { ENGINE_UNAVAILABLE_CODES } from '../../core/engine-availability.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { isPrePhase } from '../../core/hook/phase.ts';
import { type HookRun, type HookState, runKey } from '../../core/hook/run-state.ts';
import type { Attempt } from '../../core/state/applied.ts';
import type { HookRecord } from '../../core/status/event.ts';
import { type HookResult, hasHookFailed } from '../../hooks/result.ts';
import { type HookHandle, type ResumeOptions, resumeHooks, type StopDecision } from '../../hooks/run.ts';
import { attempts } from '../../state/attempts.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { OperationContext } from '../context.ts';
import { writeWithheldFiles } from '../mounted-files/write-files.ts';
import { hideDeployedSecrets } from '../resolve/deployed-secrets.ts';
import { InvalidStack } from '../resolve/invalid-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { trackUninstallPhases } from './completed-phases.ts';
import { renderPhaseActions } from './due-phases.ts';
import { createHookDeps, createRestoreOnlyDeps } from './hook-dependencies.ts';
import { digestPhase } from './hooks-digest.ts';
import { type HookSubject, loadStackAtRevision } from './load-revision.ts';
import { appendToLatestRun, clearHookRun, emitCountChanges, isInHistory, toHookRecord } from './run-history.ts';
import { type PhaseOptions, type UpdateBackup, writeFilesAfterBackup } from './run-phase.ts';
import { describeInterruptedDeploy, type PendingDeploy, startDependencies } from './start-dependencies.ts';
import { recordKeptStopped } from './stopped-services.ts';
import {
  canBeSuperseded,
  isSuperseded,
  isSuspended,
  NEWER_REVISION_MESSAGE,
  SUSPENDED_MESSAGE,
  supervisePhase,
} from './supersede.ts';

/** The result of a hook run that was resumed after a crash. */
export interface ResumedHookRun extends HookResult {
  /**
   * True if the run failed and this has not been reported yet. The caller must fail instead of restarting the phase.
   */
  readonly isUnreportedFailure: boolean;
}

/** Returns the run's unreported failure if it belongs to the given digest and operation, and otherwise null. */
export const getUnreportedFault = (
  { isUnreportedFailure, fault, state: { run } }: ResumedHookRun,
  digest: string,
  operation: string,
): Fault | null => (isUnreportedFailure && run.digest === digest && run.operation === operation ? fault : null);

const resumeUpdateBackup = (
  ctx: OperationContext,
  subject: HookSubject,
  { evaluate }: PendingDeploy,
): UpdateBackup => ({
  async aroundBackup(take, signal) {
    const archive = await take();
    const [lack] = (archive && (await ctx.findUnarchivedData?.(await evaluate(), { archive }, signal))) || [];
    // Only a deploy can tell whether the update may go on all the same, so that is left to the next attempt.
    if (lack) throw new Fault(lack.code, `${lack.message}; ${lack.cure}`);
  },
  writeFiles: (signal) => writeWithheldFiles(ctx, subject, evaluate, signal),
});

/**
 * Resumes and finishes the stack's interrupted hook runs. Throws RESTORE_FAILED if a job may still be running, or if the
 * engine does not answer while replica counts are restored; the stack must then not be changed.
 */
export async function resumeInterruptedHooks(
  ctx: OperationContext,
  name: string,
  options: PhaseOptions & {
    readonly stop?: ResumeOptions['stop'];
    /** Set if no other work on the stack follows, so that a service that cannot start may be tried again later. */
    readonly mayRetry?: boolean;
    readonly ended?: (stack: string, hook: HookRecord) => void;
    /** Returns the current fleet. It defaults to the last accepted commit. */
    readonly newest?: () => FleetSnapshot | null | Promise<FleetSnapshot | null>;
  },
): Promise<readonly ResumedHookRun[]> {
  const { deps } = ctx;
  const unfinished = deps.state.hookJournal.all().filter(({ run }) => run.stack === name);
  if (unfinished.length === 0) return [];
  /** The runs whose commit cannot be loaded, so that only their replica counts can be restored. */
  const lost = new Map<string, StopDecision>();
  const declared = new Map<string, HookSubject>();
  const newest = options.newest ?? (() => readAcceptedFleet(ctx));
  const decide = async (state: HookState): Promise<StopDecision | null> => {
    const stack = declared.get(runKey(state.run))?.stack;
    if (!stack || !canBeSuperseded(state.run)) return lost.get(runKey(state.run)) ?? null;
    if (isSuspended(ctx, stack)) return { ending: 'superseded', message: SUSPENDED_MESSAGE };
    return (await isSuperseded(ctx, stack, await newest()))
      ? { ending: 'superseded', message: NEWER_REVISION_MESSAGE }
      : null;
  };
  const supervise = (handle: HookHandle, { run }: HookState): Promise<HookResult> => {
    const stack = declared.get(runKey(run))?.stack;
    // Let a newer commit cut the phase short only if it belongs to a deploy, because only a deploy's stored attempt
    // remembers that a post phase is still owed.
    if (!stack || run.operation === 'restore' || !isRunOf(deps.store.attempt(run.stack), run)) return handle.result;
    return supervisePhase(ctx, handle, {
      stack,
      phase: run.phase,
      isSuperseded: async () => isSuperseded(ctx, stack, await newest()),
      findFix: () => (run.operation === 'rollback' ? null : newest()),
    });
  };
  const results = await resumeHooks(
    unfinished,
    async (state) => {
      try {
        const { snapshot, stack } = await loadStackAtRevision(ctx, state.revision, state.run.stack);
        const resolved = await ctx
          .forStack(stack)
          .resolver.resolve(stack, snapshot, options.signal, { keepsValues: true });
        await hideDeployedSecrets(ctx.forStack(stack), stack.name);
        const runs = isPrePhase(state.run.phase) ? 'deployed' : 'this';
        const { secrets } = renderPhaseActions(stack, snapshot, state.run.phase);
        const subject: HookSubject = { stack, snapshot, resolved, runningRevision: runs };
        declared.set(runKey(state.run), subject);
        const deploy = describeInterruptedDeploy(ctx, subject);
        const isOfUpdate = state.run.phase === 'pre_update' && state.services !== undefined;
        const update = isOfUpdate ? resumeUpdateBackup(ctx, subject, deploy) : undefined;
        return {
          ...createHookDeps(ctx, subject, secrets, options.note, update?.aroundBackup),
          ...(update && { beforeAction: writeFilesAfterBackup(state.actions, update) }),
          startDependencies: (request) => startDependencies(ctx, subject, deploy, request),
        };
      } catch (error) {
        if (options.signal.aborted || isTransient(error)) throw error;
        const reason = `replica counts were restored, but the hook cannot continue: ${deps.redact(asFault(error, 'NOT_FOUND').message)}`;
        lost.set(runKey(state.run), { ending: 'failed', message: reason });
        return createRestoreOnlyDeps(ctx, state, options.note);
      }
    },
    {
      signal: options.signal,
      stop: options.stop,
      decide,
      supervise,
      isDisposable: (state) => isTemporaryStack(deps.state, state),
    },
  );
  // A run that is only trying again to restore its replica counts has already reported its failure.
  const alreadyReported = new Set(
    unfinished.filter(({ ended }) => ended?.outcome === 'restoreFailed').map(({ run }) => runKey(run)),
  );
  const resumed = results.map((result): ResumedHookRun => {
    const isUnreportedFailure = hasHookFailed(result.fault) && !alreadyReported.has(runKey(result.state.run));
    return { ...result, isUnreportedFailure };
  });
  const kept: HookResult[] = [];
  for (const result of resumed) {
    const subject = declared.get(runKey(result.state.run));
    recordKeptStopped(ctx, result.state);
    recordResumedRun(ctx, result, subject);
    if (!isInHistory(ctx, result.state)) {
      emitCountChanges(ctx, result.state);
      (options.ended ?? appendToLatestRun(ctx))(name, toHookRecord(result.state));
    }
    if (clearHookRun(ctx, result, options.mayRetry ? subject?.stack : undefined)) kept.push(result);
  }
  if (kept[0]?.fault) throw kept[0].fault;
  return resumed;
}

/** Returns null if no commit has been accepted or the commit cannot be read. */
async function readAcceptedFleet({ deps, reader }: OperationContext): Promise<FleetSnapshot | null> {
  const commit = deps.state.source.acceptedCommits.get(deps.source.spec.name);
  return commit === null ? null : reader.read(commit).catch(() => null);
}

/**
 * After these errors, a later attempt can continue the sequence. Any other error may be permanent and must not leave
 * the stack scaled down.
 */
const TRANSIENT_CODES: ReadonlySet<string> = new Set([
  'CANCELLED',
  ...ENGINE_UNAVAILABLE_CODES,
  'ENGINE_TIMEOUT',
  'COMPOSE_FAILED',
  'FILES_FAILED',
]);
const isTransient = (error: unknown): boolean =>
  error instanceof Fault ? TRANSIENT_CODES.has(error.code) : !(error instanceof InvalidStack);

export const isRunOf = (attempt: Attempt | null, run: HookRun): boolean =>
  attempt?.digest === run.digest && attempt.operation === run.operation;

/** Records a resumed phase on its attempt, as completed or as the last fault. Manual runs do not affect the attempt. */
function recordResumedRun(ctx: OperationContext, result: HookResult, subject: HookSubject | undefined): void {
  const { store, state } = ctx.deps;
  const { run, revision } = result.state;
  const attempt = store.attempt(run.stack);
  if (run.operation === 'uninstall' && !result.fault) trackUninstallPhases(state, run.stack).add(run.phase);
  if (isRunOf(attempt, run)) {
    if (result.fault && subject)
      attempts(store, run.stack).keepFailedCommand(result.fault, digestPhase(subject, run.phase));
    if (result.fault) attempts(store, run.stack).failResumedPhase(result.fault);
    else attempts(store, run.stack).completePhase(run.phase, subject && digestPhase(subject, run.phase));
  }
  publishEvent(ctx.deps, {
    stack: run.stack,
    level: result.outcome === 'restoreFailed' ? 'error' : result.fault ? 'warning' : 'info',
    reason: 'HookResumed',
    message: `${run.phase}: resumed, ${result.outcome}${result.fault ? `: ${result.fault.message}` : ''}`,
    revision,
  });
}
