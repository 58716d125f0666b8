// Heals the services that the controller's deploy leaves alone, during that deploy's long steps. The controller's own
// healing cannot, because it runs one operation per stack at a time.

import { asFault } from '../../core/fault.ts';
import type { Step, StepContext } from '../../engine/step.ts';
import { findUnfinishedRestore } from '../../state/unfinished-restores.ts';
import type { OperationContext } from '../context.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { isRunOf } from '../hooks/resume-interrupted.ts';
import { HEALS, type HealRow } from '../reconcile/heal-table.ts';
import { repeatDuring } from '../repeat-during.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import { type DeployRun, type DeployTarget, getEvaluation } from './deploy-run.ts';
import { type HealCaller, passesGuards, planHeals, runHeal } from './run-heal.ts';

/** How often the services are checked during a step. Most steps end sooner, and so cost no further engine call. */
const INTERVAL_MS = 2_000;

/** These steps can take hours and replace no container, so even the services that the commit changes are healed. */
const SAFEGUARD_HEALS: Readonly<Record<string, HealRow>> = {
  rehearse: HEALS.duringRehearsal,
  'back-up': HEALS.duringUpdateBackup,
};

type Progress = Pick<StepContext, 'signal' | 'note'>;

/** `isUpgrade` is set if the deploy may replace the files of its databases. */
export function watchServices(run: DeployRun, step: Step<DeployTarget>, isUpgrade: boolean): Step<DeployTarget> {
  const execute: Step<DeployTarget>['execute'] = (ctx, target) => {
    const work = async (): Promise<void> => step.execute(ctx, target);
    if (!isUpgrade || !SAFEGUARD_HEALS[step.name]) return watchDuring(run, ctx, target.id, step.name, work);
    return healDeployedDuring(run.ctx, run.stacks.get(target.id)!, step.name, ctx, work);
  };
  return { ...step, execute };
}

export function watchDuring<T>(
  run: DeployRun,
  ctx: StepContext,
  stack: string,
  step: string,
  work: () => Promise<T>,
): Promise<T> {
  const { controller } = run;
  if (!controller || !run.stacks.get(stack)?.applied) return work();
  const check = (caller: HealCaller): Promise<void> => checkServices(run, ctx, stack, step, caller);
  return healDuring(run.ctx, stack, ctx, controller.getNewest, check, work);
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
  const check = async (caller: HealCaller): Promise<void> => {
    const restore = findUnfinishedRestore(ctx.deps, planned.name);
    // An upgrade that is resumed after the switch has the new files, on which the old server must not start.
    if (restore?.phase !== 'begun' || isHalfDeployed(ctx.deps, planned.name)) return;
    const index = await ctx.runtimeFor(planned.stack).observeHealth(planned);
    const row = SAFEGUARD_HEALS[step] ?? HEALS.duringRehearsal;
    await runHeal(ctx.forStack(planned.stack), row, { name: planned.name, index, wanted: planned }, caller);
  };
  return healDuring(ctx, planned.name, progress, () => planned.snapshot, check, work);
}

/** Heals during `work`, which resumes the hooks of an interrupted deploy, as that deploy would have done. */
export function healDuringResume(
  parent: OperationContext,
  name: string,
  progress: Progress,
  getNewest: () => FleetSnapshot | null,
  work: () => Promise<void>,
): Promise<void> {
  const ctx = parent.forStack(name);
  const check = async (caller: HealCaller): Promise<void> => {
    const attempt = ctx.deps.store.attempt(name);
    const hook = ctx.deps.state.hookJournal.all().find(({ run, current }) => run.stack === name && current);
    if (!hook || !isRunOf(attempt, hook.run) || findUnfinishedRestore(ctx.deps, name)) return;
    const snapshot = await ctx.reader.read(hook.revision);
    const current = await ctx.evaluator.evaluateStack(name, snapshot, await ctx.observer.observe([name]));
    if (current.kind === 'evaluated')
      await runHeal(ctx, HEALS.duringStep, { name, index: current.index, wanted: current }, caller);
  };
  return healDuring(ctx, name, progress, getNewest, check, work);
}

/** Repeats `check` until `work` has ended. A failed check is only reported, as the work does not depend on it. */
function healDuring<T>(
  { deps: { clock, redact, state } }: OperationContext,
  stack: string,
  progress: Progress,
  getNewest: () => FleetSnapshot | null,
  check: (caller: HealCaller) => Promise<void>,
  work: () => Promise<T>,
): Promise<T> {
  const findSettings: HealCaller['findSettings'] = () => getNewest()?.fleet.stacks.get(stack);
  const heal = async (ended: AbortSignal): Promise<void> => {
    state.healingStacks.add(stack);
    try {
      await check({ signal: progress.signal, superseded: ended, findSettings, note: (line) => progress.note(line) });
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
  { cache }: StepContext,
  name: string,
  step: string,
  caller: HealCaller,
): Promise<void> {
  const latest = await getEvaluation(run, { cache, fresh: false }, name);
  const ctx = run.ctx.forStack(latest.stack);
  const sampled = await ctx.evaluator.reevaluate(latest, await ctx.runtimeFor(latest.stack).observeHealth(latest));
  if (caller.superseded.aborted) return;
  const { index } = sampled;
  const row = SAFEGUARD_HEALS[step];
  if (row && (await runHeal(ctx, row, { name, index, wanted: latest }, caller))) return;
  const ownChanges = step === 'converge' ? latest.diff.changes : [];
  const due = await planHeals(ctx, HEALS.duringStep, { name, index, wanted: sampled, ownChanges }, caller);
  if (!passesGuards(ctx, due, caller)) return;
  // Observe the whole stack before healing. The quick health check above still has the networks and images from the
  // start of the step.
  const current = await ctx.evaluator.reevaluate(latest, await ctx.observer.observeStacks([latest.resolved.desired]));
  await runHeal(ctx, HEALS.duringStep, { name, index: current.index, wanted: current, ownChanges }, caller);
}
