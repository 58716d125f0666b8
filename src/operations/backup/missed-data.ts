// Finds the data that a backup misses although it reads every mount: a database or uploads in a container itself, the
// log of a database file that is mounted alone, and data that has vanished. A manifest lists each as an uncovered
// mount.
import { posix } from 'node:path';
import type { MountCoverage } from '../../core/archive/coverage.ts';
import { IN_CONTAINER, VANISHED } from '../../core/archive/wholeness.ts';
import { hasPendingFrames, WAL_INDEX_BYTES } from '../../core/databases/file-formats.ts';
import { RUNNING } from '../../core/diff/containers.ts';
import { toSafeLine } from '../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { matchesAnyGlob } from '../../core/spec/backup-selection.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { isExpendable } from '../../core/storage/expendable.ts';
import { formatAcknowledge } from '../../core/storage/record.ts';
import { findRestarted, listDataUsers, listWatchableUses, type WatchedUse } from '../../core/storage/watched-data.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { observeClusterHosts } from '../runtime/swarm/data/task-storage.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { formatDisposable, isDisposable, listKeptData } from '../start-check/data-in-container.ts';
import { recordVanished } from '../start-check/manual-start.ts';
import { awaitsData, formatLoss } from '../storage/describe-vanished.ts';
import { examineStorage } from '../storage/examine-storage.ts';
import { identifyStorage } from '../storage/identify-storage.ts';
import { describeLayerData } from '../storage/layer-data.ts';
import { readWatchedData } from '../storage/vanished-data.ts';
import type { DataLocation } from './capture/data-location.ts';
import { getNodePaths } from './capture/host-roots.ts';

const READ_TIMEOUT_MS = 10_000;

export interface MissedDataQuery {
  readonly subject: HookSubject;
  readonly settings: BackupConfig;
  readonly capture: { readonly mounts: readonly MountCoverage[]; readonly locations: readonly DataLocation[] };
  readonly signal: AbortSignal;
}

interface ServiceContainer {
  /** Those of the node that has the container. */
  readonly deps: Dependencies;
  readonly service: string;
  readonly container: ObservedContainer;
  readonly extension: { readonly disposable?: readonly string[] } | undefined;
}

export interface ContainerData {
  readonly unmounted: readonly MountCoverage[];
  /** Lists the logs that have rows which their database file lacks. Call it before a stopped service starts again. */
  listMissedLogs(): Promise<readonly MountCoverage[]>;
}

/** Call this before any service stops, because a stop on Swarm deletes the container. */
export async function inspectContainerData(ctx: OperationContext, query: MissedDataQuery): Promise<ContainerData> {
  const containers = await listServiceContainers(ctx, query);
  const unmounted = await Promise.all(containers.map((target) => listContainerData(query, target)));
  const looks = await Promise.all(
    containers.flatMap((target) => listLoneFiles(query, target).map((file) => watchLog(query, target, file))),
  );
  return {
    unmounted: unmounted.flat(),
    listMissedLogs: async () => (await Promise.all(looks.map((look) => look()))).flat(),
  };
}

/** What a completed one-shot has left in its container is no data of the stack. */
async function listServiceContainers(
  ctx: OperationContext,
  { subject, signal }: MissedDataQuery,
): Promise<readonly ServiceContainer[]> {
  const { project, swarm, services } = subject.resolved.desired;
  const { extensions } =
    subject.stack.layout.kind === 'app'
      ? renderDeclaration(subject.stack, subject.snapshot)
      : await readNewestDeclaration(ctx, subject);
  const describe = (deps: Dependencies, service: string, container: ObservedContainer): ServiceContainer => ({
    deps,
    service,
    container,
    extension: extensions[service],
  });
  if (swarm)
    return (await observeClusterHosts(ctx, await ctx.deps.swarm.observe(signal), signal)).flatMap((host) =>
      host.index.observed.containers
        .filter(({ labels, state }) => labels[NAMESPACE_LABEL] === project && RUNNING.has(state))
        .map((container) => {
          const service = container.labels['com.docker.swarm.service.name']?.slice(project.length + 1) ?? '';
          return describe(host.ctx.deps, service, container);
        })
        .filter(({ service }) => services.some(({ name }) => name === service)),
    );
  const roles = ctx.deps.store.applied(subject.stack.name)?.roles ?? {};
  const isOneShot = (service: string): boolean =>
    roles[service] === 'completed' || services.some(({ name, oneShot }) => name === service && oneShot);
  return (await observeProjectContainers(ctx, project))
    .filter(({ oneOff, state, service }) => !oneOff && state !== 'created' && !isOneShot(service))
    .map((container) => describe(ctx.deps, container.service, container));
}

/** A commit that changes only settings deploys nothing, so they come from the newest commit that has the stack. */
async function readNewestDeclaration(ctx: OperationContext, { stack }: HookSubject): Promise<HookSubject['stack']> {
  return (await readCurrentFleet(ctx).catch(ignoreFault))?.fleet.stacks.get(stack.name) ?? stack;
}

async function listContainerData(
  { subject, settings }: MissedDataQuery,
  target: ServiceContainer,
): Promise<readonly MountCoverage[]> {
  const { service, extension } = target;
  const found = (await listKeptData(subject, target, extension?.disposable ?? [])).filter(
    ({ path }) => !matchesAnyGlob(settings.volumes?.exclude ?? [], { kind: 'anonymous', name: `${service}:${path}` }),
  );
  const paths = found.map(({ path }) => path);
  return found.map((data) => ({
    service,
    target: toSafeLine(data.path),
    type: 'anonymous-volume',
    source: `${service}:${toSafeLine(data.path)}`,
    status: 'uncovered',
    reason: IN_CONTAINER,
    detail: `${describeLayerData(data)} of ${service} is in its container, outside all mounts`,
    help: `commit a mount for it, and the held deploy says how to copy the data there; if it is disposable, ${formatDisposable(service, extension, paths)}`,
  }));
}

/** Lists the archived files that the container mounts alone, so that a log beside them lies in the container itself. */
function listLoneFiles(
  { capture }: MissedDataQuery,
  { service, container, extension }: ServiceContainer,
): readonly MountCoverage[] {
  const isFolder = (source: string): boolean =>
    capture.locations.some((data) => data.source === source && data.capture && data.capture.source.kind !== 'file');
  const hasMountedLog = (target: string): boolean =>
    container.mounts.some(({ kind, destination }) => kind !== 'tmpfs' && isWithin(`${target}-wal`, destination));
  return capture.mounts
    .filter((mount) => mount.service === service && mount.status === 'captured' && !isFolder(mount.source))
    .filter(({ target }) => !hasMountedLog(target) && !isDisposable(extension?.disposable ?? [], target));
}

/** Returns a function that tells whether the file, as it is by then, lacks rows of its write-ahead log. */
async function watchLog(
  { subject }: MissedDataQuery,
  { deps, service, container }: ServiceContainer,
  file: MountCoverage,
): Promise<() => Promise<readonly MountCoverage[]>> {
  const read = (suffix: string, maxBytes: number) =>
    deps.engine
      .readFileStart(container.id, file.target + suffix, maxBytes, AbortSignal.timeout(READ_TIMEOUT_MS))
      .catch(ignoreFault);
  const isPending = async (): Promise<boolean> => {
    const log = await read('-wal', 0);
    return log !== null && hasPendingFrames(log.sizeBytes, (await read('-shm', WAL_INDEX_BYTES))?.bytes);
  };
  const readChangeTime = async (): Promise<number | undefined> => {
    const hostFiles = deps.hostFiles.forMount(file.source) ?? deps.hostFiles;
    if (hostFiles instanceof Fault) return undefined;
    return (await (await getNodePaths({ hostFiles })).stat(file.source).catch(ignoreFault))?.changedAtMs;
  };
  // A stop on Swarm deletes the log with its container, so only a change of the file shows that the rows got there.
  const pendingSinceMs = subject.resolved.desired.swarm && (await isPending()) ? await readChangeTime() : undefined;
  const missed: MountCoverage = {
    ...file,
    status: 'uncovered',
    reason: 'log-in-container',
    detail: `the newest rows of ${file.target} of ${service} are in the log ${posix.basename(file.target)}-wal, outside all mounts`,
    help: `mount a folder with that file instead of the file alone; if ${service} closes its database when it stops, \`quiesce: { ${service}: stop }\` in \`backup\` is enough`,
  };
  return async () =>
    (await isPending()) || (pendingSinceMs !== undefined && pendingSinceMs === (await readChangeTime()))
      ? [missed]
      : [];
}

/** Lists the archived mounts whose data is certainly lost, unless someone has accepted that loss. */
export async function listVanishedMounts(
  ctx: OperationContext,
  { subject, capture }: MissedDataQuery,
  mayRecord: boolean,
): Promise<readonly MountCoverage[]> {
  const { deps } = ctx;
  const { name } = subject.stack;
  const applied = deps.store.applied(name);
  const findMount = ({ service, target }: WatchedUse): MountCoverage | undefined =>
    capture.mounts.find((mount) => mount.service === service && mount.target === target && mount.status === 'captured');
  const { uses, vanished } = readWatchedData(deps, name);
  const watched = mayRecord ? uses.filter((use) => use.identity && findMount(use)) : [];
  if (!applied || watched.length + vanished.length === 0) return [];
  const index = await ctx.observer.observeFor(applied, [name]);
  const isInPlace = async (use: WatchedUse): Promise<boolean> => {
    const { state, identity } = await identifyStorage(deps, { name, index }, use);
    return state === 'present' && identity === use.identity;
  };
  // After a reboot, a backup may be due before any reconcile has looked at the storage.
  const observed = listWatchableUses(applied.desired, index);
  const lost: string[] = [];
  for (const use of watched) {
    if (await isInPlace(use)) continue;
    const { state, isUncertain } = await examineStorage(deps, { name, index }, use, findRestarted(use, uses, observed));
    if ((state === 'missing' || state === 'replaced') && !isUncertain) lost.push(use.service);
  }
  const losses = lost.length > 0 ? await recordVanished(ctx, applied, lost) : vanished;
  const settings = await readNewestDeclaration(ctx, subject);
  const missed: MountCoverage[] = [];
  for (const loss of losses) {
    const mount = findMount(loss.use);
    const isCertain = !loss.isCache && !loss.wasEmpty && !loss.sighting.isUncertain;
    // With `onDataLeft: warn`, the service starts without anyone having accepted the loss.
    const isOpen = loss.notice.isUnplanned || !awaitsData(settings);
    if (!mount || !isCertain || !isOpen || isExpendable(applied.desired, loss.use)) continue;
    // A later commit may have mounted other storage there, which is not lost.
    if (listDataUsers(applied.desired, loss.use).length === 0 || (await isInPlace(loss.use))) continue;
    const help = `${loss.advice}; bring the data back, or run \`${formatAcknowledge(name)}\` to go on without it`;
    missed.push({ ...mount, status: 'uncovered', reason: VANISHED, detail: formatLoss(loss), help });
  }
  return missed;
}
