// The context of every operation: the dependencies, the node and the long-lived services that are built on them.

import type { ArchiveReason } from '../core/archive/reason.ts';
import { Fault } from '../core/fault.ts';
import type { Stake } from '../core/start-check/stake.ts';
import { LOCAL_NODE, type Placement } from '../core/state/placement.ts';
import { getNodeName } from '../core/state/stack-id.ts';
import type { Health } from '../core/status/health.ts';
import type { Rehearsal } from '../core/status/rehearsal.ts';
import type { NodePorts } from '../ports/node.ts';
import { ArchiveSource } from './archive/archive-source.ts';
import type { Dependencies } from './dependencies.ts';
import { fenceDependencies } from './fenced-ports.ts';
import type { EngineObserver } from './nodes/engine-observer.ts';
import { EffectiveRevisions } from './reconcile/effective-revision.ts';
import { StackEvaluator } from './reconcile/evaluator.ts';
import { StackVersions } from './reconcile/stack-versions.ts';
import type { EvaluatedStack } from './resolve/evaluated-stack.ts';
import { Resolver } from './resolve/resolver.ts';
import { withSecretRedirects } from './restore/first-boot-secrets.ts';
import { createNode, type Node } from './runtime/node.ts';
import type { StackRuntime } from './runtime/stack-runtime.ts';
import { FleetReader } from './source/fleet-reader.ts';

/**
 * Returns the archive's ID, unless the context takes no backups. `untilMs` is set if the caller has a timeout, and
 * `forClient` if the caller updates another stack, which uses a database of this one. By default, the reason is that
 * update, or else one of the stack itself. With `allowsMissing`, data that no longer exists does not fail the backup.
 */
export type CreateArchive = (
  stack: string,
  signal: AbortSignal,
  untilMs?: number,
  forClient?: { readonly isNested: boolean; readonly mustKeepServing: boolean },
  options?: { readonly reason?: ArchiveReason; readonly allowsMissing?: boolean },
) => Promise<string | undefined>;

/**
 * Lists the data that an update can change, and that its own `archive` lacks, or that the next backups of `stacks` would
 * lack. Those may be the updated stack and the stacks of its databases.
 */
export type FindUnarchivedData = (
  update: EvaluatedStack,
  subject: { readonly archive: string } | { readonly stacks: readonly string[] },
  signal: AbortSignal,
) => Promise<readonly Stake[]>;

/**
 * Lets a deploy leave the live stack to jobs and backups while it rehearses its update, and take it back afterwards.
 */
export interface RehearsalTurn {
  /** Runs `work` without the stack's lease. */
  leave<T>(work: () => Promise<T>): Promise<T>;
  /** Waits for the jobs and backups that have started meanwhile. */
  take(): Promise<void>;
}

export type RehearseUpdate = (
  update: EvaluatedStack,
  options: {
    readonly signal: AbortSignal;
    readonly note: (line: string) => void;
    readonly turn: RehearsalTurn;
    readonly timeoutMs: number | null;
    /** Whether an earlier failed rehearsal of this update is reused instead of repeated. A passed one always is. */
    readonly reusesFailure: boolean;
    /** An archive that has just been taken of the stack, which is copied in place of its newest backup. */
    readonly archive?: string | undefined;
    /** Whether the rehearsal takes the node's turn from any other. */
    readonly isUrgent: boolean;
  },
) => Promise<Rehearsal>;

/** Lets the deploys that only prepare a rehearsal's copy, or that open a backup, end before the settle time. */
export interface Readiness {
  isReady(copy: EvaluatedStack, health: Health, signal: AbortSignal): Promise<boolean>;
}

/** What the contexts of all nodes have in common. */
interface SharedServices {
  readonly reader: FleetReader;
  readonly versions: StackVersions;
  readonly contexts: Map<string, OperationContext>;
  createArchive: CreateArchive | null;
  findUnarchivedData?: FindUnarchivedData | undefined;
  rehearseUpdate?: RehearseUpdate | undefined;
  readiness?: Readiness | undefined;
  /** For a context that `withPorts` has made, the original context, whose ports were not replaced. */
  readonly unrouted?: OperationContext;
}

export class OperationContext {
  readonly deps: Dependencies;
  readonly reader: FleetReader;
  readonly versions: StackVersions;
  readonly resolver: Resolver;
  readonly evaluator: StackEvaluator;
  readonly revisions: EffectiveRevisions;
  /** The node that the ports in `deps`, the resolver and the evaluator act on. */
  readonly node: Node;
  readonly observer: EngineObserver;
  readonly #shared: SharedServices;

  /** `shared` is passed only by `forNode` and `withPorts`. */
  constructor(unfenced: Dependencies, shared?: SharedServices) {
    const fenced = fenceDependencies(unfenced);
    const deps = shared ? fenced : withRestoredStacks(fenced);
    this.deps = deps;
    this.node = createNode(deps.node ?? LOCAL_NODE, deps, () => this.reader.declaresSwarm(this.node.name));
    this.reader = shared?.reader ?? new FleetReader(deps);
    this.#shared = shared ?? {
      reader: this.reader,
      versions: new StackVersions(deps, this.reader, (node) => this.forNode(node).deps),
      contexts: new Map(),
      createArchive: null,
    };
    this.#shared.contexts.set(this.node.name, this);
    this.versions = this.#shared.versions;
    this.resolver = new Resolver(deps);
    this.evaluator = new StackEvaluator(deps, this.resolver, this.node, this);
    this.revisions = new EffectiveRevisions(deps, this.reader, this.evaluator, this.versions);
    this.observer = this.node.observer;
  }

  /** Implements the hook action `backup` on every node. The creator of the context sets it. */
  get createArchive(): CreateArchive | null {
    return this.#shared.createArchive;
  }

  set createArchive(createArchive: CreateArchive | null) {
    this.#shared.createArchive = createArchive;
  }

  /** The creator of a context whose backups are real sets it together with `createArchive`. */
  get findUnarchivedData(): FindUnarchivedData | undefined {
    return this.#shared.findUnarchivedData;
  }

  set findUnarchivedData(findUnarchivedData: FindUnarchivedData | undefined) {
    this.#shared.findUnarchivedData = findUnarchivedData;
  }

  /** Implements the hook action `rehearse` on every node. The creator of the context sets it. */
  get rehearseUpdate(): RehearseUpdate | undefined {
    return this.#shared.rehearseUpdate;
  }

  set rehearseUpdate(rehearseUpdate: RehearseUpdate | undefined) {
    this.#shared.rehearseUpdate = rehearseUpdate;
  }

  /** Set only in the context of the temporary stacks of a rehearsal or an opened backup. */
  get readiness(): Readiness | undefined {
    return this.#shared.readiness;
  }

  set readiness(readiness: Readiness | undefined) {
    this.#shared.readiness = readiness;
  }

  /** The names of all configured nodes. */
  get nodeNames(): readonly string[] {
    return [...new Set([...(this.deps.nodePorts?.keys() ?? []), this.node.name])];
  }

  /** Returns the context whose ports act on the node. Throws NODE_UNKNOWN if the settings lack it. */
  forNode(node: string): OperationContext {
    const known = this.#shared.contexts.get(node);
    if (known) return known;
    const ports = this.deps.nodePorts?.get(node);
    if (!ports) throw new Fault('NODE_UNKNOWN', `node ${node} is not configured`, { data: { node } });
    return new OperationContext({ ...this.deps, ...ports, node }, this.#shared);
  }

  /** Returns a context of this node with other ports, such as payloads that act on other nodes. */
  withPorts(ports: Partial<NodePorts>): OperationContext {
    const shared = { ...this.#shared, contexts: new Map(), unrouted: this.unrouted };
    return new OperationContext({ ...this.deps, ...ports }, shared);
  }

  /** Returns a context that reads secrets from other sources, on every node. */
  withSecretSources(sources: Pick<Dependencies, 'vault' | 'providers'>): OperationContext {
    return new OperationContext({ ...this.deps, ...sources }, { ...this.#shared, contexts: new Map() });
  }

  /** Returns a context in which further host folders are allowed. It is only for planning with proposed settings. */
  withHostRoots(roots: readonly string[]): OperationContext {
    if (roots.length === 0) return this;
    const settings = { ...this.deps.settings, hostRoots: [...(this.deps.settings.hostRoots ?? []), ...roots] };
    return new OperationContext({ ...this.deps, settings }, { ...this.#shared, contexts: new Map() });
  }

  /**
   * This node's context without the replacements of `withPorts`, so that its `payloads` port acts on the node itself.
   */
  get unrouted(): OperationContext {
    return this.#shared.unrouted?.forNode(this.node.name) ?? this;
  }

  /** Returns the context of a stack's node. A string is the stack's ID. */
  forStack(stack: string | Placement): OperationContext {
    return this.forNode(typeof stack === 'string' ? getNodeName(stack) : (stack.node ?? LOCAL_NODE));
  }

  /** Returns the stack's runtime on the stack's node. A stack that is not in the inventory has the default runtime. */
  runtimeFor(stack: string | Placement): StackRuntime {
    const { store, state } = this.deps;
    const placement = typeof stack === 'string' ? (store.applied(stack) ?? state.stack.installing.get(stack)) : stack;
    return this.forStack(stack).node.runtime(placement?.runtime);
  }
}

/**
 * Adds support for restored stacks. Such a stack runs a commit that is not in git, whose files are read from its
 * archive.
 */
function withRestoredStacks(deps: Dependencies): Dependencies {
  const { archives, source, state, vault } = deps;
  if (!archives) return deps;
  return {
    ...deps,
    source: source instanceof ArchiveSource ? source : new ArchiveSource(deps, archives.store),
    vault: vault && withSecretRedirects(vault, state),
  };
}
