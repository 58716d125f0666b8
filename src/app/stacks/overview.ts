// Describes a stack's deployed commit, its problem and its place among the other stacks, without using the engine.

import { ignoreFault } from '../../core/fault.ts';
import { listDeclaredDependencies } from '../../core/plan/dependencies.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { CommitSummary } from '../../core/state/revision.ts';
import type { Condition } from '../../core/status/condition.ts';
import type { StackProblem } from '../../core/status/next-step.ts';
import type { RunCause } from '../../core/status/run-cause.ts';
import type { BriefSummary } from '../../core/status/summary.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { listImageChanges, summarizeCommit } from '../../operations/source/last-change.ts';
import { selectFailingVersions } from '../../operations/status/failing-versions.ts';
import { readSummary } from '../../operations/status/read-summary.ts';
import type { StackInput } from '../call.ts';
import { requireStack } from './lookup.ts';
import { summarizeStacks } from './status.ts';

export interface RelatedStack {
  readonly stack: string;
  /**
   * What declares the relation: `dependsOn`, `integrate.PLUG`, or `nodes` for the order in which one stack is deployed
   * to its nodes.
   */
  readonly via: readonly string[];
  readonly conditions: readonly Condition[];
  readonly summary: BriefSummary;
}

export interface StackOverview extends StackInput {
  /** The deployed commit. Null if the stack was never deployed, or if the commit cannot be read. */
  readonly commit: CommitSummary | null;
  /** The last commit that changed the deployed version of the stack. It may be older than `commit`. */
  readonly change: CommitSummary | null;
  /** The commit that changed the stack since, while that change fails, waits or is rolled back. */
  readonly pendingChange: CommitSummary | null;
  /** The images that the last deploy replaced without a commit, each as `IMAGE: OLD → NEW`. */
  readonly imageChanges: readonly string[];
  /** Whether `diff/failure` has two versions to compare. */
  readonly hasFailingChange: boolean;
  /** What started the deploy of the failing version, if that is known. */
  readonly causes?: readonly RunCause[];
  readonly problem: StackProblem | null;
  /** Null if the stack's declaration is invalid, absent or cannot be read. */
  readonly dependencies: readonly RelatedStack[] | null;
  /** Null if the repository cannot be read. */
  readonly dependents: readonly RelatedStack[] | null;
}

function listRelations(stack: LoadedStack): ReadonlyMap<string, readonly string[]> {
  const providers = [...listDeclaredDependencies(stack), ...(stack.previousCopy ? [stack.previousCopy] : [])];
  const listKeys = (provider: string): readonly string[] => {
    const plugs = Object.keys(stack.integrate).filter((plug) => stack.integrate[plug] === provider);
    if (provider === stack.previousCopy) return ['nodes'];
    return [...plugs.map((plug) => `integrate.${plug}`), ...(stack.dependsOn.includes(provider) ? ['dependsOn'] : [])];
  };
  return new Map(providers.map((provider) => [provider, listKeys(provider)]));
}

/** Throws NOT_FOUND for an unknown stack. */
export async function getOverview(ctx: OperationContext, { stack }: StackInput): Promise<StackOverview> {
  const { deps } = ctx;
  const { store } = deps;
  const applied = store.applied(stack);
  if (!applied && store.conditions(stack).length === 0) await requireStack(ctx, stack);
  // The stored status must be shown even if git cannot be read.
  const commit = applied && (await summarizeCommit(deps, applied.revision));
  const stacks = (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet.stacks;
  const relate = (name: string, via: readonly string[]): RelatedStack => {
    const { conditions, summary } = summarizeStacks(ctx, [name])[0]!;
    return { stack: name, via, conditions, summary };
  };
  const declared = stacks?.get(stack);
  const { running, failed, waiting, problem, nextStep } = await readSummary(
    ctx,
    stack,
    summarizeStacks(ctx, [stack])[0],
  );
  return {
    stack,
    commit,
    change: running?.commit ?? null,
    pendingChange: waiting?.commit ?? (failed && failed.state !== 'deployed' ? failed.commit : null),
    imageChanges: listImageChanges(deps, stack),
    hasFailingChange: selectFailingVersions(deps, stack) !== null,
    ...(failed?.causes && { causes: failed.causes }),
    problem: problem && nextStep && { ...problem, help: nextStep.help },
    dependencies: declared ? [...listRelations(declared)].map(([name, via]) => relate(name, via)) : null,
    dependents: stacks
      ? [...stacks.values()].flatMap((other) => {
          const via = listRelations(other).get(stack);
          return via ? [relate(other.name, via)] : [];
        })
      : null,
  };
}
