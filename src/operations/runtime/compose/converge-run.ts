// The state that is shared by the steps of one converge, which applies a stack's diff to the engine.

import { withHostnames } from '../../../core/archive/hostname-data.ts';
import { runUntilSuperseded } from '../../../core/async/superseded.ts';
import { withoutPreStartHooks } from '../../../core/compose/edit-model.ts';
import { withAnonymousVolumes, withInheritedMounts } from '../../../core/compose/inherited-mounts.ts';
import type { Change } from '../../../core/diff/change.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { listRecreatedNetworks } from '../../../core/diff/rollouts.ts';
import { startsContainer } from '../../../core/diff/stages.ts';
import { formatActivity } from '../../../core/plan/format.ts';
import { listStoppedServices } from '../../../core/state/applied.ts';
import type { Desired, DesiredService } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import type { UpInput } from '../../../ports/container-engine.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EngineObserver } from '../../nodes/engine-observer.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import type { RunContext } from '../stack-runtime.ts';
import { readKeptHostnames } from './kept-hostnames.ts';
import { readDrain, type StopSettings, stopService } from './stop-service.ts';

export class ConvergeRun {
  readonly deps: Dependencies;
  readonly evaluated: EvaluatedStack;
  readonly desired: Desired;
  /** The containers as the diff saw them, except for those that `makeWay` has stopped. */
  containers: readonly ObservedContainer[];
  readonly changes: readonly Change[];
  readonly recreatedNetworks: ReadonlySet<string>;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
  readonly newer: RunContext['newer'];
  readonly mayFail: RunContext['mayFail'];
  readonly canMigrate: RunContext['canMigrate'];
  readonly note: RunContext['note'];
  readonly stopSettings: StopSettings;
  readonly #observer: EngineObserver;

  constructor(deps: Dependencies, observer: EngineObserver, evaluated: EvaluatedStack, ctx: RunContext) {
    this.deps = deps;
    this.evaluated = evaluated;
    this.desired = evaluated.resolved.desired;
    this.containers = listProjectContainers(evaluated.index, this.desired.project);
    this.changes = evaluated.diff.changes;
    this.recreatedNetworks = listRecreatedNetworks({ desired: this.desired, index: evaluated.index });
    this.timeoutMs = evaluated.stack.timeoutMs ?? deps.settings.timeoutMs;
    this.signal = ctx.signal;
    this.newer = ctx.newer;
    this.mayFail = ctx.mayFail;
    this.canMigrate = ctx.canMigrate;
    this.note = (line) => ctx.note(line);
    this.stopSettings = {
      desired: this.desired,
      model: (signal) => evaluated.resolved.model(signal),
      readDrain: (service) => readDrain(evaluated, service),
      timeoutMs: this.timeoutMs,
    };
    this.#observer = observer;
  }

  getService(name: string): DesiredService {
    const service = this.desired.services.find((candidate) => candidate.name === name);
    if (!service) throw new Error(`the desired state has no service ${name}`);
    return service;
  }

  listContainersOf(changes: readonly Change[]): readonly ObservedContainer[] {
    return this.containers.filter(({ id }) => changes.some((change) => change.id === id));
  }

  /** Lists the services that are stopped until they are replaced, and that return in their old version after a failure. */
  listStoppedServices(): readonly string[] {
    return listStoppedServices(this.deps.store.attempt(this.evaluated.name));
  }

  /** Stops containers that a later stage replaces, and keeps that stage from draining or stopping them again. */
  async makeWay(stopping: readonly ObservedContainer[]): Promise<void> {
    const removed = await stopService(this, stopping, 'make-way');
    this.containers = this.containers.flatMap((container) => {
      const isSame = ({ id }: ObservedContainer): boolean => id === container.id;
      if (removed.some(isSame)) return [];
      return stopping.some(isSame) ? { ...container, state: 'exited' } : container;
    });
  }

  /** Logs a change that is about to be made. Throws if the deploy was cancelled. */
  beginChange(change: Change): void {
    this.signal.throwIfAborted();
    this.note(formatActivity(change));
  }

  /** Throws as soon as a newer commit supersedes the deploy. */
  sleep(ms: number): Promise<void> {
    return runUntilSuperseded(this.signal, this.newer?.signal, (signal) => this.deps.clock.sleep(ms, signal));
  }

  /** Reads the service's current containers from the engine. */
  async observeService(name: string): Promise<readonly ObservedContainer[]> {
    return (await this.observeContainers()).filter(({ service }) => service === name);
  }

  async observeContainers(): Promise<readonly ObservedContainer[]> {
    const { project } = this.desired;
    const containers = listProjectContainers(
      await this.#observer.refreshProject(this.evaluated.index, project),
      project,
    );
    return containers.filter(({ configHash }) => configHash !== '');
  }

  /** The input of an `up` that recreates nothing. Compose's own comparison is never used: upgrades change its hashes. */
  async buildUpInput(
    services: Iterable<string>,
    hostnames = readKeptHostnames(this.deps, this.desired),
  ): Promise<UpInput> {
    const { project, projectDir } = this.desired;
    const { signal, note } = this;
    const { name, index, resolved, failedOneShots = [] } = this.evaluated;
    const present = [...this.containers, ...this.changes.filter(startsContainer)];
    const recorded = this.deps.state.stack.storage.get(name)?.uses ?? [];
    const loaded = withoutPreStartHooks(await resolved.model(signal), failedOneShots);
    const model = withInheritedMounts(withAnonymousVolumes(loaded, present, recorded, index.volumes), present);
    return {
      project,
      projectDir,
      model: withHostnames(model, this.desired, hostnames),
      services: [...services],
      forceRecreate: false,
      noRecreate: true,
      signal,
      note,
    };
  }
}
