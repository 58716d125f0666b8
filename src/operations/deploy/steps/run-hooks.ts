// The deploy steps that run pre and post hooks and finish interrupted hook runs.

import { isOneShot } from '../../../core/diff/one-shots.ts';
import { Fault } from '../../../core/fault.ts';
import { describeAction, omitAddressed } from '../../../core/hook/action.ts';
import { needsRunningService } from '../../../core/hook/kept-stopped.ts';
import type { HookPhase } from '../../../core/hook/phase.ts';
import type { HookState } from '../../../core/hook/run-state.ts';
import { readHoldFacts } from '../../../core/start-check/stake.ts';
import type { Attempt } from '../../../core/state/applied.ts';
import type { HookRecord } from '../../../core/status/event.ts';
import type { Step, StepContext } from '../../../engine/step.ts';
import { attempts } from '../../../state/attempts.ts';
import { findDuePhases, renderPhaseActions, renderRestoreActions } from '../../hooks/due-phases.ts';
import { endAbandonedPhases } from '../../hooks/end-open-phases.ts';
import { digestPhase } from '../../hooks/hooks-digest.ts';
import { getUnreportedFault } from '../../hooks/resume-interrupted.ts';
import { clearHookRun, summarizeRun, toHookRecord } from '../../hooks/run-history.ts';
import { type PhaseOptions, runPhase, type UpdateBackup } from '../../hooks/run-phase.ts';
import { restoreStoppedServices, stopFailedDependencies } from '../../hooks/stopped-services.ts';
import { isSuspended, type Supervision } from '../../hooks/supersede.ts';
import { describeUnfinishedWork } from '../../hooks/unfinished-work.ts';
import { finishInterruptedWork } from '../../lifecycle/resume-interrupted.ts';
import { writeWithheldFiles } from '../../mounted-files/write-files.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { awaitMigrations } from '../await-migrations.ts';
import { backUpProviders, listDueProviders } from '../database-backups.ts';
import { type DeployRun, type DeployTarget, getEvaluation, setEvaluation, toCheckResult } from '../deploy-run.ts';
import { findPossibleFix } from '../newer-commit.ts';
import type { UninstallPredecessors } from '../predecessors.ts';
import { createJobReporter } from '../report-waiting.ts';
import { settleAfterBackup } from '../starting-databases.ts';
import { guardUpdateBackup } from '../update-backup.ts';
import { applyChanges, beginChanges } from './converge.ts';

const POLL_MS = 500;

/** Adds a finished hook phase, successful or not, to the stack's run in the history. */
export type RecordHook = (stack: string, hook: HookRecord) => void;

/** Creates the step that runs hooks before converge or after settle. Each phase is recorded before the next starts. */
export function createHooksStep(
  run: DeployRun,
  when: 'before' | 'after',
  recordHook: RecordHook,
  uninstallPredecessors: UninstallPredecessors,
): Step<DeployTarget> {
  const { store } = run.deps;
  const loadDuePhases = async (ctx: Parameters<typeof getEvaluation>[1], name: string) => {
    // The due phases depend on the stored attempt, so there is no need to observe the engine again.
    const evaluated = await getEvaluation(run, { cache: ctx.cache, fresh: false }, name);
    return { evaluated, phases: findDuePhases(evaluated, store.attempt(name))[when] };
  };
  /** The summaries of the phases that ran, by stack name. */
  const summaries = new Map<string, string[]>();
  const report = (stack: string, state: HookState): void => {
    recordHook(stack, toHookRecord(state));
    summaries.getOrInsert(stack, []).push(summarizeRun(state));
  };
  return {
    name: when === 'before' ? 'pre-hooks' : 'post-hooks',
    title: when === 'before' ? 'run the hooks before the change' : 'run the hooks after the change',
    touches: 'runtime',
    applicable: () => true,
    async check(ctx, { payload }) {
      const { evaluated, phases } = await loadDuePhases(ctx, payload.stack);
      const lines = phases.flatMap((phase) =>
        renderPhaseActions(evaluated.stack, evaluated.snapshot, phase).actions.map(
          (action) => `${phase}: ${describeAction(action)}`,
        ),
      );
      return toCheckResult(lines);
    },
    async execute(ctx, { payload }) {
      const name = payload.stack;
      if (when === 'after') await run.scheduler.acquirePostHookWorker(name, ctx.signal);
      const { evaluated, phases } = await loadDuePhases(ctx, name);
      for (const phase of phases)
        await runDuePhase({ run, ctx, when, report, uninstallPredecessors }, evaluated, phase);
      // The hooks may have kept a manual change to a replica count, so observe again before converging.
      if (when === 'before' && summaries.has(name)) await getEvaluation(run, { cache: ctx.cache, fresh: true }, name);
    },
    async verify(ctx, { payload }) {
      const { phases } = await loadDuePhases(ctx, payload.stack);
      return { satisfied: phases.length === 0, note: (summaries.get(payload.stack) ?? []).join('\n') };
    },
  };
}

interface HooksExecution {
  readonly run: DeployRun;
  readonly ctx: StepContext;
  readonly when: 'before' | 'after';
  /** Receives each phase that has run, successful or not. */
  readonly report: (stack: string, state: HookState) => void;
  readonly uninstallPredecessors: UninstallPredecessors;
}

/** Prepares, runs and records one phase. Throws the fault of a hook that has failed. */
async function runDuePhase(execution: HooksExecution, evaluated: EvaluatedStack, phase: HookPhase): Promise<void> {
  const { run, ctx, when, report } = execution;
  const { store } = run.deps;
  const { name } = evaluated;
  ctx.signal.throwIfAborted();
  const attempt = store.attempt(name);
  if (!attempt) throw new Error(`no deploy attempt is stored for stack ${name}`);
  if (when === 'before') attempts(store, name).owePostPhases();
  const isBeforeDeploy = when === 'before' && attempt.operation !== 'restore';
  const deploy = isBeforeDeploy ? await preparePrePhase(execution, evaluated, phase) : undefined;
  const early = (phase === 'pre_update' && attempt.migration?.earlyServices) || [];
  if (early.length > 0) await startEarlyServices(execution, name, early);
  const holds: Fault[] = [];
  const update = deploy && phase === 'pre_update' ? describeUpdateBackup(execution, evaluated, holds) : undefined;
  const result = await runPhase(
    run.ctx,
    { ...evaluated, runningRevision: when === 'before' ? 'deployed' : 'this' },
    { operation: attempt.operation, phase, attempt: attempt.count },
    {
      signal: ctx.signal,
      deploy,
      update,
      ...narrowPhase(evaluated, phase, attempt),
      supervision: describeSupervision(run, evaluated, ctx.note),
      // Suspension does not stop a restore, because the operator requested it explicitly.
      isSuspended: () => attempt.operation !== 'restore' && isSuspended(run.ctx, evaluated.stack),
      note: ctx.note,
    },
  );
  if (result) report(name, result.state);
  // The phase is completed before its hook run is cleared, or a crash in between would run it again.
  if (result?.fault) attempts(store, name).keepFailedCommand(result.fault, digestPhase(evaluated, phase));
  else attempts(store, name).completePhase(phase, digestPhase(evaluated, phase), attempt);
  if (result) clearHookRun(run.ctx, result);
  const isHeld = result?.fault?.code === 'HOOK_FAILED' && result.state.records.at(-1)?.kind === 'backup';
  if (result?.fault) throw (isHeld && holds.at(-1)) || result.fault;
  await update?.writeFiles(ctx.signal);
  const started = result?.state.services?.started ?? early;
  if (started.length > 0)
    await stopFailedDependencies(
      run.ctx,
      await getEvaluation(run, { cache: ctx.cache, fresh: true }, name),
      started.filter((service) => !isOneShot(evaluated.applied, service)),
      ctx.signal,
    );
}

/** A failed action keeps only the message of its error, so `holds` receives the errors that hold the update. */
function describeUpdateBackup({ run, ctx }: HooksExecution, evaluated: EvaluatedStack, holds: Fault[]): UpdateBackup {
  const { note } = ctx;
  return {
    async aroundBackup(take, signal, untilMs) {
      await guardUpdateBackup(run.ctx, evaluated, take, { signal, note }).catch((error: unknown) => {
        if (error instanceof Fault && readHoldFacts(error)) holds.push(error);
        throw error;
      });
      const providers = await listDueProviders(run, evaluated, signal);
      await backUpProviders(run, evaluated.name, providers, { signal, untilMs, note });
      await settleAfterBackup(run, ctx, evaluated, signal);
    },
    writeFiles: (signal) => writeWithheldFiles(run.ctx, evaluated, async () => evaluated, signal),
  };
}

/** A partial restore runs only some of a phase's actions. */
function narrowPhase(
  evaluated: EvaluatedStack,
  phase: HookPhase,
  { migration, omittedActions }: Attempt,
): Pick<PhaseOptions, 'remainder'> {
  if (!migration && !omittedActions) return {};
  const actions = omitAddressed(renderRestoreActions(evaluated, phase), phase, omittedActions);
  return { remainder: { actions, outputs: {} } };
}

/** Starts the services that a restore has stopped and that its `pre_update` needs, and waits while they are starting. */
async function startEarlyServices(
  { run, ctx, uninstallPredecessors }: HooksExecution,
  stack: string,
  services: readonly string[],
): Promise<void> {
  const { clock, settings } = run.deps;
  const evaluate = () => getEvaluation(run, { cache: ctx.cache, fresh: true }, stack);
  let current = await evaluate();
  const timeoutMs = Math.min(current.stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1);
  const deadlineMs = clock.nowMs() + timeoutMs;
  const limited = { ...ctx, signal: AbortSignal.any([ctx.signal, AbortSignal.timeout(timeoutMs)]) };
  for (let isDone = false; !isDone; current = await evaluate()) {
    const changes = current.diff.changes.filter(({ service }) => services.includes(service));
    if (changes.length === 0) break;
    await beginChanges(run, ctx, current, changes, uninstallPredecessors);
    isDone = await applyChanges(run, limited, { ...current, diff: { ...current.diff, changes } });
  }
  const servers = current.resolved.desired.services.filter(
    ({ name }) => services.includes(name) && !isOneShot(current.applied, name),
  );
  const runtime = run.ctx.runtimeFor(current.stack);
  while (
    servers.some(({ name }) => runtime.assessService(current, name) === 'starting') &&
    clock.nowMs() < deadlineMs
  ) {
    await clock.sleep(POLL_MS, ctx.signal);
    current = await evaluate();
  }
  // Without a healthcheck nothing tells when a server is ready, so it gets the time that a deploy gives it.
  if (servers.some(({ hasHealthcheck }) => !hasHealthcheck)) await clock.sleep(settings.settleMs, ctx.signal);
}

async function preparePrePhase(
  { run, ctx, uninstallPredecessors }: HooksExecution,
  evaluated: EvaluatedStack,
  phase: HookPhase,
): Promise<PhaseOptions['deploy']> {
  const { name, stack, snapshot, resolved } = evaluated;
  const { actions } = renderPhaseActions(stack, snapshot, phase);
  // A superseded deploy may have left a service stopped, without which this phase would fail.
  await restoreStoppedServices(run.ctx, evaluated, (service) => needsRunningService(actions, service));
  const runtime = run.ctx.runtimeFor(stack);
  const working = resolved.desired.services
    .map((service) => service.name)
    .filter((service) => runtime.assessService(evaluated, service) === 'working');
  return {
    services: { replaced: runtime.listReplacedServices(evaluated), working, started: [] },
    evaluate: () => getEvaluation(run, { cache: ctx.cache, fresh: true }, name),
    awaitMigrations: () => awaitMigrations(run, ctx, name),
    beginChange(current, service) {
      const changes = current.diff.changes.filter((change) => change.service === service);
      return beginChanges(run, ctx, current, changes, uninstallPredecessors);
    },
  };
}

/** Creates the step that finishes a stack's interrupted hook runs before anything else changes the stack. */
export function createFinishHooksStep(run: DeployRun, recordHook: RecordHook): Step<DeployTarget> {
  return {
    name: 'finish-hooks',
    title: 'finish the hooks of an interrupted run',
    touches: 'runtime',
    applicable: (_ctx, { payload: { stack } }) =>
      describeUnfinishedWork(run.ctx, stack).length > 0 || run.controller?.interruptedHooks?.has(stack) === true,
    check(_ctx, { payload }) {
      const lines = [...describeUnfinishedWork(run.ctx, payload.stack)];
      if (run.controller?.interruptedHooks?.has(payload.stack)) lines.push('a hook phase that was resumed has failed');
      return toCheckResult(lines);
    },
    async execute(ctx, { payload }) {
      const resumed = await finishInterruptedWork(run.ctx, payload.stack, {
        signal: ctx.signal,
        note: ctx.note,
        ended: recordHook,
        newest: () =>
          (run.controller?.superseded.get(payload.stack)?.aborted && run.controller.getNewest()) ||
          (run.stacks.get(payload.stack)?.snapshot ?? null),
      });
      await endAbandonedPhases(run.ctx, payload.stack, {
        signal: ctx.signal,
        note: ctx.note,
        ended: (hook) => recordHook(payload.stack, hook),
      });
      // Replica counts have been restored, so evaluate the stack again.
      setEvaluation(run, ctx, await getEvaluation(run, { cache: ctx.cache, fresh: true }, payload.stack));
      // A resumed phase that has failed fails this attempt too, since its jobs may not be safe to repeat.
      const attempt = run.deps.store.attempt(payload.stack);
      const crashFault =
        attempt && resumed.map((result) => getUnreportedFault(result, attempt.digest, attempt.operation)).find(Boolean);
      const fault = crashFault ?? run.controller?.interruptedHooks?.get(payload.stack);
      if (fault) throw fault;
    },
  };
}

function describeSupervision(
  run: DeployRun,
  evaluated: EvaluatedStack,
  note: (line: string) => void,
): Omit<Supervision, 'stack' | 'phase'> | undefined {
  const superseded = run.controller?.superseded.get(evaluated.name);
  if (!superseded) return undefined;
  const reportJob = createJobReporter(run.deps, evaluated.name, note);
  return {
    isSuperseded: () => superseded.aborted,
    findFix: () => findPossibleFix(run, evaluated),
    onBlocked: ({ name }) =>
      reportJob(`the hook action ${JSON.stringify(name)}`, 'push a change to its command, or stop its container'),
  };
}
