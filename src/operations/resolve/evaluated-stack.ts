// The result of evaluating a stack: its diff and health, or the reason why it cannot be deployed.

import type { StackDiff } from '../../core/diff/change.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import type { Fault } from '../../core/fault.ts';
import type { Safeguards } from '../../core/hook/safeguards.ts';
import type { Dependency } from '../../core/plan/dependencies.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { Applied, Attempt } from '../../core/state/applied.ts';
import type { ImageSelection } from '../../core/state/image-pin.ts';
import type { Health } from '../../core/status/health.ts';
import type { Location } from '../../core/storage/location.ts';
import type { LeftBehind, StorageUpdate } from '../../core/storage/record.ts';
import type { StorageReview } from '../../core/storage/review.ts';
import type { WatchUpdate } from '../../core/storage/watched-data.ts';
import type { FleetSnapshot } from '../source/fleet-reader.ts';
import type { Resolved } from './resolved.ts';

export interface EvaluatedStack {
  readonly kind: 'evaluated';
  readonly name: string;
  readonly stack: LoadedStack;
  readonly snapshot: FleetSnapshot;
  readonly resolved: Resolved;
  readonly images: ImageSelection;
  readonly index: ObservedIndex;
  readonly diff: StackDiff;
  readonly health: Health;
  readonly applied: Applied | null;
  readonly attempt: Attempt | null;
  /** The one-shots that failed in a rollback without stopping it. They count as completed until they run again. */
  readonly failedOneShots?: readonly string[];
  /** The one-shots that may fail in a restore, because the data may be newer than the restored version. */
  readonly excusableOneShots?: readonly string[] | undefined;
  /** The stacks to deploy before this one. */
  readonly dependencies: readonly Dependency[];
  /** Set if the stack's updates are rehearsed first. */
  readonly safeguards?: Safeguards | undefined;
  /** The data that the changes will leave behind. Only `evaluate` sets it. */
  readonly leftBehind?: readonly LeftBehind[];
  /** The data that seems to have been copied to its new place. Only `evaluate` sets it. */
  readonly copied?: readonly Location[];
  /** What the changes do to the stack's storage. Only `evaluate` and the start check set it. */
  readonly storage?: StorageReview;
  /** What the start check holds the changes for. Only `evaluate` sets it, and then refuses the stack. */
  readonly stakes?: readonly Stake[];
  /** The mounted files that were edited or deleted since Windlass wrote them. */
  readonly editedFiles?: readonly string[];
  /** Set if the record of the stack's storage is out of date. */
  readonly storageUpdate?: StorageUpdate | undefined;
  /** The outcome of the search for vanished data. Only `evaluate` sets it. */
  readonly watchUpdate?: WatchUpdate | undefined;
  /** Returns the stack's newest declaration, because `stack` may have outdated settings. */
  readonly readSettings?: (() => Promise<LoadedStack>) | undefined;
  /**
   * Which data the deploy may leave behind regardless of the stack's setting: `any` with `--without-data`, and in a
   * rollback `on-disk`, which is data that is not deleted.
   */
  readonly allowedLoss?: 'on-disk' | 'any' | undefined;
  /** Set with `--accept-loss`, which also lets a takeover replace a built image with one that differs. */
  readonly acceptsLoss?: boolean;
  /** After a rollback, the rejected revision that this older one replaces. Otherwise null. */
  readonly rolledBackFrom: {
    readonly revision: string;
    readonly reason: string;
    readonly isManual?: boolean;
    /** Set if only `windlass resume` ends the rollback. */
    readonly isHeld?: boolean;
    /** Set if git has a new version of the stack, which only the rollback's hold keeps out. */
    readonly hasFix?: boolean;
    /** Set once the rollback has been deployed. A later difference comes from drift, a secret, a host file or an image. */
    readonly isDone?: boolean;
    /** The deploy windows that git declares now. An image update of the rolled-back stack obeys these. */
    readonly windows?: LoadedStack['windows'];
  } | null;
}

export type StackEvaluation =
  | EvaluatedStack
  | { readonly kind: 'invalid'; readonly name: string; readonly diagnostics: readonly Diagnostic[] }
  | {
      readonly kind: 'refused';
      readonly name: string;
      readonly stack: LoadedStack | null;
      readonly fault: Fault;
      readonly evaluated: EvaluatedStack | null;
    };

/** Returns the stack's diff and health, which a refused stack may have too. */
export function getEvaluatedStack(evaluation: StackEvaluation): EvaluatedStack | null {
  if (evaluation.kind === 'invalid') return null;
  return evaluation.kind === 'refused' ? evaluation.evaluated : evaluation;
}

/** Lists the stacks that have changes, including those whose deploy is currently blocked. */
export const listChangedStacks = (evaluations: readonly StackEvaluation[]): readonly EvaluatedStack[] =>
  evaluations.flatMap((evaluation) => {
    const evaluated = getEvaluatedStack(evaluation);
    return evaluated && evaluated.diff.changes.length > 0 ? [evaluated] : [];
  });

/** A heal repairs the deployed version, and a deploy changes or records it. */
export const getDeployKind = ({ diff }: EvaluatedStack): 'deploy' | 'heal' =>
  diff.situation === 'drift' ? 'heal' : 'deploy';
