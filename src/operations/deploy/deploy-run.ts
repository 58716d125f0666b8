// The state that the steps of one deploy share, including the latest evaluation of each stack.

import type { Semaphore } from '../../core/async/concurrency.ts';
import { Fault } from '../../core/fault.ts';
import { planKey } from '../../engine/cache.ts';
import type { Check, StepContext } from '../../engine/step.ts';
import type { OperationContext } from '../context.ts';
import type { VersionChange } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import type { StackFacts } from '../reconcile/stack-facts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { DeployScheduler } from './scheduler.ts';

/** The payload of a plan target. It is plain JSON, so that a plan can be stored and printed. */
export interface DeployTarget {
  readonly stack: string;
  readonly revision: string;
  /** The digest of the desired state. */
  readonly desired: string;
  /** The digest of the state that was observed at planning time. */
  readonly observed: string;
}

/** Replaces the files of the databases, and starts their new servers. `evaluate` observes the stack again. */
export type UpgradeDatabases = (
  changes: readonly VersionChange[],
  evaluate: () => Promise<EvaluatedStack>,
  signal: AbortSignal,
) => Promise<void>;

/** The clients that a restore has stopped in other stacks. */
export interface StoppedClients {
  /** Whether there are any. */
  readonly exist: boolean;
  /**
   * Starts them unless they must wait, and returns true if this call has done so. With `isOverdue`, they no longer wait
   * for the stack's one-shots.
   */
  start(
    evaluated: EvaluatedStack,
    unready: readonly string[],
    options: { readonly signal: AbortSignal; readonly isOverdue?: boolean },
  ): Promise<boolean>;
  /** Starts them if they may run, and stops the services that have failed. Returns true at most once. */
  prepareRetry(evaluate: () => Promise<EvaluatedStack>, fault: Fault, signal: AbortSignal): Promise<boolean>;
  /** Names those that had to stay down, for the outcome of a failed restore. */
  reportHeld(): void;
}

/** What only the controller gives to a deploy. A deploy that a command or a request has started has none of it. */
export interface DeployController {
  /** The slots that the controller's deploys of single stacks share. */
  readonly worker: Semaphore;
  /** For each stack, a signal that aborts when a newer revision supersedes this deploy. */
  readonly superseded: ReadonlyMap<string, AbortSignal>;
  /** Collects the facts with which the deploy is decided again after a rehearsal. */
  readonly collectFacts: (planned: EvaluatedStack) => StackFacts;
  /** Returns the controller's newest commit. */
  readonly getNewest: () => FleetSnapshot | null;
  /**
   * For each stack, the error of a hook of this deploy that a crash interrupted. The deploy fails with it before
   * changing anything.
   */
  readonly interruptedHooks?: ReadonlyMap<string, Fault>;
}

/** What every step receives. The registry passes the rest only to the steps that use it. */
export interface DeployRun {
  readonly deps: Dependencies;
  readonly ctx: OperationContext;
  /** Each stack as it was planned. The entry is replaced once the stack's secrets are generated. */
  readonly stacks: Map<string, EvaluatedStack>;
  /** Shares the workers among the stacks of this deploy. */
  readonly scheduler: DeployScheduler;
  readonly startedAtMs: number;
  /** Set if the deploy is a step of a restore or an upgrade, which keeps all other work off the stack until it ends. */
  readonly isNested: boolean;
  readonly rehearsalArchive?: string | undefined;
  /** Aborts at a graceful stop, which lets running steps finish. */
  readonly stop?: AbortSignal | undefined;
  readonly controller?: DeployController | undefined;
}

const evaluationKey = planKey<EvaluatedStack>('evaluated');

/** Replaces the stack's evaluation for the rest of the run. */
export function setEvaluation(run: DeployRun, ctx: Pick<StepContext, 'cache'>, evaluated: EvaluatedStack): void {
  run.stacks.set(evaluated.name, evaluated);
  ctx.cache.set(evaluationKey.at(evaluated.name), evaluated);
}

/** Returns the stack's latest evaluation in this run. With `ctx.fresh` it observes the engine again. */
export async function getEvaluation(
  run: DeployRun,
  ctx: Pick<StepContext, 'cache' | 'fresh'>,
  stack: string,
): Promise<EvaluatedStack> {
  const planned = run.stacks.get(stack);
  if (!planned) throw new Fault('NOT_FOUND', `stack ${stack} is not part of this plan`);
  const key = evaluationKey.at(stack);
  if (!ctx.fresh) return ctx.cache.get(key) ?? planned;
  const { evaluator, observer } = run.ctx.forStack(planned.stack);
  const evaluated = await evaluator.reevaluate(planned, await observer.observeStacks([planned.resolved.desired]));
  ctx.cache.set(key, evaluated);
  return evaluated;
}

/** Like a fresh `getEvaluation`, but observes only what the stack's health depends on. */
export async function refreshHealth(
  run: DeployRun,
  { cache }: Pick<StepContext, 'cache'>,
  stack: string,
): Promise<EvaluatedStack> {
  const latest = await getEvaluation(run, { cache, fresh: false }, stack);
  const index = await run.ctx.runtimeFor(latest.stack).observeHealth(latest);
  const evaluated = await run.ctx.forStack(latest.stack).evaluator.reevaluate(run.stacks.get(stack) ?? latest, index);
  cache.set(evaluationKey.at(stack), evaluated);
  return evaluated;
}

/** The answer of a step's `check`, which is satisfied if none of its actions is left to do. */
export const toCheckResult = (actions: readonly string[]): Check =>
  actions.length === 0 ? { satisfied: true } : { satisfied: false, note: actions.join('\n') };

/** The execution of one step on one stack. */
export type StepWork = (ctx: StepContext) => Promise<void>;
