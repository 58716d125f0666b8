// The context of every operation: the dependencies, fleet reader, resolver, evaluator and engine observer.
// It also selects a stack's effective revision, which is the fleet's unless the stack was rolled back.

import type { ObservedIndex } from '../core/diff/observed-index.ts';
import { asFault } from '../core/fault.ts';
import type { LoadedStack } from '../core/spec/loaded.ts';
import type { Applied, Attempt } from '../core/state/applied.ts';
import { LOCAL_NODE, type Placement } from '../core/state/placement.ts';
import type { RollbackRecord } from '../state/records/rollback.ts';
import { ArchiveSource } from './archive/archive-source.ts';
import type { Dependencies } from './dependencies.ts';
import { fenceDependencies } from './fenced-ports.ts';
import { computeHooksDigest } from './hooks/hooks-digest.ts';
import { listActiveHolds, selectActiveHold } from './reconcile/active-holds.ts';
import type { EvaluatedStack, StackEvaluation } from './reconcile/evaluated-stack.ts';
import { StackEvaluator } from './reconcile/evaluator.ts';
import type { OutgoingStacks } from './reconcile/port-and-name-conflicts.ts';
import { isMovedHold, isUnrestoredHold } from './reconcile/request-holds.ts';
import { listRequestStacks } from './reconcile/request-stacks.ts';
import { Resolver } from './resolve/resolver.ts';
import { withSecretRedirects } from './restore/first-boot-secrets.ts';
import type { EngineObserver } from './runtime/engine-observer.ts';
import { createNode, createUnsupportedPlacementFault, type Node } from './runtime/node.ts';
import type { StackRuntime } from './runtime/stack-runtime.ts';
import { FleetReader, type FleetSnapshot } from './source/fleet-reader.ts';

export const rollbackKey = (stack: string): string => `refused/${stack}`;

export class OperationContext {
  readonly deps: Dependencies;
  readonly reader: FleetReader;
  readonly resolver: Resolver;
  readonly evaluator: StackEvaluator;
  /** The node that the ports in `deps`, the resolver and the evaluator act on. */
  readonly node: Node;
  readonly observer: EngineObserver;
  /** Implements the hook action `backup`. The creator of the context sets it. */
  createArchive: ((stack: string, signal: AbortSignal) => Promise<void>) | null = null;

  constructor(unfenced: Dependencies) {
    const base = fenceDependencies(unfenced);
    // A restored stack runs a synthetic commit, which must be read from its archive.
    const { archives, source, store, vault } = base;
    const isWrapped = source instanceof ArchiveSource;
    const restorable = {
      ...base,
      source: archives && !isWrapped ? new ArchiveSource(base, archives.store) : source,
    };
    const deps = archives && vault ? { ...restorable, vault: withSecretRedirects(vault, store) } : restorable;
    this.deps = deps;
    this.node = createNode(LOCAL_NODE, deps);
    this.reader = new FleetReader(deps);
    this.resolver = new Resolver(deps);
    this.evaluator = new StackEvaluator(deps, this.resolver, this.node);
    this.observer = this.node.observer;
  }

  /**
   * Returns the context of a stack's node and source. There is one of each, so a stack on any other node is refused:
   * a project of the same name on this engine is not that stack.
   */
  forStack(stack: string | Placement): OperationContext {
    const { node = LOCAL_NODE } = this.#locate(stack);
    if (node !== this.node.name) throw createUnsupportedPlacementFault('node', node);
    return this;
  }

  /** Returns the stack's runtime on the stack's node. */
  runtimeFor(stack: string | Placement): StackRuntime {
    const placement = this.#locate(stack);
    return this.forStack(placement).node.runtime(placement.runtime);
  }

  /** A name stands for the stack where it is deployed, or on this node if it is not deployed. */
  #locate(stack: string | Placement): Placement {
    return typeof stack === 'string' ? (this.deps.store.applied(stack) ?? { node: this.node.name }) : stack;
  }

  readRollback(stack: string): RollbackRecord | null {
    return (this.deps.store.value(rollbackKey(stack)) as RollbackRecord | null) ?? null;
  }

  /**
   * Whether the stack will not run and so claims no ports: it is the old name of a move, or it is held and was never
   * deployed. A stack that still needs its restore keeps its claim.
   */
  #isAbsent(stack: LoadedStack): boolean {
    const { store, clock } = this.deps;
    const holds = store.holds(stack.name);
    // Check all holds, because a manual hold takes precedence and would hide the others.
    const activeHolds = listActiveHolds(stack, holds, clock.nowMs());
    if (activeHolds.some(isMovedHold)) return true;
    if (selectActiveHold(stack, holds, clock.nowMs()) === null || activeHolds.some(isUnrestoredHold)) return false;
    return store.applied(stack.name) === null && store.attempt(stack.name) === null;
  }

  /**
   * Evaluates stacks at their effective revision: the rollback target for a rolled back stack, the synthetic commit for
   * a stack created by a request, and otherwise `snapshot`.
   */
  async evaluate(
    names: readonly string[],
    snapshot: FleetSnapshot,
    index: ObservedIndex,
    outgoing?: OutgoingStacks,
  ): Promise<readonly StackEvaluation[]> {
    const syntheticCommits = new Map(
      listRequestStacks(this.deps.store, snapshot.fleet).map((applied) => [applied.stack, applied.revision]),
    );
    const evaluations = await this.evaluator.evaluate(
      names.filter((name) => !syntheticCommits.has(name)),
      snapshot,
      index,
      outgoing,
      (stack) => this.#isAbsent(stack),
    );
    const requestStacks = names.flatMap((name) => {
      const commit = syntheticCommits.get(name);
      return commit === undefined ? [] : [this.#evaluateSyntheticCommit(name, commit, index)];
    });
    return Promise.all([
      ...requestStacks,
      ...evaluations.map(async (result) => {
        // A file conflict with a revision that was rolled back does not concern the one that runs instead.
        const evaluation =
          result.kind === 'refused' && result.fault.code === 'FILE_IN_THE_WAY' ? (result.evaluated ?? result) : result;
        const rollback = evaluation.kind === 'judged' ? this.readRollback(evaluation.name) : null;
        if (evaluation.kind !== 'judged' || !rollback || rollback.digest !== evaluation.resolved.desired.digest)
          return result;
        const target = await this.reader.read(rollback.instead);
        const [rolledBack] = await this.evaluator.evaluate([evaluation.name], target, index);
        if (rolledBack?.kind !== 'judged') return rolledBack ?? evaluation;
        const { sourceDigest } = evaluation.stack;
        return {
          ...rolledBack,
          rolledBackFrom: { revision: snapshot.revision.commit, sourceDigest, reason: rollback.reason },
        };
      }),
    ]);
  }

  async #evaluateSyntheticCommit(name: string, commit: string, index: ObservedIndex): Promise<StackEvaluation> {
    try {
      const [evaluation] = await this.evaluator.evaluate([name], await this.reader.read(commit), index);
      if (evaluation) return evaluation;
      throw new Error(`stack ${name} was not evaluated`);
    } catch (error) {
      // An unreadable archive must not block the other stacks.
      return { kind: 'refused', name, stack: null, fault: asFault(error, 'ARCHIVE_FAILED'), evaluated: null };
    }
  }

  /**
   * Returns the rollback target while the rejected declaration is unchanged, and otherwise `snapshot`. It does not run
   * Compose.
   */
  async findEffectiveSnapshot(name: string, snapshot: FleetSnapshot): Promise<FleetSnapshot> {
    const rollback = this.readRollback(name);
    const wanted = snapshot.fleet.stacks.get(name);
    if (!rollback || !wanted) return snapshot;
    const before = (await this.reader.read(rollback.revision)).fleet.stacks.get(name);
    return before?.sourceDigest === wanted.sourceDigest ? this.reader.read(rollback.instead) : snapshot;
  }

  /**
   * Evaluates the applied revision, so that drift can be healed while a newer revision is blocked. Returns null if
   * there is no drift, if an attempt is running or has changed something, or if the applied revision is missing or
   * cannot be evaluated.
   */
  async evaluateAppliedDrift(name: string, index: ObservedIndex): Promise<EvaluatedStack | null> {
    const applied = this.deps.store.applied(name);
    const attempt = this.deps.store.attempt(name);
    if (!applied || (attempt && !failedBeforeHooks(attempt))) return null;
    const snapshot = await this.reader.read(applied.revision).catch(() => null);
    if (!snapshot) return null;
    const [evaluation] = await this.evaluator.evaluate([name], snapshot, index);
    if (evaluation?.kind !== 'judged' || evaluation.diff.situation !== 'drift') return null;
    // The failed attempt may have pulled or built the new image, for a revision whose hooks have not run.
    if (attempt && evaluation.diff.changes.some(({ cause }) => cause === 'image-moved')) return null;
    return { ...evaluation, attempt: null };
  }
}

/**
 * An attempt that failed before its first hook can be ignored. Partly completed pre hooks may have migrated data that
 * the old version must not see.
 */
const failedBeforeHooks = ({ lastFault, touched, completedPhases }: Attempt): boolean =>
  !touched && completedPhases.length === 0 && PRE_HOOK_ERROR_CODES.has(lastFault?.code ?? '');

const PRE_HOOK_ERROR_CODES: ReadonlySet<string> = new Set([
  'IMAGE_MISSING',
  'IMAGE_PULL_FAILED',
  'BUILD_FAILED',
  'FILE_IN_THE_WAY',
]);

/** Whether the stack needs a deploy, even if only to update its applied record. */
export function needsWork(evaluated: EvaluatedStack): boolean {
  return evaluated.diff.changes.length > 0 || evaluated.attempt !== null || !isRecorded(evaluated, evaluated.applied);
}

/** Whether the applied record matches the desired state and the declared hooks. */
export function isRecorded(evaluated: EvaluatedStack, applied: Applied | null): boolean {
  if (applied?.desired.digest !== evaluated.resolved.desired.digest) return false;
  return applied.hooks === undefined || applied.hooks === computeHooksDigest(evaluated.stack);
}
