// Reads all data of a backup as it was at one moment, with as little downtime as possible. While the services run, it
// makes a temporary copy of each volume or folder that it can, and scans the data again for changes. It then stops the
// services that are set to stop, and those with `quiesce: auto` whose data has changed. The copies are completed during
// that stop, and stored after it.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { awaitAll, forEachConcurrently, Semaphore } from '../../core/async/concurrency.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { Fault } from '../../core/fault.ts';
import type { Quiesce, QuiesceSetting } from '../../core/spec/kinds/backup.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { OperationContext } from '../context.ts';
import { quiesceStack, restartQuiesced } from '../lifecycle/quiesce.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { isSwarmStack } from '../runtime/swarm/data/cluster-volumes.ts';
import { listActiveServiceKeys } from '../runtime/swarm/data/quiesce-services.ts';
import { type ReportBytes, type TransferListeners, withTransferMeter } from '../transfer-meter.ts';
import { createDowntimeFault } from './backup-options.ts';
import { replaceAuto } from './backup-sources.ts';
import type { BackupTurn } from './backup-turn.ts';
import type { LacksNames } from './capture/data-location.ts';
import { type CopyContext, type CopyTiming, ReuseFailed, type SourceToRead } from './copies/format-copy.ts';
import { SourceCopy } from './copies/source-copy.ts';
import type { ObservedStop } from './stop-evidence.ts';

export interface ReadSourcesInput
  extends TransferListeners,
    Pick<CopyContext, 'stack' | 'payloads' | 'writer' | 'waits' | 'reusable' | 'soughtNames'> {
  readonly project: string;
  readonly sources: readonly SourceToRead[];
  readonly modes: ReadonlyMap<string, QuiesceSetting>;
  /** Finds the services with `auto` that need a stop even if their data holds still. */
  readonly findServersToStop: (lacksNames: LacksNames) => Promise<ReadonlyMap<string, string>>;
  /** Starts to gather evidence about what the services save on exit. `busy` are the copies that did not hold still. */
  readonly observeStop: (
    services: readonly string[],
    copies: readonly SourceCopy[],
    busy: readonly SourceCopy[],
  ) => Promise<ObservedStop>;
  /** Finds the services that must be paused instead of stopped, each with a warning. */
  readonly findIrreplaceable: (services: readonly string[]) => Promise<ReadonlyMap<string, string>>;
  /** Names the running containers outside the stack that can write to each source. */
  readonly findOtherWriters: () => Promise<ReadonlyMap<PayloadSource, readonly string[]>>;
  /** The ID of a move. The services then stay stopped. */
  readonly move: string | undefined;
  readonly turn: Pick<BackupTurn, 'keepFromHeals' | 'endRead' | 'resumeRead'>;
  /** Called when the data has been read, while the services that were stopped for that are still down. */
  readonly onRead?: () => Promise<void>;
  /** Called when the services are back, just before other work may change the stack. */
  readonly confirmRead: () => Promise<void>;
  readonly signal: AbortSignal;
  readonly mustKeepServing?: boolean | undefined;
  readonly onDowntime?: (() => void) | undefined;
  /** Called once other work can no longer prolong the services' downtime. It may be called more than once. */
  readonly onDowntimeEnd?: () => void;
}

/**
 * A callback that reads what the caller needs of the live stack, while the services become healthy again. It gets the
 * way in which each service was quiesced. It returns a function that builds the result from the stored records.
 */
type Finish<T> = (
  modes: ReadonlyMap<string, Quiesce>,
  lacksNames: LacksNames,
) => Promise<(records: readonly PayloadRecord[]) => Promise<T>>;

export interface SourcesRead<T> {
  readonly result: T;
  readonly records: readonly PayloadRecord[];
  /** Why a service did not come back. The data is complete all the same. */
  readonly restartFault: Fault | null;
}

/** The exit codes after SIGILL, SIGABRT, SIGBUS, SIGFPE, SIGKILL and SIGSEGV, none of which lets a program finish. */
const KILLED_EXIT_CODES: ReadonlySet<number | null> = new Set([132, 134, 135, 136, 137, 139]);
/** How often data that has changed gets another chance to hold still. Each chance takes at least a second. */
const RETRIES = 3;
const SCANS_AT_ONCE = 4;

export const readSources = <T>(
  ctx: OperationContext,
  input: ReadSourcesInput,
  finish: Finish<T>,
): Promise<SourcesRead<T>> =>
  withTransferMeter(ctx.deps.clock, input, async (report) => {
    const first = new SourceReader(ctx, input, report, true);
    try {
      return await first.run(finish);
    } catch (error) {
      if (!(error instanceof ReuseFailed)) throw error;
      // Every source is read again, because they must all be from the same moment.
      const restartFault = await first.restarting;
      input.note?.(`${error.message}, so the backup starts over and reads all data`);
      await input.turn.resumeRead();
      const read = await new SourceReader(ctx, input, report, false).run(finish);
      return { ...read, restartFault: read.restartFault ?? restartFault };
    }
  });

/**
 * Scans the live data behind each temporary copy, and returns the copies that no longer equal it. Call it when all
 * copies have been made: every unchanged copy then equalled its data at the moment of this call, so together they show
 * one state.
 */
async function findChanged(copies: readonly SourceCopy[]): Promise<readonly SourceCopy[]> {
  const confirmed = new Set<SourceCopy>();
  await forEachConcurrently(copies, SCANS_AT_ONCE, async (copy) => {
    if (await copy.confirm()) confirmed.add(copy);
  });
  return copies.filter((copy) => !confirmed.has(copy));
}

class SourceReader {
  readonly #ctx: OperationContext;
  readonly #input: ReadSourcesInput;
  readonly #copyContext: CopyContext;
  /** The `quiesce` mode of each service. `auto` changes to `stop` once this backup decides to stop the service. */
  #modes: ReadonlyMap<string, QuiesceSetting>;
  /** The services that this backup has stopped or paused, or would have if they were running. */
  readonly #quiesced = new Set<string>();
  #copies: readonly SourceCopy[] = [];
  /** The copies of data that stopping services cannot make more consistent. That data is read after the downtime. */
  readonly #deferred = new Set<SourceCopy>();
  /** The copies for which services with `auto` had to be stopped, each with the paths that kept changing. */
  readonly #keptChanging = new Map<SourceCopy, readonly string[]>();
  #running: ReadonlySet<string> = new Set();
  readonly #otherWriters = new Map<PayloadSource, string[]>();
  #stop: ObservedStop | null = null;
  #killed: ReadonlySet<string> = new Set();
  #irreplaceable: ReadonlyMap<string, string> = new Map();
  readonly #lacksNames: LacksNames = (source, globs) =>
    this.#copies.some((copy) => copy.entry.source === source && copy.lacksNames(globs));
  /** Resolves to the reason why a service did not come back. */
  restarting: Promise<Fault | null> = Promise.resolve(null);

  constructor(ctx: OperationContext, input: ReadSourcesInput, report: ReportBytes, mayReuse: boolean) {
    const { stack, payloads, writer, waits, reusable, note = () => {} } = input;
    const [{ deps }, { signal }] = [ctx, waits];
    const listLiveWriters = (entry: SourceToRead): readonly string[] => this.#listLiveWriters(entry);
    this.#ctx = ctx;
    this.#input = input;
    this.#modes = input.modes;
    this.#copyContext = {
      deps,
      stack,
      payloads,
      writer,
      waits,
      reusable,
      mayReuse,
      soughtNames: input.soughtNames,
      signal,
      note,
      onStep: input.onStep,
      report,
      listLiveWriters,
    };
  }

  async run<T>(finish: Finish<T>): Promise<SourcesRead<T>> {
    const { turn } = this.#input;
    let endingRead: Promise<void> | undefined;
    try {
      await this.#prepare();
      this.#setMode([...(await this.#input.findServersToStop(this.#lacksNames)).keys()], 'stop');
      const changed = await this.#copyUntilStill();
      if (this.#isRunningWith('auto') && !this.#isRunningWith('stop', 'pause') && changed.length === 0) {
        this.#killed = await this.#findKilledServices();
        await this.#input.onRead?.();
      } else await this.#completeDuringStop(changed);
      this.#input.onDowntimeEnd?.();
      for (const copy of this.#deferred) if (!(await copy.confirm())) await copy.complete(false);
      // A container may have started during the read.
      await this.#addOtherWriters();
      await this.#addHealedServices();
      const describe = await finish(replaceAuto(this.#modes, 'none'), this.#lacksNames);
      endingRead = this.restarting.then(this.#input.confirmRead).then(() => turn.endRead());
      endingRead.catch(() => {});
      // Store the copies while the services become healthy.
      const records: PayloadRecord[] = [];
      for (const copy of this.#copies) records.push(this.#markWriters(copy, await copy.store()));
      for (const copy of this.#copies) await copy.offerForReuse(this.#listAutoWriters(copy).length > 0);
      const result = await describe(records);
      await endingRead;
      return { result, records, restartFault: await this.restarting };
    } finally {
      await Promise.allSettled([this.restarting, endingRead, ...this.#copies.map((copy) => copy.close())]);
    }
  }

  /** Makes the first copies, while all services run. */
  async #prepare(): Promise<void> {
    const { sources, move } = this.#input;
    this.#running = new Set(await this.#listRunningServices());
    // If no service with `auto` is running, treat them all as `stop`, which costs nothing then and needs no scan.
    if (!this.#isRunningWith('auto')) this.#modes = replaceAuto(this.#modes, 'stop');
    this.#assertMayQuiesce();
    const isStopCertain = this.#isRunningWith('stop', 'pause');
    const isAuto = this.#isRunningWith('auto');
    if (move !== undefined || !(isAuto || isStopCertain)) this.#input.onDowntimeEnd?.();
    await this.#addOtherWriters();
    const beforeStop: CopyTiming = move === undefined ? 'before-stop' : 'before-move';
    const timing: CopyTiming = isAuto ? 'while-still' : isStopCertain ? beforeStop : 'directly';
    this.#copies = sources.map((entry) => {
      // Read data after the downtime if all its writers keep running anyway, unless some service is set to `stop` or
      // `pause`. An operator may stop one service so that another one, which keeps running, has nothing to write.
      const isDeferred = isAuto && !isStopCertain && entry.services.every((name) => this.#getMode(name) === 'none');
      const copy = new SourceCopy(entry, isDeferred ? 'directly' : timing, this.#copyContext);
      if (isDeferred) this.#deferred.add(copy);
      return copy;
    });
    const slots = new Semaphore(SCANS_AT_ONCE);
    const scans = this.#copies.map((copy) => slots.run(() => copy.scanAhead()));
    const prepareAll = async (): Promise<void> => {
      for (const [index, copy] of this.#copies.entries()) await copy.prepare(scans[index]!);
    };
    await awaitAll([prepareAll(), ...scans]);
  }

  /**
   * Copies changed data again, up to `RETRIES` times, while all services run. Returns the copies that still differ from
   * the live data.
   */
  async #copyUntilStill(): Promise<readonly SourceCopy[]> {
    const watched = this.#copies.filter(({ isWatched }) => isWatched);
    let changed = await findChanged(watched);
    for (let retry = 0; retry < RETRIES && changed.length > 0; retry++) {
      let hasCopied = false;
      for (const copy of changed) if (await copy.copyAgain(this.#listAutoWriters(copy).length > 0)) hasCopied = true;
      // All copies must match their data at one moment after the newest copy, so the unchanged data is scanned again
      // too.
      if (hasCopied) changed = await findChanged(watched);
    }
    return changed;
  }

  /**
   * Stops the writers, brings the copies of their data up to date, and returns once the services have been started
   * again. `changed` are the copies that are known to differ from the live data.
   */
  async #completeDuringStop(changed: readonly SourceCopy[]): Promise<void> {
    const { stack, move, turn, signal, note } = this.#input;
    let pending = this.#copies.filter((copy) => !this.#deferred.has(copy));
    const mayStop = this.#isRunningWith('stop', 'pause', 'auto');
    if (mayStop || move !== undefined) for (const copy of this.#copies) await copy.assertReadable();
    const stoppable = [...this.#modes].flatMap(([service, mode]) => (mode === 'none' ? [] : service));
    // A move replaces the containers anyway.
    if (move === undefined) this.#irreplaceable = await this.#input.findIrreplaceable(stoppable);
    // Keep heals away from all services that may be stopped, even later on, because the downtime must not wait for a
    // heal.
    await turn.keepFromHeals(stoppable);
    await this.#addHealedServices();
    // A heal may have started a service that was down when the backup began.
    if (this.#input.mustKeepServing)
      this.#running = new Set([...this.#running, ...(await this.#listRunningServices())]);
    const started = Promise.withResolvers<void>();
    try {
      do {
        await this.#stopWriters(changed);
        const isDowntime = move === undefined && this.#isRunningWith('stop', 'pause');
        const isQuiet = (copy: SourceCopy): boolean => this.#listAutoWriters(copy).length === 0;
        // The scans of large data that has not changed run beside the copies of the data that has.
        const updated = pending.filter((copy) => isQuiet(copy) && copy.needsUpdate);
        const update = async (): Promise<void> => {
          for (const copy of updated) await copy.complete(isDowntime);
        };
        const [stale] = await awaitAll([findChanged(pending.filter((copy) => !updated.includes(copy))), update()]);
        // A backup that starts over stops the services again, and they then have nothing left to save.
        await this.#stop?.conclude();
        for (const copy of stale) copy.assertWorthReading();
        for (const copy of stale.filter(isQuiet)) await copy.complete(isDowntime);
        // The archive shows the moment of the last stop, so after a further stop, all data that can still change is
        // scanned again.
        pending = pending.filter((copy) => !isQuiet(copy));
        changed = stale.filter((copy) => !isQuiet(copy));
      } while (changed.length > 0);
      await this.#input.onRead?.();
    } finally {
      this.#stop?.close();
      // Use a fresh signal: the services must be restarted even if the backup was cancelled.
      const options = { signal: new AbortController().signal, note, onStarted: started.resolve, cancelWait: signal };
      if (move === undefined) this.restarting = restartQuiesced(this.#ctx, stack, { ...options, mayRetry: true });
      await Promise.race([started.promise, this.restarting]);
    }
  }

  /**
   * Quiesces the services that are set to `stop` or `pause`, and those with `auto` that can write to the changed data.
   */
  async #stopWriters(changed: readonly SourceCopy[]): Promise<void> {
    const { stack, signal, move, note } = this.#input;
    const writers = changed.flatMap((copy) => this.#listAutoWriters(copy));
    for (const copy of changed)
      if (this.#listAutoWriters(copy).length > 0) this.#keptChanging.set(copy, copy.changedPaths);
    this.#setMode(writers, 'stop');
    this.#assertMayQuiesce();
    const due = [...replaceAuto(this.#modes, 'none')].filter(([name]) => !this.#quiesced.has(name));
    const names = due.flatMap(([name, mode]) => (mode === 'none' ? [] : name));
    for (const name of names) this.#quiesced.add(name);
    const irreplaceable = names.filter((name) => this.#irreplaceable.has(name));
    for (const name of irreplaceable) note?.(`warning: ${this.#irreplaceable.get(name)}`);
    this.#setMode(irreplaceable, 'pause');
    const modes = new Map(due.map(([name, mode]) => [name, irreplaceable.includes(name) ? 'pause' : mode]));
    const stopped = names.filter((name) => modes.get(name) === 'stop');
    this.#stop = await this.#input.observeStop(stopped, this.#copies, changed);
    const { onHookFailure } = this.#stop;
    await quiesceStack(this.#ctx, stack, modes, { signal, move, note, irreplaceable, onHookFailure });
    if (names.some((name) => this.#running.has(name))) this.#input.onDowntime?.();
    this.#killed = await this.#findKilledServices();
  }

  #assertMayQuiesce(): void {
    const due = [...this.#running].filter((service) => ['stop', 'pause'].includes(this.#getMode(service)));
    if (this.#input.mustKeepServing && due.length > 0)
      throw createDowntimeFault(due.map((service) => `${this.#getMode(service)} ${service}`).join(' and '));
  }

  #setMode(services: readonly string[], mode: Quiesce): void {
    this.#modes = new Map([...this.#modes].map(([name, before]) => [name, services.includes(name) ? mode : before]));
  }

  #getMode(service: string): QuiesceSetting {
    return this.#modes.get(service) ?? 'none';
  }

  /** Whether a service that ran when the backup began has one of these modes. */
  #isRunningWith(...modes: readonly QuiesceSetting[]): boolean {
    return this.#running.values().some((service) => modes.includes(this.#getMode(service)));
  }

  /** Names the services with `auto` that can write to the data and have not been stopped. */
  #listAutoWriters({ entry }: SourceCopy): readonly string[] {
    return entry.services.filter((service) => this.#getMode(service) === 'auto');
  }

  #listLiveWriters({ source, services }: SourceToRead): readonly string[] {
    const own = services.filter((service) => this.#running.has(service) && this.#getMode(service) === 'none');
    return [...new Set([...own, ...(this.#otherWriters.get(source) ?? [])])];
  }

  async #addOtherWriters(): Promise<void> {
    for (const [source, names] of await this.#input.findOtherWriters())
      this.#otherWriters.getOrInsert(source, []).push(...names);
  }

  /** A heal may start a service that the backup does not stop, which then writes during the read. */
  async #addHealedServices(): Promise<void> {
    const isDown = (service: string): boolean => this.#getMode(service) === 'none' && !this.#running.has(service);
    if (this.#input.sources.some(({ services }) => services.some(isDown)))
      this.#running = new Set([...this.#running, ...(await this.#listRunningServices())]);
  }

  async #listRunningServices(): Promise<readonly string[]> {
    const { stack, project, signal } = this.#input;
    if (isSwarmStack(this.#ctx, stack)) return listActiveServiceKeys(this.#ctx, project, signal);
    const containers = await observeProjectContainers(this.#ctx, project);
    return containers.flatMap(({ state, service }) => (state === 'running' || state === 'restarting' ? service : []));
  }

  /**
   * Lists the services that were killed, as Docker does with one that does not stop within `stop_grace_period`. On
   * Swarm the list is empty, because Swarm keeps no record of a task that it stopped.
   */
  async #findKilledServices(): Promise<ReadonlySet<string>> {
    const { stack, project, sources } = this.#input;
    if (isSwarmStack(this.#ctx, stack) || sources.every(({ services }) => services.length === 0)) return new Set();
    const containers = listProjectContainers(await this.#ctx.observer.observe([project]), project);
    return new Set(
      containers.flatMap(({ service, oneOff, exitCode }) =>
        !oneOff && KILLED_EXIT_CODES.has(exitCode) ? service : [],
      ),
    );
  }

  #markWriters(copy: SourceCopy, stored: PayloadRecord): PayloadRecord {
    const killed = copy.entry.services.filter((service) => this.#killed.has(service));
    const keptChanging = this.#keptChanging.get(copy);
    const record = { ...stored, ...(killed.length > 0 && { killed }), ...(keptChanging && { keptChanging }) };
    if (this.#listAutoWriters(copy).length === 0) return record;
    // Drop the list of live writers. The scans have shown that nobody wrote, not even a writer that a backup never
    // stops.
    const { live: _live, ...still } = record;
    return { ...still, heldStill: true };
  }
}
