// Records the changes to the engines and the writes to the state in their order, as text that is the same on every run.
// A test compares that text with a committed file, so that a refactoring cannot reorder them unnoticed.
import { CrashError, type SimWorld } from './docker/world.ts';
import type { RestoreWorld } from './restore-world.ts';
import type { SimEnvironment } from './sim-environment.ts';

export interface StateWrite {
  /** The store's method, such as `putAttempt` or `deleteValue`. */
  readonly method: string;
  /** The key of a value, or the stack of any other record. */
  readonly key: string;
  readonly value: unknown;
}

/** Returns the part of the written value that the trace shows, `''` for none, or null to leave the write out. */
export type SelectWrite = (write: StateWrite) => unknown;

function toWrites(method: string, [first, second]: readonly unknown[]): readonly StateWrite[] {
  if (first instanceof Map)
    return [...first].map(([key, value]) => ({ method: value === undefined ? 'deleteValue' : 'putValue', key, value }));
  if (typeof first === 'string') return [{ method, key: first, value: second }];
  return [{ method, key: (first as { stack?: string }).stack ?? '', value: first }];
}

export class Trace {
  readonly #sim: SimEnvironment;
  readonly #worlds: ReadonlyMap<string, SimWorld>;
  /** Containers and Swarm services by ID, including those that have been removed since. */
  readonly #names = new Map<string, string>();
  readonly #lines: string[] = [];

  /** Records from now on, and across crashes. Add the nodes first. */
  constructor(sim: SimEnvironment, select: SelectWrite = () => '') {
    this.#sim = sim;
    this.#worlds = new Map([
      ['', sim.world],
      ...[...sim.otherWorlds].map(([name, world]) => [`@${name}`, world] as const),
    ]);
    sim.onWrite = (method, args) => {
      for (const write of toWrites(method, args)) {
        const shown = select(write);
        if (shown !== null) this.note(`state ${write.method} ${write.key} ${shown ? JSON.stringify(shown) : ''}`);
      }
    };
    for (const [node, world] of this.#worlds) {
      const recordCall = world.recordCall.bind(world);
      world.recordCall = (method, isMutating, target) => {
        if (isMutating) this.note(`engine${node} ${method} ${target}`);
        return recordCall(method, isMutating, target);
      };
    }
  }

  get text(): string {
    return this.#lines.map((line) => `${line}\n`).join('');
  }

  /** Adds a line. IDs become names, and times, hashes and the temporary folder are masked. */
  note(line: string): void {
    for (const { engine, swarm } of this.#worlds.values()) {
      for (const { id, name } of engine.containers.values()) this.#names.set(id, name);
      for (const { ID, Spec } of swarm.services.values()) {
        this.#names.set(ID, Spec.Name);
        for (const { Status } of swarm.liveTasks(Spec.Name))
          if (Status.ContainerStatus?.ContainerID) this.#names.set(Status.ContainerStatus.ContainerID, Spec.Name);
      }
    }
    this.#lines.push(
      line
        .replaceAll(this.#sim.dir, 'STATE')
        .replace(/[\w-]+/g, (word) => this.#names.get(word) ?? word)
        .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b/g, 'TIME')
        .replace(/\b[0-9a-f]{8,}\b/g, 'HASH')
        .trimEnd(),
    );
  }

  /** Adds the state and restart policy of each container, and the mode of each Swarm service. */
  noteEngines(): void {
    for (const [node, { engine, swarm }] of this.#worlds) {
      engine.applyDueChanges();
      for (const { name, state, resources } of engine.containers.values())
        this.note(`= ${name}${node} ${state} restart=${resources.restart}`);
      for (const { Spec } of swarm.services.values()) this.note(`= ${Spec.Name} ${JSON.stringify(Spec.Mode)}`);
    }
  }

  /** Runs `work` in a new process, which dies once the trace has gained a line that matches. Throws if it survives. */
  async crashAfter(world: RestoreWorld, pattern: RegExp, work: () => Promise<unknown>): Promise<void> {
    const start = this.#lines.length;
    world.restart();
    const { process } = world;
    process.onMutation = (name) => {
      if (this.#lines.slice(start).some((line) => pattern.test(line))) process.crashBefore = name;
    };
    await work().catch((error: unknown) => {
      if (!process.hasCrashed && !(error instanceof CrashError)) throw error;
    });
    if (!process.hasCrashed) throw new Error(`nothing was changed after a line that matches ${pattern}:\n${this.text}`);
    world.restart();
    this.note('crash');
    this.noteEngines();
  }
}
