// One seed of the simulation: random disturbances under a real controller, then a quiet time in which it must converge.
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { vi } from 'vitest';
import { openStore } from '../../src/adapters/sqlite/store.ts';
import { formatLogEntry } from '../../src/core/status/log-entry.ts';
import type { StateStore } from '../../src/ports/store.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';
import { SimulatedClock } from '../sim/simulated-clock.ts';
import { ControllerProcess, INTERVAL_MS } from './controller-process.ts';
import { APP_LABEL, type App, DEFECTS, getImages, renderApp } from './fleet-model.ts';
import { findDifference, findFalseReady, listRunningDatabases, Violation, WrittenData } from './invariants.ts';

const STEPS = 14;
const MAX_APPS = 3;
/** The pauses between disturbances. Most are short enough to land within a deploy. */
const PAUSES_MS = [0, 100, 400, 1_000, 2_500, 6_000, 12_000];
/** How long Ready may be wrong under a running controller that can reach the engine. */
const READY_LAG_MS = 1_000;
/** The longest delay with which the controller reconnects to the engine's events. */
const RECONNECT_MS = 15_000;
/** A deploy timeout, plus the longest backoff and the longest heal delay. */
const CONVERGENCE_MS = 25 * 60_000;

export class Simulation {
  /** The disturbances and the controller's log, with their times. */
  readonly history: string[] = [];
  readonly #sim: SimEnvironment;
  readonly #data: WrittenData;
  /** Separate from the controller's random numbers, so that a change to the product keeps most of a seed's story. */
  readonly #dice: SimulatedClock;
  readonly #discardedStore: StateStore;
  readonly #commits = new Map<string, readonly App[]>();
  /** The stack name under which each application's database last started. */
  readonly #dataOwners = new Map<number, string>();
  readonly #everRemoved = new Set<number>();
  readonly #pushedAgain = new Set<number>();
  readonly #startMs: number;
  #apps: readonly App[] = [];
  #removedApps: readonly App[] = [];
  #process: ControllerProcess | null = null;
  #lastNumber = 0;
  #readyWrongSinceMs: number | null = null;
  #outageEndMs = 0;
  #violation: unknown = null;

  constructor(seed: number) {
    this.#sim = new SimEnvironment(seed);
    this.#data = new WrittenData(this.#sim);
    this.#dice = new SimulatedClock({ seed: ~seed });
    this.#discardedStore = openStore({ directory: join(this.#sim.dir, 'discarded') });
    this.#startMs = this.#sim.clock.nowMs();
    // A database that starts on empty data must be caught even if it is replaced at once.
    this.#sim.world.engine.listeners.add(({ action, id, project, service }) => {
      if (action !== 'start' || service !== 'db') return;
      this.#dataOwners.set(Number(this.#sim.world.engine.container(id).spec.labels[APP_LABEL]), project);
      this.#checkData();
    });
  }

  /** Throws a Violation. */
  async run(): Promise<void> {
    try {
      this.#push('the first commit', [this.#createApp(), this.#createApp()]);
      this.#startController();
      await this.#advance(this.#pick(PAUSES_MS));
      for (let step = 0; step < STEPS; step++) {
        this.#disturb();
        await this.#advance(this.#pick(PAUSES_MS));
        this.#writeData();
        if (this.#chance(0.7)) this.#startController();
      }
      await this.#converge();
      this.#data.assertKept();
    } finally {
      this.#process?.kill('at the end');
      await setImmediate();
      this.#discardedStore.close();
      this.#sim.dispose();
    }
  }

  async #converge(): Promise<void> {
    const { world, source, clock } = this.#sim;
    this.#note('the disturbances end');
    if (!world.isReachable) this.#toggleEngine();
    world.clearInjectedFailures();
    source.reachable = true;
    this.#process?.killAfter(Number.POSITIVE_INFINITY);
    this.#startController();
    if (this.#apps.some(({ defect }) => defect))
      this.#push(
        'fixes',
        this.#apps.map((app) => (app.defect ? { ...app, version: ++this.#lastNumber, defect: null } : app)),
      );
    const deadlineMs = clock.nowMs() + CONVERGENCE_MS;
    for (;;) {
      await this.#advance(5_000);
      const difference = findDifference(this.#sim, this.#apps);
      if (difference === null) break;
      this.#answerStalls();
      if (clock.nowMs() > deadlineMs) throw new Violation('convergence', difference);
    }
    this.#note('converged');
    world.clearCalls();
    await this.#advance(1.2 * INTERVAL_MS);
    const [call] = world.mutatingCalls();
    const unrest = call ? `${call.method} ${call.target}` : findDifference(this.#sim, this.#apps);
    if (unrest !== null) throw new Violation('convergence', `after the fleet had converged: ${unrest}`);
  }

  async #advance(ms: number): Promise<void> {
    const { clock } = this.#sim;
    const untilMs = clock.nowMs() + ms;
    do {
      // Nothing waits for real I/O, so after one turn of the event loop all work is waiting for the clock.
      await setImmediate();
      const nextMs = clock.nextWakeMs() ?? untilMs;
      if (nextMs > clock.nowMs()) this.#checkReady();
      // Stack leases are renewed by setInterval, which the test replaces.
      vi.advanceTimersByTime(Math.max(0, Math.min(nextMs, untilMs) - clock.nowMs()));
    } while (clock.wakeNext(untilMs));
    this.#checkData();
    if (this.#violation) throw this.#violation;
  }

  /** Stores a violation instead of throwing it, because the engine would pass it to the controller. */
  #checkData(): void {
    try {
      for (const database of listRunningDatabases(this.#sim)) this.#data.assertVisible(database);
    } catch (error) {
      this.#violation ??= error;
    }
  }

  #checkReady(): void {
    const { world, clock } = this.#sim;
    const problem =
      this.#process?.isAlive && world.isReachable && clock.nowMs() >= this.#outageEndMs
        ? findFalseReady(this.#sim, this.#commits)
        : null;
    this.#readyWrongSinceMs = problem ? (this.#readyWrongSinceMs ?? clock.nowMs()) : null;
    if (problem && clock.nowMs() - this.#readyWrongSinceMs! >= READY_LAG_MS) throw new Violation('ready', problem);
  }

  #writeData(): void {
    for (const database of listRunningDatabases(this.#sim)) this.#data.write(database);
  }

  #disturb(): void {
    const weighted: readonly (readonly [number, () => void])[] = [
      [4, () => this.#pushUpdate(null)],
      [3, () => this.#pushUpdate(this.#pick(DEFECTS))],
      [1, () => this.#pushAddition()],
      [1, () => this.#pushRemoval()],
      [1, () => this.#pushRename()],
      [5, () => this.#causeDrift()],
      [3, () => this.#scheduleCrash()],
      [this.#sim.world.isReachable ? 1 : 10, () => this.#toggleEngine()],
      [this.#sim.source.reachable ? 1 : 6, () => this.#toggleSource()],
    ];
    this.#pick(weighted.flatMap(([weight, disturb]) => Array.from({ length: weight }, () => disturb)))();
  }

  #createApp(): App {
    const id = ++this.#lastNumber;
    const images = getImages(id);
    for (const image of Object.values(images)) this.#sim.world.addImage(image);
    this.#sim.world.setBehaviour(images.unhealthy, { kind: 'unhealthy' });
    return {
      id,
      name: `app${id}`,
      version: id,
      databaseVersion: id,
      replicas: 1,
      storage: this.#pick(['volume', 'fixed-volume', 'folder'] as const),
      isStartFirst: this.#chance(0.5),
      hasMigration: this.#chance(0.5),
      hasPort: this.#chance(0.25),
      rollsBack: this.#chance(0.3),
      defect: null,
    };
  }

  #pushUpdate(defect: App['defect']): void {
    const app = this.#pick(this.#apps);
    const version = ++this.#lastNumber;
    const databaseVersion = this.#chance(0.25) ? version : app.databaseVersion;
    const replicas = app.hasPort ? 1 : this.#pick([1, 1, 2, 3]);
    this.#replace(app, { ...app, version, databaseVersion, replicas, defect });
  }

  #pushAddition(): void {
    if (this.#apps.length >= MAX_APPS) return;
    const [removed, ...others] = this.#removedApps;
    this.#removedApps = others;
    const app = removed ? this.#undoRename(removed) : this.#createApp();
    this.#push(JSON.stringify(app), [...this.#apps, app]);
  }

  #pushRemoval(): void {
    if (this.#apps.length === 1) return;
    const app = this.#pick(this.#apps);
    this.#everRemoved.add(app.id);
    this.#removedApps = [...this.#removedApps, app];
    this.#push(
      `the removal of ${app.name}`,
      this.#apps.filter((other) => other !== app),
    );
  }

  #pushRename(): void {
    const app = this.#pick(this.#apps);
    // Windlass knows nothing of a stack that it has pruned, so it could not recognize its data under another name.
    if (this.#everRemoved.has(app.id)) return;
    this.#replace(app, { ...app, name: `app${app.id}r${++this.#lastNumber}` });
  }

  #undoRename(app: App): App {
    return { ...app, name: this.#dataOwners.get(app.id) ?? `app${app.id}` };
  }

  /** The operator's only help, for the two states in which Windlass deliberately waits for a commit. */
  #answerStalls(): void {
    for (const app of this.#apps) {
      const stalled = this.#sim.deps.store.conditions(app.name).find(({ type }) => type === 'Stalled');
      if (stalled?.status !== 'True' || stalled.revision !== this.#sim.source.head) continue;
      const restored = this.#undoRename(app);
      if (stalled.reason === 'Conflict' && app.storage !== 'fixed-volume' && restored.name !== app.name)
        this.#replace(app, restored);
      // A disturbance can make a good update fail. The second try has no such excuse.
      else if (stalled.reason === 'RolledBack' && !this.#pushedAgain.has(app.id)) {
        this.#pushedAgain.add(app.id);
        this.#replace(app, { ...app, version: ++this.#lastNumber });
      }
    }
  }

  #replace(app: App, next: App): void {
    this.#push(
      JSON.stringify(next),
      this.#apps.map((other) => (other === app ? next : other)),
    );
  }

  #push(summary: string, apps: readonly App[]): void {
    const commit = this.#sim.source.push(Object.assign({ stacks: null }, ...apps.map(renderApp)));
    this.#apps = apps;
    this.#commits.set(commit, apps);
    this.#note(`push ${commit.slice(0, 7)}: ${this.#commits.size === 1 ? JSON.stringify(apps) : summary}`);
  }

  #causeDrift(): void {
    const { world } = this.#sim;
    const containers = [...world.engine.containers.values()];
    if (containers.length === 0) return;
    const { id, name, state, networks } = this.#pick(containers);
    const kind =
      state === 'running' ? this.#pick(['kill', 'stop', 'crash', 'remove', 'pause', 'disconnect'] as const) : 'remove';
    this.#note(`drift: ${kind} ${name}`);
    if (kind !== 'disconnect') world[kind](id);
    else for (const network of networks) world.disconnect(id, network.name);
  }

  /** A crash in an idle controller proves little, so most come with a commit to work on. */
  #scheduleCrash(): void {
    if (this.#chance(0.7)) this.#pushUpdate(this.#chance(0.3) ? this.#pick(DEFECTS) : null);
    if (this.#chance(0.25)) this.#sim.world.crashAt(this.#pick([1, 2]), 'during', 'mutating');
    else this.#process?.killAfter(Math.floor(this.#dice.random() * 100));
  }

  #toggleEngine(): void {
    const { world } = this.#sim;
    world.setReachable(!world.isReachable);
    this.#outageEndMs = this.#sim.clock.nowMs() + RECONNECT_MS;
    const isRestart = !world.isReachable && this.#chance(0.3);
    this.#note(world.isReachable ? 'the engine is back' : `engine outage${isRestart ? ' that stops everything' : ''}`);
    if (isRestart) for (const id of [...world.engine.containers.keys()]) world.stop(id);
  }

  #toggleSource(): void {
    const { source } = this.#sim;
    source.reachable = !source.reachable;
    this.#note(source.reachable ? 'git is back' : 'git outage');
  }

  #startController(): void {
    if (this.#process?.isAlive) return;
    this.#note('the controller starts');
    this.#process = new ControllerProcess({
      sim: this.#sim,
      owner: `controller-${this.history.length}`,
      discardedStore: this.#discardedStore,
      log: (entry) => this.#note(`  ${formatLogEntry(entry).replaceAll(this.#sim.dir, 'STATE')}`),
    });
  }

  #note(line: string): void {
    this.history.push(`${((this.#sim.clock.nowMs() - this.#startMs) / 1_000).toFixed(1).padStart(7)} ${line}`);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.#dice.random() * choices.length)]!;
  }

  #chance(probability: number): boolean {
    return this.#dice.random() < probability;
  }
}
