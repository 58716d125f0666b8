// A test environment with a simulated engine, source and clock. The state store and project folders are real files.
// `crash()` discards the process's memory and reopens the same files, as after kill -9.

import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { LocalHostFiles } from '../../src/adapters/files/host-files.ts';
import { localPlaintextFiles } from '../../src/adapters/files/plaintext-files.ts';
import { ProjectFolders } from '../../src/adapters/files/project-folder.ts';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { Fault } from '../../src/core/fault.ts';
import { OperationContext } from '../../src/operations/context.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import { deploy } from '../../src/operations/deploy/deploy.ts';
import type { DeployOptions, DeployOutcome } from '../../src/operations/deploy/deploy-options.ts';
import { needsWork } from '../../src/operations/reconcile/needs-work.ts';
import type { EvaluatedStack, StackEvaluation } from '../../src/operations/resolve/evaluated-stack.ts';
import type { Forge } from '../../src/ports/forge.ts';
import type { NodePorts } from '../../src/ports/node.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { State } from '../../src/state/state.ts';
import { openSimContainerEngine } from './docker/container-engine.ts';
import { openSimJobRunner } from './docker/job-runner.ts';
import { openSimPortRelay } from './docker/port-relay.ts';
import { SimWorld } from './docker/world.ts';
import { memoryFolder } from './memory-folder.ts';
import { MemorySource } from './memory-source.ts';
import { waitForRealWork } from './real-work.ts';
import { SimulatedClock } from './simulated-clock.ts';
import { openSimSwarm } from './swarm-port.ts';

/** Tests may read and write raw keys, to check the stored format or to set up old and damaged state. */
export interface SimDependencies extends Dependencies {
  readonly store: StateStore;
}

export class SimEnvironment {
  readonly dir = mkdtempSync(join(memoryFolder(), 'wlt-sim-'));
  readonly clock: SimulatedClock;
  readonly world: SimWorld;
  readonly otherWorlds = new Map<string, SimWorld>();
  readonly source = new MemorySource();
  readonly hidden: string[] = [];
  hostFiles = new LocalHostFiles();
  /** Takes effect at the next `crash()`. */
  forge: Forge | null = null;
  /** Called before each write to the store, by this process and by those after a `crash()`. */
  onWrite: (method: string, args: readonly unknown[]) => void = () => {};
  deps: SimDependencies;
  ctx: OperationContext;
  readonly #runs: (() => void)[] = [];

  constructor(seed = 1) {
    this.clock = new SimulatedClock({ seed });
    this.world = new SimWorld({ clock: this.clock, seed: String(seed) });
    this.deps = this.#open();
    this.ctx = new OperationContext(this.deps);
  }

  /** Adds a node with an engine of its own, and restarts. All nodes share the controller's file system. */
  addNode(name: string): SimWorld {
    const world = new SimWorld({ clock: this.clock, seed: name });
    this.otherWorlds.set(name, world);
    this.crash();
    return world;
  }

  #openNode(world: SimWorld): NodePorts {
    return {
      plaintextFiles: localPlaintextFiles,
      files: new ProjectFolders(this.dir),
      hostFiles: this.hostFiles,
      engine: openSimContainerEngine(world),
      swarm: openSimSwarm(world),
      jobs: openSimJobRunner(world),
      relay: openSimPortRelay(world),
      payloads: null,
      sharesFileSystem: async () => true,
      findResticObstacle: async () => null,
    };
  }

  #openStore(): StateStore {
    const store = openStore({ directory: this.dir });
    for (const [method, write] of Object.entries(store))
      if (/^(put|delete|append)/.test(method))
        Reflect.set(store, method, (...args: unknown[]): unknown => {
          this.onWrite(method, args);
          return write(...args);
        });
    return store;
  }

  #open(): SimDependencies {
    const store = this.#openStore();
    const local = this.#openNode(this.world);
    const others = [...this.otherWorlds].map(([name, world]) => [name, this.#openNode(world)] as const);
    return {
      ...local,
      nodePorts: new Map([['local', local], ...others]),
      clock: this.clock,
      net: { http: () => Promise.reject(new Fault('HOOK_FAILED', 'no network here')), lookup: async () => [] },
      store,
      state: new State(store),
      vault: null,
      archives: null,
      trust: null,
      source: this.source,
      forge: this.forge,
      settings: {
        stateDir: this.dir,
        settleMs: 1_000,
        settleSamples: 2,
        pruneLimit: 0.3,
        concurrency: 4,
        timeoutMs: 600_000,
        windows: [],
        version: '0.0.0',
        nodes: {
          local: { hostname: 'sim', ip: '10.0.0.1' },
          ...Object.fromEntries(others.map(([name], index) => [name, { hostname: name, ip: `10.0.0.${index + 2}` }])),
        },
        bundled: {},
        owner: 'test',
        hasEnded: () => false,
      },
      redact: (text) => this.hidden.reduce((out, secret) => out.replaceAll(secret, '[redacted]'), text),
      hide: (value) => void this.hidden.push(value),
    };
  }

  /** Restarts with another overlay. */
  useOverlay(overlay: string | null, envFileDirectories: readonly string[] = []): void {
    this.hostFiles = new LocalHostFiles(overlay, envFileDirectories);
    this.crash();
  }

  crash(): void {
    this.deps.store.close();
    this.deps = this.#open();
    this.ctx = new OperationContext(this.deps);
  }

  async evaluate(): Promise<readonly StackEvaluation[]> {
    const snapshot = await this.ctx.reader.read(await this.source.fetch());
    return this.ctx.revisions.evaluate(
      [...snapshot.fleet.stacks.keys(), ...snapshot.fleet.broken.keys()],
      snapshot,
      await this.ctx.observer.observe('all'),
    );
  }

  /** Deploys every deployable stack that needs work, while advancing the simulated clock. */
  async apply(
    options: Pick<DeployOptions, 'controller' | 'progress' | 'rehearsalArchive' | 'stop'> = {},
  ): Promise<DeployOutcome | null> {
    const stacks = (await this.evaluate())
      .filter((evaluation): evaluation is EvaluatedStack => evaluation.kind === 'evaluated')
      .filter(needsWork);
    const [first] = stacks;
    if (!first) return null;
    return this.run(
      deploy({ ...options, ctx: this.ctx, stacks: stacks, layers: first.snapshot.fleet.layers, trigger: 'test' }),
    );
  }

  /** Advances the simulated clock until `work` ends. */
  async run<T>(work: Promise<T>): Promise<T> {
    let ended = false;
    const end = (): void => {
      ended = true;
    };
    work.then(end, end);
    this.#runs.push(end);
    while (!ended) {
      await waitForRealWork(() => ended);
      if (ended) break;
      const untilMs = this.clock.nowMs() + 50;
      while (this.clock.wakeNext(untilMs)) await waitForRealWork();
    }
    return work;
  }

  dispose(): void {
    // The work of a crashed process may never end, and its clock would keep a core busy.
    for (const end of this.#runs.splice(0)) end();
    this.deps.store.close();
    rmSync(this.dir, { recursive: true, force: true });
  }
}
