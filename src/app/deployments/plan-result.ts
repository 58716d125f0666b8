// Converts a plan to the JSON that `plan`, `apply` and `check` print.

import type { StackDiff } from '../../core/diff/change.ts';
import type { Fault } from '../../core/fault.ts';
import type { StackReview } from '../../core/plan/review.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { Hold } from '../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { HookPreview } from '../../operations/hooks/due-phases.ts';
import type { PlanView } from './plan.ts';
import { countChanges } from './plan-changes.ts';
import { listActiveStacks, type PlannedRollback } from './plan-outline.ts';

export type FaultSummary = Pick<Fault, 'code' | 'message'>;

export type SkippedStack =
  FaultSummary | { readonly code: 'INVALID_SPEC'; readonly diagnostics: readonly Diagnostic[] };

interface ComparedStack extends Pick<StackDiff, 'changes' | 'untouched' | 'warnings'> {
  readonly state: StackDiff['situation'];
  /** The digest of the desired state. */
  readonly desired: string;
  readonly hooks: readonly HookPreview[];
  readonly held?: Hold;
  /** Set if the stack is compared with the target of a rollback, and not with git's version. */
  readonly rollback?: PlannedRollback;
}

export type PlannedStack = { readonly stack: string; readonly project: string; readonly node: string } & (
  | ComparedStack
  | { readonly state: 'invalid'; readonly diagnostics: readonly Diagnostic[] }
  | ({ readonly state: 'refused' | 'unknown'; readonly changes: StackDiff['changes'] } & FaultSummary)
);

/** The JSON form of a `PlanView`. Its field names are a stable interface, and it contains no secrets. */
export interface PlanResult {
  readonly windlass: 'plan-view';
  readonly version: 1;
  readonly revision: string;
  readonly digest: string;
  readonly counts: Readonly<Record<string, number>>;
  readonly stacks: readonly PlannedStack[];
  /** The nodes that could not be observed, each with its declared and undeclared stacks. */
  readonly unreachable: Readonly<Record<string, FaultSummary & { readonly stacks: readonly string[] }>>;
  /**
   * The stacks that git suspends and that were never deployed. Their errors do not fail the plan. Absent if there are
   * none.
   */
  readonly dormant?: readonly string[];
  readonly interrupted: Readonly<Record<string, readonly string[]>>;
  readonly uninstall: readonly string[];
  readonly uninstallBefore: Readonly<Record<string, { readonly stack: string; readonly takes: string }>>;
  readonly uninstallHooks: Readonly<Record<string, readonly HookPreview[]>>;
  readonly lostHooks: Readonly<Record<string, string>>;
  readonly kept: readonly string[];
  readonly byRequest: readonly string[];
  readonly guard: string | null;
  readonly pruneDigest: string;
  readonly refused: FaultSummary | null;
  readonly diagnostics: readonly Diagnostic[];
  /** A message for each stack to deploy or uninstall whose deploy window is closed. Absent if all windows are open. */
  readonly closedWindows?: Readonly<Record<string, string>>;
  /** The risks and changed settings of each stack that has any. Absent if there are none. */
  readonly reviews?: Readonly<Record<string, StackReview>>;
}

export const listUnknownOnNode = ({ unknown }: Pick<PlanView, 'unknown'>, node: string): readonly string[] =>
  unknown.filter((name) => getNodeName(name) === node).sort();

/** Maps each stack that an apply skipped to the error that caused it. */
export function listSkippedStacks(view: PlanView): Record<string, SkippedStack> {
  const unknown = [...view.unreachable].flatMap(([node, { code, message }]) =>
    listUnknownOnNode(view, node).map((name): [string, SkippedStack] => [name, { code, message }]),
  );
  return Object.fromEntries([
    ...unknown,
    ...listActiveStacks(view).flatMap((stack): [string, SkippedStack][] =>
      stack.kind === 'invalid'
        ? [[stack.name, { code: 'INVALID_SPEC', diagnostics: stack.diagnostics }]]
        : stack.kind === 'refused'
          ? [[stack.name, { code: stack.fault.code, message: stack.fault.message }]]
          : [],
    ),
  ]);
}

export function toPlanResult(view: PlanView): PlanResult {
  const names = new Set(view.prunePlan.removable.map((candidate) => candidate.stack));
  return {
    windlass: 'plan-view',
    version: 1,
    revision: view.snapshot.revision.commit,
    digest: view.digest,
    counts: Object.fromEntries(countChanges(view)),
    stacks: view.evaluations.map((stack) => {
      const identity = { stack: stack.name, project: getProjectName(stack.name), node: getNodeName(stack.name) };
      if (stack.kind === 'invalid') return { ...identity, state: 'invalid', diagnostics: stack.diagnostics };
      if (stack.kind === 'refused')
        return {
          ...identity,
          state: view.unknown.includes(stack.name) ? 'unknown' : 'refused',
          code: stack.fault.code,
          message: stack.fault.message,
          changes: stack.evaluated?.diff.changes ?? [],
        };
      const { situation, changes, untouched, warnings } = stack.diff;
      const hold = view.held.get(stack.name);
      const rollback = view.rollbacks?.[stack.name];
      return {
        ...identity,
        state: situation,
        changes,
        untouched,
        warnings,
        desired: stack.resolved.desired.digest,
        hooks: view.hooks.get(stack.name) ?? [],
        ...(hold ? { held: hold } : {}),
        ...(rollback && { rollback }),
      };
    }),
    unreachable: Object.fromEntries(
      [...view.unreachable].map(([node, { code, message }]) => [
        node,
        { code, message, stacks: listUnknownOnNode(view, node) },
      ]),
    ),
    ...(view.dormant.length > 0 ? { dormant: view.dormant } : {}),
    interrupted: Object.fromEntries(view.interrupted),
    uninstall: [...names],
    uninstallBefore: Object.fromEntries(
      view.handovers.map(({ predecessor: outgoing, successor, resource }) => [
        outgoing.stack,
        { stack: successor, takes: resource },
      ]),
    ),
    uninstallHooks: Object.fromEntries([...names].map((stack) => [stack, view.hooks.get(stack) ?? []])),
    lostHooks: Object.fromEntries([...view.lostHooks].filter(([stack]) => names.has(stack))),
    kept: view.prunePlan.kept.map((candidate) => candidate.stack),
    byRequest: view.byRequest,
    guard: view.prunePlan.guard,
    pruneDigest: view.prunePlan.digest,
    refused: view.rejection ? { code: view.rejection.code, message: view.rejection.message } : null,
    diagnostics: view.snapshot.fleet.diagnostics,
    ...(view.closedWindows && { closedWindows: view.closedWindows }),
    ...(view.reviews?.length
      ? { reviews: Object.fromEntries(view.reviews.map(({ name, ...review }) => [name, review])) }
      : {}),
  };
}
