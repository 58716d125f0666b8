// A running controller for the nodes `local`, `attic` and `cellar`, whose engines can refuse calls or let them hang.
import { vi } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { Fault } from '../../src/core/fault.ts';
import { FLEET } from '../../src/core/state/stack-id.ts';
import type { LogEntry } from '../../src/core/status/log-entry.ts';
import type { Dependencies } from '../../src/operations/dependencies.ts';
import { EffectiveRevisions } from '../../src/operations/reconcile/effective-revision.ts';
import type { ContainerEngine } from '../../src/ports/container-engine.ts';
import type { SimWorld } from '../sim/docker/world.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

/** Longer than any test runs, so that a test which waits for such a call fails. */
const HANG_MS = 3_600_000;
/** These calls do not contact the engine, or have their own handling. */
const UNAFFECTED = new Set(['resolve', 'composeVersion', 'buildxVersion', 'events', 'logs', 'close']);

export const READY = 'True Succeeded';
export const UNKNOWN = 'Unknown EngineUnreachable';

export const compose = (image = 'web:1'): string => `services:\n  web:\n    image: windlass-test/${image}\n`;

/** Returns the files of a stack with these settings. */
export const declare = (name: string, settings: string, text = compose()): Record<string, string> => ({
  [`stacks/${name}/compose.yaml`]: text,
  [`stacks/${name}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\n${settings}\n`,
});

export class NodeFleet {
  readonly sim = new SimEnvironment();
  readonly worlds: Readonly<Record<'local' | 'attic' | 'cellar', SimWorld>> = {
    local: this.sim.world,
    attic: this.sim.addNode('attic'),
    cellar: this.sim.addNode('cellar'),
  };
  readonly log: LogEntry[] = [];
  /** The nodes that drop all packets. Their event streams stay open. */
  readonly dropping = new Set<string>();
  /** The error with which every call to a node fails. */
  readonly faults = new Map<string, Fault>();
  #controller: Controller | null = null;

  get controller(): Controller {
    return this.#controller!;
  }

  #wrap(node: string, engine: ContainerEngine): ContainerEngine {
    const methods = Object.entries(engine).map(([name, call]) => {
      const wrapped = async (...input: unknown[]): Promise<unknown> => {
        const untilMs = this.sim.clock.nowMs() + HANG_MS;
        while (this.dropping.has(node)) {
          if (this.sim.clock.nowMs() > untilMs) throw new Fault('ENGINE_TIMEOUT', 'no response');
          await this.sim.clock.sleep(1_000);
        }
        if (this.faults.has(node)) throw this.faults.get(node);
        return call(...input);
      };
      return [name, UNAFFECTED.has(name) ? call : wrapped];
    });
    return Object.fromEntries(methods);
  }

  create(): Controller {
    const { deps } = this.sim;
    const nodePorts = new Map(
      [...(deps.nodePorts ?? [])].map(([node, ports]) => [node, { ...ports, engine: this.#wrap(node, ports.engine) }]),
    );
    const wrapped: Dependencies = { ...deps, ...nodePorts.get('local'), nodePorts };
    const log = (entry: LogEntry): void => void this.log.push(entry);
    this.#controller = new Controller({ deps: wrapped, pollMs: 1_000, intervalMs: 1e9, log });
    return this.#controller;
  }

  async start(): Promise<Controller> {
    const controller = this.create();
    await this.sim.run(controller.start());
    return controller;
  }

  /** The evaluations that `start` causes do not end until the returned function is called. */
  async pauseEvaluations(start: () => unknown): Promise<() => void> {
    const paused = Promise.withResolvers<void>();
    const { evaluate } = EffectiveRevisions.prototype;
    using spy = vi.spyOn(EffectiveRevisions.prototype, 'evaluate');
    spy.mockImplementation(async function (this: EffectiveRevisions, ...input) {
      const evaluations = await evaluate.apply(this, input);
      await paused.promise;
      return evaluations;
    });
    start();
    while (spy.mock.calls.length === 0) await this.wait(250);
    await this.wait(1_000);
    return paused.resolve;
  }

  async stop(): Promise<void> {
    if (this.#controller) await this.sim.run(this.#controller.stop());
    this.#controller = null;
  }

  async dispose(): Promise<void> {
    await this.stop();
    this.sim.dispose();
  }

  wait(ms: number): Promise<void> {
    return this.sim.run(this.sim.clock.sleep(ms));
  }

  /** Throws if the stacks do not reach these states within `limitMs` of simulated time. */
  async until(expected: Readonly<Record<string, string>>, limitMs = 60_000): Promise<void> {
    const deadlineMs = this.sim.clock.nowMs() + limitMs;
    const listOthers = () => Object.keys(expected).filter((stack) => this.readState(stack) !== expected[stack]);
    while (listOthers().length > 0) {
      if (this.sim.clock.nowMs() > deadlineMs)
        throw new Error(JSON.stringify(listOthers().map((stack) => [stack, this.readReady(stack)])));
      await this.wait(250);
    }
  }

  readReady(stack: string) {
    return this.sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready');
  }

  /** Returns 'outdated' if the status of a stack describes an older commit than the last one pushed. */
  readState(stack: string): string {
    const ready = this.readReady(stack);
    if (!ready) return 'absent';
    return stack === FLEET || ready.revision === this.#commit ? `${ready.status} ${ready.reason}` : 'outdated';
  }

  #commit = '';

  push(files: Readonly<Record<string, string | null>>): string {
    this.#commit = this.sim.source.push(files);
    return this.#commit;
  }

  listProjects(node: keyof NodeFleet['worlds']): readonly string[] {
    const containers = [...this.worlds[node].engine.containers.values()];
    return containers.map(({ spec }) => spec.labels['com.docker.compose.project'] ?? '').sort();
  }

  listFleetEvents(): readonly string[] {
    return this.sim.deps.store.events({ stack: FLEET, limit: 50 }).map(({ reason, message }) => `${reason} ${message}`);
  }
}
