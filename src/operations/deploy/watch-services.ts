// Heals the services that the controller's deploy leaves alone, during that deploy's long steps. The controller's own
// healing cannot, because it runs one operation per stack at a time.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { findAppliedRole } from '../../core/diff/one-shots.ts';
import { listRecreatedNetworks } from '../../core/diff/rollouts.ts';
import { asFault } from '../../core/fault.ts';
import { isHookWorking, listScaledServices } from '../../core/hook/running-hooks.ts';
import type { MountedContent } from '../../core/state/desired.ts';
import { nextHealMs } from '../../core/status/heal-backoff.ts';
import { listStopTimes } from '../../core/status/stop-grace.ts';
import type { Step, StepContext } from '../../engine/step.ts';
import { listCurrentLeases } from '../../state/lease-scope.ts';
import { listBackupStops, listQuiescedStacks } from '../../state/stops.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { withStackAccess } from '../guards/with-stack-run.ts';
import { isRunOf } from '../hooks/resume-interrupted.ts';
import { isSuspended } from '../hooks/supersede.ts';
import { findGrace } from '../reconcile/intended-stops.ts';
import { hasServerDown, isSameSwarmSpec, planPartialHeal } from '../reconcile/partial-heal.ts';
import { readHealTimes } from '../reconcile/update-status.ts';
import { repeatDuring } from '../repeat-during.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from './deploy-run.ts';
import { repairDrift } from './repair-drift.ts';

/** How often the services are checked during a step. Most steps end sooner, and so cost no further engine call. */
const INTERVAL_MS = 2_000;

/** These steps can take hours and replace no container, so even the services that the commit changes are healed. */
const SAFEGUARD_STEPS: ReadonlySet<string> = new Set(['rehearse', 'back-up']);

type Healer = Pick<DeployRun, 'ctx' | 'deps'>;
type Progress = Pick<StepContext, 'signal' | 'note'>;

/** `isUpgrade` is set if the deploy may replace the files of its databases. */
export function watchServices(run: DeployRun, step: Step<DeployTarget>, isUpgrade: boolean): Step<DeployTarget> {
  if (isUpgrade && SAFEGUARD_STEPS.has(step.name))
    return {
      ...step,
      execute: (ctx, target) =>
        healDeployedDuring(run.ctx, run.stacks.get(target.id)!, step.name, ctx, async () => step.execute(ctx, target)),
    };
  if (!run.controller) return step;
  return {
    ...step,
    execute: (ctx, target) => watchDuring(run, ctx, target.id, step.name, async () => step.execute(ctx, target)),
  };
}

export function watchDuring<T>(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  step: string,
  work: () => Promise<T>,
): Promise<T> {
  if (!run.controller || !run.stacks.get(stack)?.applied) return work();
  return healDuring(run, stack, ctx, (ended) => checkServices(run, ctx, stack, step, ended), work);
}

/**
 * Heals only the deployed version during `work`, a rehearsal or backup before a database upgrade. The controller leaves
 * the stack to that request, and the new server must not start on the old files.
 */
export function healDeployedDuring(
  ctx: OperationContext,
  planned: EvaluatedStack,
  step: string,
  progress: Progress,
  work: () => Promise<void>,
): Promise<void> {
  const healer = { ctx, deps: ctx.deps };
  const check = async (ended: AbortSignal): Promise<void> => {
    const restore = findUnfinishedRestore(ctx.deps, planned.name);
    // An upgrade that is resumed after the switch has the new files, on which the old server must not start.
    if (restore?.phase !== 'begun' || isHalfDeployed(ctx.deps, planned.name)) return;
    const index = await ctx.runtimeFor(planned.stack).observeHealth(planned);
    if (!hasServerDown(ctx.deps, { ...planned, index })) return;
    const heal = await planDeployedHeal(healer, planned, step);
    if (heal && !ended.aborted) await healBeside(healer, heal, progress, ended);
  };
  return healDuring(healer, planned.name, progress, check, work);
}

/** Heals during `work`, which resumes the hooks of an interrupted deploy, as that deploy would have done. */
export function healDuringResume(
  parent: OperationContext,
  name: string,
  progress: Progress,
  work: () => Promise<void>,
): Promise<void> {
  const ctx = parent.forStack(name);
  const healer = { ctx, deps: ctx.deps };
  const check = async (ended: AbortSignal): Promise<void> => {
    const attempt = ctx.deps.store.attempt(name);
    const hook = ctx.deps.state.hookJournal.all().find(({ run, current }) => run.stack === name && current);
    if (!hook || !isRunOf(attempt, hook.run) || findUnfinishedRestore(ctx.deps, name)) return;
    const snapshot = await ctx.reader.read(hook.revision);
    const current = await ctx.evaluator.evaluateStack(name, snapshot, await ctx.observer.observe([name]));
    const heal = current.kind === 'evaluated' && !ended.aborted && planHeal(healer, current, []);
    if (heal) await healBeside(healer, heal, progress, ended);
  };
  return healDuring(healer, name, progress, check, work);
}

/** Repeats `check` until `work` has ended. A failed check is only reported, as the work does not depend on it. */
function healDuring<T>(
  { deps: { clock, redact, state } }: Healer,
  stack: string,
  progress: Progress,
  check: (ended: AbortSignal) => Promise<void>,
  work: () => Promise<T>,
): Promise<T> {
  const heal = async (ended: AbortSignal): Promise<void> => {
    state.healingStacks.add(stack);
    try {
      await check(ended);
    } catch (error) {
      if (!ended.aborted)
        progress.note(`cannot check or heal the other services: ${redact(asFault(error, 'ENGINE_REFUSED').message)}`);
    } finally {
      state.healingStacks.delete(stack);
    }
  };
  return repeatDuring(clock, INTERVAL_MS, heal, work);
}

async function checkServices(
  run: DeployRun,
  ctx: StepContext,
  name: string,
  step: string,
  ended: AbortSignal,
): Promise<void> {
  const latest = await getEvaluation(run, { cache: ctx.cache, fresh: false }, name);
  const { evaluator, observer } = run.ctx.forStack(latest.stack);
  const sampled = await evaluator.reevaluate(latest, await run.ctx.runtimeFor(latest.stack).observeHealth(latest));
  if (ended.aborted) return;
  const converging = step === 'converge' ? latest.diff.changes.map(({ service }) => service) : [];
  if (SAFEGUARD_STEPS.has(step) && hasServerDown(run.deps, sampled) && !isHalfDeployed(run.deps, name)) {
    const heal = await planDeployedHeal(run, latest, step);
    if (heal && !ended.aborted) {
      await withLease(run, heal, ctx.signal, () => healBeside(run, heal, ctx, ended));
      return;
    }
  }
  if (planHeal(run, sampled, converging) === null) return;
  // Observe the whole stack before healing. The quick health check above still has the networks and images from the
  // start of the step.
  const current = await evaluator.reevaluate(latest, await observer.observeStacks([latest.resolved.desired]));
  const heal = ended.aborted ? null : planHeal(run, current, converging);
  if (heal) await withLease(run, heal, ctx.signal, () => healBeside(run, heal, ctx, ended));
}

/** Plans the heal of the version that still runs. Swarm restarts its tasks by itself. */
async function planDeployedHeal(run: Healer, latest: EvaluatedStack, step: string): Promise<EvaluatedStack | null> {
  const { name, stack, applied } = latest;
  if (!applied || applied.desired.swarm) return null;
  const { observer, revisions } = run.ctx.forStack(stack);
  const deployed = await revisions.evaluateApplied(name, await observer.observeStacks([applied.desired]));
  // By the backup step, the new files are already written. An old service must not start with changed ones.
  const written = latest.resolved.desired.services.flatMap(({ mounts }) => mounts);
  const isChanged = ({ source, digest }: MountedContent): boolean =>
    !written.some((mount) => mount.source === source && mount.digest === digest);
  const mounting = step === 'back-up' ? applied.desired.services.filter(({ mounts }) => mounts.some(isChanged)) : [];
  const excluded = mounting.map((service) => service.name);
  return deployed && stack.drift === 'heal' ? planHeal(run, { ...deployed, attempt: null }, excluded) : null;
}

/** A deploy frees its lease while it rehearses, so a heal during that step must take it. */
function withLease(
  run: DeployRun,
  heal: EvaluatedStack,
  signal: AbortSignal,
  work: () => Promise<void>,
): Promise<void> {
  const { name: stack, diff } = heal;
  if (listCurrentLeases().some(({ stacks }) => stacks?.includes(stack))) return work();
  const entry = { operation: 'repair', stack, services: diff.changes.map(({ service }) => service) } as const;
  return withStackAccess(run.deps, [entry], { signal, outermost: true }, work);
}

/** Returns null if nothing may be healed now. */
function planHeal(run: Healer, evaluated: EvaluatedStack, converging: readonly string[]): EvaluatedStack | null {
  const { name, stack, applied, images, index, diff } = evaluated;
  const { desired } = evaluated.resolved;
  if (!applied || diff.changes.length === 0 || stack.drift !== 'heal') return null;
  const ctx = run.ctx.forStack(stack);
  const nowMs = ctx.deps.clock.nowMs();
  if (isSuspended(ctx, stack) || ctx.deps.store.holds(name).some(({ kind }) => kind === 'stopped')) return null;
  // A running backup says which services it has stopped, and the plan leaves those alone.
  if (listQuiescedStacks(ctx.deps).includes(name) && listBackupStops(ctx.deps, name).size === 0) return null;
  if (nextHealMs(readHealTimes(ctx.deps, name), nowMs) > nowMs) return null;
  const changed = desired.services.filter(
    (service) =>
      findAppliedRole({ applied, desired }, service) !== 'running' ||
      !isSameSwarmSpec(applied.desired, desired, service.name) ||
      images.updates[service.name],
  );
  const hooks = ctx.deps.state.hookJournal.all().filter((state) => state.run.stack === name);
  // Do not heal between the actions of a pre hook, which may itself be starting the dependencies of a job.
  if (hooks.some(({ services, current }) => services && !current)) return null;
  // A backup tool or a hook's job may have stopped a service in order to work on its data.
  const stopped =
    stack.healStoppedAfterMs || hooks.some(isHookWorking)
      ? listProjectContainers(index, desired.project).filter(
          (container) => Object.keys(listStopTimes([container], {}, nowMs)).length > 0,
        )
      : [];
  const excluded = new Set([
    ...converging,
    ...changed.map((service) => service.name),
    ...stopped.map(({ service }) => service),
    ...hooks.flatMap(listScaledServices),
  ]);
  // Compose would replace a changed network along with the container.
  const heal = planPartialHeal(ctx, evaluated, excluded, () => listRecreatedNetworks({ desired, index }).size === 0);
  return heal.diff.changes.length > 0 ? { ...heal, diff: { ...heal.diff, situation: 'drift' } } : null;
}

async function healBeside({ ctx }: Healer, planned: EvaluatedStack, step: Progress, ended: AbortSignal): Promise<void> {
  const { applied, index, stack } = planned;
  const stackCtx = ctx.forStack(stack);
  const grace = applied && (await findGrace(stackCtx.deps, applied, index, stack.healStoppedAfterMs));
  const heal = grace ? planPartialHeal(stackCtx, planned, grace.services) : planned;
  if (heal.diff.changes.length === 0 || ended.aborted) return;
  const { fault } = await repairDrift(ctx, heal, {
    signal: step.signal,
    superseded: ended,
    note: (line) => step.note(line),
  });
  if (fault) throw fault;
}
