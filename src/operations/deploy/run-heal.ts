// Runs every partial heal: plans it from its row of `HEALS`, checks the guards, and applies the changes. Unlike a
// deploy, it runs no hooks and leaves the project files, the applied record and the stored attempt as they are.
import { asFault, Fault } from '../../core/fault.ts';
import type { HookState } from '../../core/hook/run-state.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { createHoldFault } from '../../core/start-check/stake.ts';
import type { StackEvent } from '../../core/status/event.ts';
import { nextHealMs } from '../../core/status/heal-backoff.ts';
import { listCurrentLeases } from '../../state/lease-scope.ts';
import { isLockedExclusively } from '../../state/leases.ts';
import { listBackupStops, listQuiescedStacks } from '../../state/stops.ts';
import type { OperationContext } from '../context.ts';
import { isHalfDeployed } from '../guards/unsettled-states.ts';
import { withStackAccess, withStackRun } from '../guards/with-stack-run.ts';
import { findCurrentHold } from '../reconcile/current-hold.ts';
import type { HealFacts, HealRow, HealTarget } from '../reconcile/heal-table.ts';
import { findGrace, type Grace } from '../reconcile/intended-stops.ts';
import { hasServerDown, planPartialHeal } from '../reconcile/partial-heal.ts';
import { CONTROLLER_POLICY } from '../reconcile/policy.ts';
import { isRestoredHold } from '../reconcile/request-holds.ts';
import { collectStackFacts, isLeftByDeploy, type StackFacts } from '../reconcile/stack-facts.ts';
import { readHealTimes, updateDriftStatus } from '../reconcile/update-status.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { lookAgain } from '../start-check/look-again.ts';
import { storeWatchUpdate } from '../storage/vanished-data.ts';
import { concludeDeploy } from './conclude-deploy.ts';

interface RepairOptions {
  readonly signal: AbortSignal;
  /** Ends a wait for a dependency, but no repair that has begun. */
  readonly superseded: AbortSignal;
  /** Makes the heal a run of its own. Without it, the heal is part of the caller's run, and uses its lease. */
  readonly trigger?: string;
  readonly note?: (line: string) => void;
}

interface HealResult {
  /** The event that the change of the condition Drifted has caused. */
  readonly event: StackEvent | null;
  readonly fault: Fault | null;
}

/** No heal begins once `superseded` is aborted. */
export interface HealCaller extends RepairOptions {
  /** Returns the stack as the accepted commit declares it. The revision that is healed may have outdated settings. */
  findSettings(): LoadedStack | undefined;
  /** Set for a reconcile, which can come back later. Any other caller is a step, to which a failed heal throws. */
  readonly reconcile?: {
    trackStops(stack: LoadedStack): Promise<Grace | null>;
    /** Queues the stack after that many milliseconds, or when its lease may be free. */
    wakeAfter(delay: number | 'lease'): void;
    /** Runs `repair` as the stack's deploy, and reports its result. */
    track(heal: EvaluatedStack, repair: (superseded: AbortSignal) => Promise<HealResult>): Promise<void>;
  };
}

/** Returns whether there was a heal that the guards allowed. `ctx` is that of the stack's node. */
export async function runHeal(
  ctx: OperationContext,
  row: HealRow,
  target: HealTarget,
  caller: HealCaller,
): Promise<boolean> {
  const heals = await planHeals(ctx, row, target, caller);
  if (!passesGuards(ctx, heals, caller)) return false;
  for (const heal of heals) {
    const repair = (superseded: AbortSignal): Promise<HealResult> => repairDrift(ctx, heal, { ...caller, superseded });
    await (caller.reconcile ? caller.reconcile.track(heal, repair) : repairInStep(ctx, heal, caller));
  }
  return true;
}

/** Each result is an evaluation whose diff has only the changes to apply. */
export async function planHeals(
  ctx: OperationContext,
  { revision, isDue = () => true, applies = () => true, select }: HealRow,
  target: HealTarget,
  caller: HealCaller,
): Promise<readonly EvaluatedStack[]> {
  const { wanted, ownChanges = [] } = target;
  const before = readFacts(ctx, target);
  if (!isDue(before)) return [];
  const deployed = revision === 'wanted' ? null : await evaluateDeployed(ctx, before, caller);
  const evaluated = revision === 'applied' ? deployed : (wanted ?? deployed);
  if (!evaluated || !applies(evaluated, before)) return [];
  const grace = await caller.reconcile?.trackStops(evaluated.stack);
  if (grace) caller.reconcile?.wakeAfter(grace.untilMs - ctx.deps.clock.nowMs());
  const facts = { ...readFacts(ctx, target), deployed };
  const excluded = [...ownChanges.map(({ service }) => service), ...(grace?.services ?? [])];
  const heals: EvaluatedStack[] = [];
  for (const scope of isDue(facts) ? select(evaluated, facts) : []) {
    const heal = planPartialHeal(ctx, scope.revision, [...excluded, ...scope.excluded], scope.mayCreate);
    excluded.push(...heal.diff.changes.map(({ service }) => service));
    if (heal.diff.changes.length > 0) heals.push(heal);
  }
  return heals;
}

/** A step has made only a quick health check, which is not enough for an evaluation. */
async function evaluateDeployed(
  ctx: OperationContext,
  { name, applied, index }: HealFacts,
  { reconcile }: HealCaller,
): Promise<EvaluatedStack | null> {
  const observed = reconcile || !applied ? index : await ctx.observer.observeStacks([applied.desired]);
  return ctx.revisions.evaluateApplied(name, observed);
}

const listHooks = ({ deps }: OperationContext, name: string): readonly HookState[] =>
  deps.state.hookJournal.all().filter(({ run }) => run.stack === name);

function readFacts(ctx: OperationContext, target: HealTarget): HealFacts {
  const { deps } = ctx;
  const { name } = target;
  const applied = deps.store.applied(name);
  return {
    ...target,
    applied,
    attempt: deps.store.attempt(name),
    hooks: listHooks(ctx, name),
    isHalfDeployed: isHalfDeployed(deps, name),
    hasServerDown: hasServerDown(deps, { ...target, applied }),
  };
}

/** Whether there are heals, and they may begin now. A reconcile that only has to wait is queued for later. */
export function passesGuards(ctx: OperationContext, [heal]: readonly EvaluatedStack[], caller: HealCaller): boolean {
  const { deps } = ctx;
  const { superseded, reconcile } = caller;
  if (!heal || superseded.aborted) return false;
  const { name } = heal;
  const stack = caller.findSettings() ?? heal.stack;
  // A step ignores an unfinished restore and the lease, because they may be those of its own operation.
  const hold = findCurrentHold(deps, stack, reconcile ? undefined : []);
  if (stack.drift !== 'heal' || (hold && !isRestoredHold(hold))) return false;
  const nowMs = deps.clock.nowMs();
  const backoffMs = nextHealMs(readHealTimes(deps, name), nowMs) - nowMs;
  if (reconcile) {
    const delay = isLockedExclusively(deps, name) ? 'lease' : Math.max(0, backoffMs);
    if (delay !== 0) reconcile.wakeAfter(delay);
    return delay === 0;
  }
  // A running backup says which services it has stopped, and the plan leaves those alone.
  if (listQuiescedStacks(deps).includes(name) && listBackupStops(deps, name).size === 0) return false;
  // Do not heal between the actions of a pre hook, which may itself be starting the dependencies of a job.
  return backoffMs <= 0 && !listHooks(ctx, name).some(({ services, current }) => services && !current);
}

/** A step looks for a grace period only when it has something to repair, because that may take engine calls. */
function repairInStep(ctx: OperationContext, planned: EvaluatedStack, caller: HealCaller): Promise<void> {
  const { name, applied, index, diff } = planned;
  const stack = caller.findSettings() ?? planned.stack;
  const repair = async (): Promise<void> => {
    const grace = applied && (await findGrace(ctx.deps, applied, index, stack.healStoppedAfterMs));
    const heal = grace ? planPartialHeal(ctx, planned, grace.services) : planned;
    if (heal.diff.changes.length === 0 || caller.superseded.aborted) return;
    const { fault } = await repairDrift(ctx, heal, caller);
    if (fault) throw fault;
  };
  // A deploy frees its lease while it rehearses, so a heal during that step must take it.
  if (listCurrentLeases().some(({ stacks }) => stacks?.includes(name))) return repair();
  const entry = { operation: 'repair', stack: name, services: diff.changes.map(({ service }) => service) } as const;
  return withStackAccess(ctx.deps, [entry], { signal: caller.signal, outermost: true }, repair);
}

/**
 * Applies the changes of `heal`, and concludes it like any heal. Other work on the stack goes on beside a partial heal,
 * so its outcome changes only the condition Drifted.
 */
export async function repairDrift(
  ctx: OperationContext,
  heal: EvaluatedStack,
  options: RepairOptions,
): Promise<HealResult> {
  const facts: StackFacts = {
    ...collectStackFacts(ctx.deps, heal, null),
    isPartialHeal: true,
    isDrift: true,
    isRevert: false,
    isOwnDrift: isLeftByDeploy(ctx.deps, heal),
    healTimes: readHealTimes(ctx.deps, heal.name),
  };
  const fault = await applyChanges(ctx, heal, options).then(
    () => null,
    (error: unknown) => asFault(error, 'ENGINE_REFUSED'),
  );
  const concluded = await concludeDeploy(ctx, heal, facts, fault, CONTROLLER_POLICY);
  return { event: concluded && updateDriftStatus(ctx.deps, heal, concluded.outcome), fault };
}

/**
 * Applies those changes that pass the start check. Throws the hold of the others, or PLAN_STALE if the stack was
 * deployed since it was evaluated.
 */
async function applyChanges(
  ctx: OperationContext,
  heal: EvaluatedStack,
  { signal, superseded, trigger, note = () => {} }: RepairOptions,
): Promise<void> {
  const { store, redact, settings } = ctx.deps;
  const { name, stack, applied, attempt, resolved, diff } = heal;
  const repair = async (cancel: AbortSignal, onStart?: (changes: readonly string[]) => void): Promise<void> => {
    const { stakes } = await lookAgain(ctx.forStack(stack).deps, heal);
    const hold = createHoldFault(name, stakes);
    const allowed = hold ? planPartialHeal(ctx, { ...heal, stakes }, []) : heal;
    if (allowed.diff.changes.length > 0) {
      onStart?.(allowed.diff.changes.map((change) => redact(formatChange(change))));
      const timeout = AbortSignal.timeout(Math.min(stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1));
      // A repair starts no one-shot, so it leaves a running one to the newer commit's deploy.
      const newer = { signal: superseded, endsOneShot: async () => true };
      await ctx.runtimeFor(stack).apply(allowed, { signal: AbortSignal.any([cancel, timeout]), newer, note });
    }
    if (hold) throw hold;
  };
  if (trigger === undefined) return repair(signal);
  const { desired } = resolved;
  const services = diff.changes.map(({ service }) => service);
  const entry = { operation: 'repair', stack: name, desired, services } as const;
  return withStackRun(ctx.deps, entry, { signal, outermost: true }, async (leaseSignal, run) => {
    if (store.applied(name)?.atMs !== applied?.atMs || JSON.stringify(store.attempt(name)) !== JSON.stringify(attempt))
      throw new Fault('PLAN_STALE', `stack ${name} was deployed while its drift was being checked`);
    storeWatchUpdate(ctx.deps, heal);
    const [revision, digest] = [heal.snapshot.revision.commit, desired.digest];
    await repair(leaseSignal, (changes) =>
      run.start({ operation: 'heal', trigger, causes: [{ kind: 'drift' }], revision, digest, changes }),
    );
  });
}
