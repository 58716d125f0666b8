// The part of a plan that its views and its exit code need. It leaves out the resolved stacks, which contain secrets.

import type { StackDiff } from '../../core/diff/change.ts';
import type { Fault } from '../../core/fault.ts';
import type { StackReview } from '../../core/plan/review.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { Hold } from '../../core/state/applied.ts';
import type { RestoredVersion, Revision } from '../../core/state/revision.ts';
import type { HookPreview } from '../../operations/hooks/due-phases.ts';

export interface EvaluatedOutline {
  readonly kind: 'evaluated';
  readonly name: string;
  readonly diff: StackDiff;
  /** Not null if the last deploy is unfinished. */
  readonly attempt: object | null;
}

/** `Failure` is a Fault, except while the outline travels as JSON. */
export type StackOutline<Failure = Fault> =
  | EvaluatedOutline
  | { readonly kind: 'invalid'; readonly name: string; readonly diagnostics: readonly Diagnostic[] }
  | {
      readonly kind: 'refused';
      readonly name: string;
      readonly fault: Failure;
      readonly evaluated: { readonly diff: StackDiff } | null;
    };

interface NamedStack {
  readonly stack: string;
}

export interface HandoverOutline {
  readonly predecessor: NamedStack;
  readonly successor: string;
  readonly resource: string;
}

/** The fields of a `PlanView` that are needed to show the plan. `PlanView` documents those that it narrows. */
export interface PlanOutline {
  readonly snapshot: {
    readonly revision: Pick<Revision, 'ref' | 'commit' | 'subject'>;
    readonly fleet: { readonly diagnostics: readonly Diagnostic[]; readonly stacks: { readonly size: number } };
  };
  readonly evaluations: readonly StackOutline[];
  readonly work: readonly EvaluatedOutline[];
  readonly waiting: ReadonlyMap<string, Waiting>;
  /** The hold of each held stack. */
  readonly held: ReadonlyMap<string, Hold>;
  /** Describes each stack's interrupted hooks, which are resumed before anything else. */
  readonly interrupted: ReadonlyMap<string, readonly string[]>;
  /** HISTORY_REWRITTEN or NOT_VERIFIED if the commit is rejected. Nothing may be applied then. */
  readonly rejection: Fault | null;
  /** The error of each node that could not be observed. Its stacks are neither deployed nor pruned. */
  readonly unreachable: ReadonlyMap<string, Fault>;
  /** The declared and undeclared stacks on the unreachable nodes. */
  readonly unknown: readonly string[];
  /** The suspended stacks that were never deployed. */
  readonly dormant: readonly string[];
  /** The hook phases that each stack's deploy or uninstall will run. */
  readonly hooks: ReadonlyMap<string, readonly HookPreview[]>;
  /** For each stack whose uninstall hooks cannot run, the reason. */
  readonly lostHooks: ReadonlyMap<string, string>;
  readonly prunePlan: {
    readonly removable: readonly NamedStack[];
    readonly kept: readonly NamedStack[];
    readonly guard: string | null;
    readonly digest: string;
  };
  /** The undeclared stacks that were created by a request and were never in git. */
  readonly byRequest: readonly string[];
  readonly handovers: readonly HandoverOutline[];
  /** The plan's digest, or '' if there is nothing to deploy. */
  readonly digest: string;
  /** A message for each stack to deploy or uninstall whose deploy window is closed. Absent if all windows are open. */
  readonly closedWindows?: Readonly<Record<string, string>> | undefined;
  /** The stacks whose only work is to end an update that git has taken back before it changed a container. */
  readonly dropped?: readonly string[] | undefined;
  /** The stacks with risks or changed settings. Only `addReviews` sets it. */
  readonly reviews?: readonly NamedReview[] | undefined;
  /** The rollback of each stack that has one in effect. Absent if there are none. */
  readonly rollbacks?: Readonly<Record<string, PlannedRollback>> | undefined;
}

/** A rollback that keeps git's version of a stack out. */
export interface PlannedRollback {
  /** The commit that the rollback returns to. */
  readonly to: string;
  /** The last commit that changed the stack in git, which is not deployed. */
  readonly waiting: { readonly id: string; readonly subject: string };
  /** Whether only `windlass resume` ends the rollback. */
  readonly isHeld: boolean;
  /** Whether `waiting` has a newer version than the rejected one, so that only the rollback's hold keeps it out. */
  readonly hasFix: boolean;
  /** The commit that made the version at `to`, if it is older. */
  readonly commitId?: string;
  /** Set if `to` is the revision of a restore, which git does not have. */
  readonly restored?: RestoredVersion;
}

/** The stacks that a plan reports on one by one. */
export const listActiveStacks = ({ evaluations, dormant }: PlanOutline): readonly StackOutline[] =>
  evaluations.filter(({ name }) => !dormant.includes(name));

export type NamedReview = StackReview & { readonly name: string };

/** Why a stack waits: for the stack `provider`, or for its deploy window. */
export interface Waiting {
  readonly kind: string;
  readonly provider?: string;
  readonly nextOpenMs?: number;
}
