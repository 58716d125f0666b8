// The context of every operation: the dependencies, the node and the long-lived services that are built on them.

import { LOCAL_NODE, type Placement } from '../core/state/placement.ts';
import { ArchiveSource } from './archive/archive-source.ts';
import type { Dependencies } from './dependencies.ts';
import { fenceDependencies } from './fenced-ports.ts';
import { EffectiveRevisions } from './reconcile/effective-revision.ts';
import { StackEvaluator } from './reconcile/evaluator.ts';
import { Resolver } from './resolve/resolver.ts';
import { withSecretRedirects } from './restore/first-boot-secrets.ts';
import type { EngineObserver } from './runtime/engine-observer.ts';
import { createNode, createUnsupportedPlacementFault, type Node } from './runtime/node.ts';
import type { StackRuntime } from './runtime/stack-runtime.ts';
import { FleetReader } from './source/fleet-reader.ts';

export class OperationContext {
  readonly deps: Dependencies;
  readonly reader: FleetReader;
  readonly resolver: Resolver;
  readonly evaluator: StackEvaluator;
  readonly revisions: EffectiveRevisions;
  /** The node that the ports in `deps`, the resolver and the evaluator act on. */
  readonly node: Node;
  readonly observer: EngineObserver;
  /** Implements the hook action `backup`. The creator of the context sets it. */
  createArchive: ((stack: string, signal: AbortSignal) => Promise<void>) | null = null;

  constructor(unfenced: Dependencies) {
    const base = fenceDependencies(unfenced);
    // A restored stack runs a synthetic commit, which must be read from its archive.
    const { archives, source, state, vault } = base;
    const isWrapped = source instanceof ArchiveSource;
    const restorable = {
      ...base,
      source: archives && !isWrapped ? new ArchiveSource(base, archives.store) : source,
    };
    const deps = archives && vault ? { ...restorable, vault: withSecretRedirects(vault, state) } : restorable;
    this.deps = deps;
    this.node = createNode(LOCAL_NODE, deps);
    this.reader = new FleetReader(deps);
    this.resolver = new Resolver(deps);
    this.evaluator = new StackEvaluator(deps, this.resolver, this.node);
    this.revisions = new EffectiveRevisions(deps, this.reader, this.evaluator);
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

  /** Looks a name up in the inventory. A stack that is not in it belongs to this node. */
  #locate(stack: string | Placement): Placement {
    if (typeof stack !== 'string') return stack;
    const { store, state } = this.deps;
    return store.applied(stack) ?? state.stack.installing.get(stack) ?? { node: this.node.name };
  }
}
