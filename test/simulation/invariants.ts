// The three invariants. They read the simulated engine and the files directly, and trust nothing that Windlass stores.
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { composeLabel } from '../../src/adapters/docker/api/objects.ts';
import type { Condition } from '../../src/core/status/condition.ts';
import type { SimContainer, SimVolume } from '../sim/docker/engine-state.ts';
import type { SimEnvironment } from '../sim/sim-environment.ts';
import { APP_LABEL, type App, listServers, VERSION_LABEL } from './fleet-model.ts';

export class Violation extends Error {
  override readonly name = 'Violation';
  readonly invariant: 'data' | 'ready' | 'convergence';

  constructor(invariant: Violation['invariant'], message: string) {
    super(`${invariant}: ${message}`);
    this.invariant = invariant;
  }
}

const getService = ({ spec }: SimContainer): string => spec.labels[composeLabel.service] ?? '';
const describeServer = (container: SimContainer): string =>
  `${getService(container)}@${container.spec.labels[VERSION_LABEL]}`;

export const readReady = (sim: SimEnvironment, stack: string): Condition | undefined =>
  sim.deps.store.conditions(stack).find(({ type }) => type === 'Ready');

export const listRunningDatabases = (sim: SimEnvironment): readonly SimContainer[] =>
  [...sim.world.engine.containers.values()].filter(
    (container) => getService(container) === 'db' && container.state === 'running',
  );

/** What the databases have written. A volume that is removed and created again is a new object, and so is empty. */
export class WrittenData {
  readonly #sim: SimEnvironment;
  readonly #volumes = new Map<SimVolume | undefined, Set<string>>();
  readonly #recordsByApp = new Map<string, string[]>();
  count = 0;

  constructor(sim: SimEnvironment) {
    this.#sim = sim;
  }

  write(database: SimContainer): void {
    const record = `record-${++this.count}`;
    const app = database.spec.labels[APP_LABEL]!;
    const mount = database.spec.mounts[0]!;
    if (mount.kind === 'volume') {
      const volume = this.#sim.world.engine.volumes.get(mount.name);
      this.#volumes.set(volume, (this.#volumes.get(volume) ?? new Set()).add(record));
    } else {
      mkdirSync(mount.source, { recursive: true });
      writeFileSync(join(mount.source, record), '');
    }
    this.#recordsByApp.set(app, [...(this.#recordsByApp.get(app) ?? []), record]);
  }

  /** A database that runs without its earlier records has lost them, even if they still exist somewhere. */
  assertVisible(database: SimContainer): void {
    const mount = database.spec.mounts[0]!;
    const volume = this.#volumes.get(this.#sim.world.engine.volumes.get(mount.name));
    for (const record of this.#recordsByApp.get(database.spec.labels[APP_LABEL]!) ?? [])
      if (!(mount.kind === 'volume' ? volume?.has(record) : existsSync(join(mount.source, record))))
        throw new Violation('data', `${database.name} runs without ${record}`);
  }

  /** Covers the applications that were removed, or whose database is down. */
  assertKept(): void {
    const { dir, world } = this.#sim;
    const kept = new Set([
      ...[...world.engine.volumes.values()].flatMap((volume) => [...(this.#volumes.get(volume) ?? [])]),
      ...readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((path) => basename(path)),
    ]);
    for (const [app, records] of this.#recordsByApp)
      for (const record of records)
        if (!kept.has(record)) throw new Violation('data', `${record} of application ${app} no longer exists`);
  }
}

/** Returns how a stack's servers fall short of the commit at which it is Ready, or null. */
export function findFalseReady(sim: SimEnvironment, commits: ReadonlyMap<string, readonly App[]>): string | null {
  for (const { name } of commits.get(sim.source.head ?? '') ?? []) {
    const ready = readReady(sim, name);
    if (ready?.status !== 'True') continue;
    const app = commits.get(ready.revision)?.find((candidate) => candidate.name === name);
    if (!app) return `${name} is Ready at a commit that does not declare it`;
    const running = sim.world
      .containersOf(name)
      .filter(({ state, health }) => state === 'running' && health === 'healthy')
      .map(describeServer);
    for (const server of listServers(app)) {
      if (!running.includes(server)) return `${name} is Ready, but lacks a healthy ${server}`;
      running.splice(running.indexOf(server), 1);
    }
  }
  return null;
}

/** Returns how the engine or the status differs from the declared applications, or null. */
export function findDifference(sim: SimEnvironment, apps: readonly App[]): string | null {
  for (const app of apps) {
    const ready = readReady(sim, app.name);
    if (ready?.status !== 'True' || ready.revision !== sim.source.head)
      return `${app.name} is not Ready at the newest commit: ${ready?.reason}: ${ready?.message}`;
    const found = sim.world
      .containersOf(app.name)
      .filter((container) => getService(container) !== 'migrate')
      .map((container) => `${describeServer(container)} ${container.state} ${container.networks.length}`);
    const expected = listServers(app).map((server) => `${server} running 1`);
    if (found.sort().join() !== expected.join()) return `${app.name} has ${found.join(', ')}`;
  }
  for (const { name, spec } of sim.world.engine.containers.values())
    if (!apps.some((app) => app.name === spec.labels[composeLabel.project])) return `${name} was not pruned`;
  return null;
}
