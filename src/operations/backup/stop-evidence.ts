// Learns from the stops of a backup which services with `quiesce: auto` save data on exit, and stores that evidence.
import { formatPath } from '../../core/archive/auto-quiesce.ts';
import { listExitWrites } from '../../core/archive/exit-writes.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { PayloadFingerprint, PayloadSource } from '../../ports/payloads.ts';
import type { StopEvidence } from '../../state/records/quiesce.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { watchExitCodes } from '../lifecycle/exit-codes.ts';
import type { RunningContainer } from '../lifecycle/running-containers.ts';
import type { DataLocation } from './capture/data-location.ts';
import type { SourceCopy } from './copies/source-copy.ts';

/**
 * The exit codes of a program that has ended by itself, or by SIGHUP, SIGINT, SIGQUIT or SIGTERM. A Go program that does
 * not handle the signal exits with 2 if it is the container's first process.
 */
const ORDERLY_EXIT_CODES: ReadonlySet<number> = new Set([0, 2, 129, 130, 131, 143]);
const KILLED_EXIT_CODE = 137;
const MAX_NAMED_FILES = 3;
const MAX_PATH_LENGTH = 200;
/**
 * A new installation is usually backed up before anyone uses it, and a server that saves only unsaved changes then saves
 * nothing. So a stop within this time of the first write is repeated once, when as much time has passed.
 */
const NEW_DATA_MS = 3 * 86_400_000;
/**
 * A stop may have come at an idle moment, and a new version or setting may begin to hold data back, so no proof lasts
 * for good. An update does not end the proof at once, or a service that is updated daily would be stopped every night.
 */
const PROOF_DAYS = { unchanged: 30, updated: 7 } as const;

const findHash = ({ store }: Dependencies, stack: string, service: string): string =>
  store.applied(stack)?.desired.services.find(({ name }) => name === service)?.hash ?? '';

/** Returns the stored evidence about the service, without a proof that is due to be repeated. */
export function readStopEvidence(deps: Dependencies, stack: string, service: string): StopEvidence | null {
  const { state, clock } = deps;
  const evidence = state.stack.stopEvidence.get(`${stack}/${service}`);
  if (evidence?.killedWith !== undefined && evidence.killedWith !== findHash(deps, stack, service))
    return { ...evidence, unchanged: [], doubt: 'it was killed, and it has been updated since' };
  if (evidence?.proven) {
    const days = evidence.proven.hash === findHash(deps, stack, service) ? PROOF_DAYS.unchanged : PROOF_DAYS.updated;
    // A proof that was dated by a clock that ran ahead must end too.
    if (Math.abs(clock.nowMs() - evidence.proven.atMs) >= days * 86_400_000) return { ...evidence, unchanged: [] };
  }
  if (evidence?.recheckAtMs === undefined || clock.nowMs() < evidence.recheckAtMs) return evidence;
  return { ...evidence, unchanged: [], doubt: evidence.doubt ?? 'its data was new, so it may not have been in use' };
}

/** Lists where a service can write to data that the backup reads, by the paths in its containers. */
export const listWrittenMounts = (
  locations: readonly DataLocation[],
  service: string,
): readonly { readonly target: string; readonly source: PayloadSource }[] =>
  locations.flatMap(({ capture, mounts }) => {
    if (!capture?.services.includes(service)) return [];
    const own = mounts.filter((mount) => mount.service === service && mount.isWritable);
    // A service that mounts only a part of a folder is among its writers, but not among its mounts.
    const targets = own.length > 0 ? own.map(({ target }) => target) : [capture.location.name];
    return targets.map((target) => ({ target, source: capture.source }));
  });

/** Names a file that the service was seen to save on exit, unless the service has lost that mount since. */
export function describeExitSave(evidence: StopEvidence | null, targets: readonly string[]): string | null {
  const saved = Object.entries(evidence?.saved ?? {}).filter(([target]) => targets.includes(target));
  const names = saved.flatMap(([target, paths]) => paths.map((path) => (path === '.' ? target : path)));
  if (names.length === 0) return null;
  return `an earlier stop has shown that it saves data on exit: ${names.slice(0, MAX_NAMED_FILES).map(formatPath).join(', ')}`;
}

export interface ObservedStop {
  /** Call this for a service whose `pre_stop` hook has failed. */
  onHookFailure(service: string): void;
  /** Stores the evidence, and closes the observation. Call this after the scans of the stop, before the restart. */
  conclude(): Promise<void>;
  close(): void;
}

export interface StopObserverInput {
  readonly stack: string;
  readonly project: string;
  readonly locations: readonly DataLocation[];
  /** Lists the containers of those services whose stop could teach something. */
  readonly listCandidates: (services: readonly string[]) => Promise<readonly RunningContainer[]>;
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
}

/** What one stop did to one volume or folder. `written` is null if the scans cannot tell. */
interface Comparison {
  readonly written: readonly string[] | null;
  readonly hasContent: boolean;
  /** Whether the stop changed files that were changing anyway. */
  readonly isBlurred: boolean;
  readonly oldestChangeMs: number;
}

/** Call this right before `services` are stopped. `busy` are the copies whose data did not hold still. */
export async function observeStop(
  ctx: OperationContext,
  input: StopObserverInput,
  services: readonly string[],
  copies: readonly SourceCopy[],
  busy: readonly SourceCopy[],
): Promise<ObservedStop> {
  const { stack, project, locations, signal, note } = input;
  const store = ctx.deps.state.stack.stopEvidence;
  const containers = await input.listCandidates(services);
  const exits = await watchExitCodes(ctx, stack, project, containers, signal);
  const before = new Map(
    copies.map((copy) => [
      copy.entry.source,
      { copy, scan: copy.latestScan, changing: busy.includes(copy) ? new Set(copy.changedDataFiles) : null },
    ]),
  );
  const failedHooks = new Set<string>();
  // No scan tells a checkpoint from new rows, so the databases are read too, until their service has its proof.
  const digests = new Map<PayloadSource, ReadonlyMap<string, string> | null>();
  for (const { service } of containers) {
    const proven = readStopEvidence(ctx.deps, stack, service)?.unchanged ?? [];
    for (const { target, source } of listWrittenMounts(locations, service)) {
      const { copy, scan, changing } = before.get(source) ?? {};
      const paths = scan?.dataFiles.databases?.filter((path) => !changing?.has(`${path}-wal`)) ?? [];
      if (copy && paths.length > 0 && !proven.includes(target) && !digests.has(source))
        digests.set(source, await copy.digestDatabases(paths).catch(ignoreFault));
    }
  }

  /** Lists the databases that have taken a commit during the stop. Returns null if they could not be read. */
  async function listCommitted(copy: SourceCopy): Promise<readonly string[] | null> {
    if (!digests.has(copy.entry.source)) return [];
    const earlier = digests.get(copy.entry.source);
    const later = earlier && (await copy.digestDatabases([...earlier.keys()]).catch(ignoreFault));
    return later ? [...earlier.keys()].filter((path) => later.get(path) !== earlier.get(path)) : null;
  }

  async function compare(source: PayloadSource, isFirstStop: boolean): Promise<Comparison> {
    const { copy, scan = null, changing = null } = before.get(source) ?? {};
    // The backup scans data that held still during the stop anyway. Busy data seldom proves anything, so only the first
    // stop spends downtime on a scan of it.
    const after = copy && scan ? await copy.scanAfter(scan, isFirstStop || changing === null) : null;
    const committed =
      copy && after && after.dataFiles.digest !== scan?.dataFiles.digest ? await listCommitted(copy) : [];
    return compareScans(scan, after, changing, committed);
  }

  async function judge(service: string, exitCodes: ReadonlyMap<string, number>): Promise<void> {
    const previous = readStopEvidence(ctx.deps, stack, service);
    const mounts: (Comparison & { readonly target: string })[] = [];
    for (const { target, source } of listWrittenMounts(locations, service))
      mounts.push({ target, ...(await compare(source, previous === null)) });
    const saved = mounts.flatMap(({ target, written }) =>
      written?.length
        ? [[target, written.slice(0, MAX_NAMED_FILES).map((path) => path.slice(-MAX_PATH_LENGTH))] as const]
        : [],
    );
    const own = containers.filter((container) => container.service === service);
    const doubt = failedHooks.has(service) ? 'its `pre_stop` hook failed' : findDoubt(own, exitCodes, mounts);
    const proven = doubt === null && saved.length === 0 ? mounts.map(({ target }) => target) : [];
    const recheckAtMs =
      proven.length > 0 ? scheduleRecheck(previous, mounts, ctx.deps.clock.nowMs()) : previous?.recheckAtMs;
    const isKilled = own.some(({ id }) => exitCodes.get(id) === KILLED_EXIT_CODE);
    const hasNewProof = proven.some((target) => !previous?.unchanged.includes(target));
    const stop = { atMs: ctx.deps.clock.nowMs(), hash: findHash(ctx.deps, stack, service) };
    const killedWith = isKilled && hasNewProof ? stop.hash : previous?.killedWith;
    store.put(`${stack}/${service}`, {
      saved: { ...previous?.saved, ...Object.fromEntries(saved) },
      unchanged: [...new Set([...(previous?.unchanged ?? []), ...proven])],
      ...(recheckAtMs !== undefined && { recheckAtMs }),
      ...(killedWith !== undefined && (isKilled || proven.length === 0) && { killedWith }),
      ...dateProof(previous, stop, { hasNewProof, isKilled }),
      ...(doubt !== null && { doubt }),
    });
    if (saved.length > 0) note(`${service} saved data on exit, so every backup will stop it`);
    else if (hasNewProof)
      note(
        `${service} saved nothing on exit, so later backups leave it running while its data holds still${recheckAtMs === undefined ? '' : '; its data is new, so one more stop in three days will check that'}`,
      );
  }

  return {
    onHookFailure: (service) => void failedHooks.add(service),
    async conclude() {
      const exitCodes = await exits.read();
      exits.close();
      for (const service of new Set(containers.map(({ service }) => service))) await judge(service, exitCodes);
    },
    close: exits.close,
  };
}

/** A service that had to be killed saves nothing until an update, so its proof gets no date and does not age. */
function dateProof(
  previous: StopEvidence | null,
  stop: NonNullable<StopEvidence['proven']>,
  { hasNewProof, isKilled }: { readonly hasNewProof: boolean; readonly isKilled: boolean },
): Pick<StopEvidence, 'proven'> {
  if (hasNewProof) return isKilled ? {} : { proven: stop };
  return previous?.proven ? { proven: previous.proven } : {};
}

/** Returns when a stop that has saved nothing is to be repeated early. Only a service's first proof ever is. */
function scheduleRecheck(
  previous: StopEvidence | null,
  mounts: readonly Comparison[],
  nowMs: number,
): number | undefined {
  if (previous?.recheckAtMs !== undefined) return nowMs < previous.recheckAtMs ? previous.recheckAtMs : undefined;
  const isNew = mounts.every(({ oldestChangeMs }) => nowMs - oldestChangeMs < NEW_DATA_MS);
  return isNew && !previous?.unchanged.length && !previous?.proven ? nowMs + NEW_DATA_MS : undefined;
}

/**
 * `changing` are the files that changed while the service ran, or null if the data held still. `committed` are the
 * databases whose change was more than a checkpoint.
 */
function compareScans(
  before: PayloadFingerprint | null,
  after: PayloadFingerprint | null,
  changing: ReadonlySet<string> | null,
  committed: readonly string[] | null,
): Comparison {
  if (!before || !after || !committed) return { written: null, hasContent: true, isBlurred: false, oldestChangeMs: 0 };
  const { hasContent, databases = [], oldestChangeMs = 0 } = before.dataFiles;
  const all = [...committed, ...listExitWrites(before.dataFiles, after.dataFiles)];
  const written = all.filter((path) => !changing || (path !== '.' && !changing.has(path)));
  const isBlurred = written.length < all.length || databases.some((path) => changing?.has(`${path}-wal`));
  return { written, hasContent, isBlurred, oldestChangeMs };
}

/** Returns why a stop that saved nothing does not show that the service never does, or null. */
function findDoubt(
  containers: readonly RunningContainer[],
  exitCodes: ReadonlyMap<string, number>,
  mounts: readonly Comparison[],
): string | null {
  for (const { id, isReady } of containers) {
    const code = exitCodes.get(id);
    if (code === undefined) return 'its exit code is unknown';
    if (code !== KILLED_EXIT_CODE && !ORDERLY_EXIT_CODES.has(code)) return `it exited with code ${code}`;
    if (!isReady) return 'it was not healthy';
  }
  if (mounts.some(({ written }) => written === null)) return 'its files could not be compared';
  if (mounts.some(({ isBlurred }) => isBlurred)) return 'its files were changing anyway';
  return mounts.some(({ hasContent }) => hasContent) ? null : 'it had no data yet';
}
