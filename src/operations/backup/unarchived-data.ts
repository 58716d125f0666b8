// Finds the data that an update can change, and that the backup before it lacks although nobody has excluded it.

import { listUncoveredMounts, type MountCoverage, type Verdict } from '../../core/archive/coverage.ts';
import { VANISHED } from '../../core/archive/wholeness.ts';
import { readAddresses } from '../../core/databases/addresses.ts';
import { listDatabaseServers } from '../../core/databases/servers.ts';
import type { Cause, Change, Repair } from '../../core/diff/change.ts';
import { isOneShot } from '../../core/diff/one-shots.ts';
import { Fault } from '../../core/fault.ts';
import { findCommand, flattenActions } from '../../core/hook/action.ts';
import { parseJobMount } from '../../core/hook/mount.ts';
import { matchesAnyGlob } from '../../core/spec/backup-selection.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import { listWritableSources, mayMountPath } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { classifyMount } from '../../core/storage/expendable.ts';
import { isUnnamed, type Location, overlaps } from '../../core/storage/location.ts';
import { listServiceUses } from '../../core/storage/service-uses.ts';
import { getBackupSettings } from '../archive/backup-settings.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { FindUnarchivedData, OperationContext } from '../context.ts';
import { findDuePhases, renderPhaseActions } from '../hooks/due-phases.ts';
import { optsOut } from '../hooks/stack-safeguards.ts';
import { findUsedDatabases } from '../links/database-uses.ts';
import { listHostNames, loadSettingTexts } from '../links/host-names.ts';
import { listJobMounts } from '../mounted-files/stack-mounts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import type { DataLocation } from './capture/data-location.ts';
import { isFilled } from './capture/is-filled.ts';
import { type NextBackup, planNextBackup } from './capture/plan-capture.ts';

/** Such data is lost already, ends with its Swarm task whatever the update does, or is not the deployed version's. */
const BEYOND_BACKUPS: readonly string[] = [VANISHED, 'ends-with-task', 'undeployed-service'];

/** The cure for such a gap is another mount, so the update that brings that mount must not be held. */
const CURED_BY_MOUNT: readonly string[] = ['behind-link', 'log-in-container', 'whole-repository'];

const STARTS: readonly Repair[] = ['create', 'recreate', 'update', 'restart', 'start'];
/** With these causes, a service only starts again as it was. */
const UNCHANGED: readonly Cause[] = ['dependency-anew', 'parent-recreated', 'network-changed', 'scaled-up', 'stopped'];

/** What an update runs that may change data. */
interface Writers {
  /** The changed services, and those in which a hook runs a command or whose settings a job inherits. */
  readonly services: readonly string[];
  /** Those of `services` whose mounts are used, which is not so for a job with mounts of its own. */
  readonly mounting: readonly string[];
  /** What the jobs mount writable on their own. */
  readonly locations: readonly Location[];
  /** The commands and variables of the hooks. */
  readonly texts: readonly string[];
}

interface Options {
  readonly signal: AbortSignal;
  /** The mounts of the archive, once it is taken. A backup may find a gap that its plan does not show. */
  readonly archived?: readonly MountCoverage[] | undefined;
}

export const createCoverageCheck =
  (ctx: OperationContext): FindUnarchivedData =>
  async (update, subject, signal) => {
    if ('archive' in subject) {
      const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, subject.archive);
      const archived = listUncoveredMounts(manifest);
      return archived.length > 0 ? listUnarchivedData(ctx, update, { signal, archived }) : [];
    }
    const providers = subject.stacks.filter((stack) => stack !== update.name);
    return [
      ...(subject.stacks.includes(update.name) ? await listUnarchivedData(ctx, update, { signal }) : []),
      ...(await listUnarchivedDatabases(ctx, update, providers, signal)),
    ];
  };

/** Lists what the backup of the updated stack lacks. A backup that cannot be planned reports its own error. */
async function listUnarchivedData(
  ctx: OperationContext,
  update: EvaluatedStack,
  options: Options,
): Promise<readonly Stake[]> {
  const { services } = update.resolved.desired;
  const optOuts = getBackupSettings(update.stack).volumes?.exclude ?? [];
  return listStakes(ctx, update.name, options, async (data, { reason }) => {
    if (matchesAnyGlob(optOuts, data.location)) return false;
    if (CURED_BY_MOUNT.includes(reason) && !services.some((one) => mayMountPath(one, (path) => path === data.source)))
      return false;
    const writers = listWriters(update);
    return canWriteFiles(update, writers, data) || canWriteRows(ctx, update, writers, data);
  });
}

/** Lists the files of the database servers in `providers` that the update uses, and that their backups lack. */
async function listUnarchivedDatabases(
  ctx: OperationContext,
  update: EvaluatedStack,
  providers: readonly string[],
  signal: AbortSignal,
): Promise<readonly Stake[]> {
  if (providers.length === 0 || !update.applied) return [];
  const { services, texts } = listWriters(update);
  const uses = (await findUsedDatabases(ctx, update.applied, signal, update)).filter((use) =>
    use.services.length === 0 ? texts.length > 0 : use.services.some((service) => services.includes(service)),
  );
  const stakes: Stake[] = [];
  for (const name of providers) {
    const servers = uses.flatMap(({ provider, server }) => (provider === name ? server : []));
    const holdsRows = async ({ mounts }: DataLocation): Promise<boolean> =>
      mounts.some(({ service, isWritable }) => isWritable && servers.includes(service));
    if (servers.length > 0) stakes.push(...(await listStakes(ctx, name, { signal }, holdsRows)));
  }
  return stakes;
}

async function listStakes(
  ctx: OperationContext,
  stack: string,
  { signal, archived = [] }: Options,
  isAtRisk: (data: DataLocation, verdict: Verdict) => Promise<boolean>,
): Promise<readonly Stake[]> {
  const next = await planNextBackup(ctx, stack, { purpose: 'backup' }, signal).catch(ignoreUnresolved);
  if (!next) return [];
  const stakes: Stake[] = [];
  for (const data of next.capture.locations) {
    const verdict =
      archived.find(({ source, status }) => source === data.source && status === 'uncovered') ?? data.verdict;
    if (verdict?.status !== 'uncovered' || BEYOND_BACKUPS.includes(verdict.reason)) continue;
    if ((await isAtRisk(data, verdict)) && (await isWorthKeeping(next, data, signal)))
      stakes.push(toStake(next, data, verdict));
  }
  return stakes;
}

function toStake({ subject: { stack } }: NextBackup, { mounts }: DataLocation, verdict: Verdict): Stake {
  const protect = `run \`windlass protect ${stack.name}\` in a checkout of the repository and commit its changes`;
  const isProposed = ['not-included', 'root-not-allowed'].includes(verdict.reason) && !optsOut(stack);
  const help = verdict.help ?? `see \`windlass backups coverage ${stack.name}\``;
  return {
    code: 'BACKUP_INCOMPLETE',
    services: mounts.map(({ service }) => service),
    message: `the backup of ${stack.name} lacks data that the update can change: ${verdict.detail}`,
    cure: isProposed ? `${protect}, or ${help}` : help,
    acceptedBy: 'accept-loss',
  };
}

const locate = (stack: string, source: string): Location =>
  source.startsWith('/')
    ? { kind: 'path', node: getNodeName(stack), path: source }
    : { kind: 'volume', node: getNodeName(stack), name: source };

/** False for caches, logs, the host's own files, what a file browser shows, and storage that is empty or has vanished. */
async function isWorthKeeping(
  { subject, dataCtx: { deps } }: NextBackup,
  { source, mounts }: DataLocation,
  signal: AbortSignal,
): Promise<boolean> {
  const { desired } = subject.resolved;
  const location = locate(subject.stack.name, source);
  const kinds = mounts.map((mount) => classifyMount(desired, { ...mount, location }));
  if (kinds.every((kind) => kind === 'expendable' || kind === 'others')) return false;
  const { vanished = [] } = deps.state.stack.watchedData.get(subject.stack.name) ?? {};
  if (
    vanished.some(({ use }) => mounts.some(({ service, target }) => use.service === service && use.target === target))
  )
    return false;
  const hostFiles = (location.kind === 'path' && deps.hostFiles.forMount(source)) || deps.hostFiles;
  return hostFiles instanceof Fault || isFilled({ ...deps, hostFiles }, source, true, signal);
}

/** Pinning a service to the node of its data is what lets a backup find that data. */
const changesOnlyPlacement = ({ fields }: Change): boolean =>
  fields.length > 0 && fields.every(({ path }) => /placement/i.test(path));

function listWriters(update: EvaluatedStack): Writers {
  const { name, stack, snapshot, applied, attempt, diff, resolved } = update;
  const { desired } = resolved;
  const changed = diff.changes
    .filter((change) => STARTS.includes(change.repair) && !changesOnlyPlacement(change))
    .filter(({ cause, service }) => !UNCHANGED.includes(cause) || isOneShot(applied, service))
    .map(({ service }) => service);
  const { before, after } = findDuePhases(update, attempt);
  const commands = [...before, ...after]
    .flatMap((phase) => flattenActions(renderPhaseActions(stack, snapshot, phase).actions))
    .flatMap((action) => findCommand(action) ?? []);
  const withOwnMounts = commands.flatMap((job) => ('volumes' in job && job.volumes !== null ? job : []));
  const sources = withOwnMounts.flatMap((job) => [
    ...listWritableSources(listJobMounts(job, desired)),
    ...(job.volumes ?? [])
      .flatMap((text) => parseJobMount(text) ?? [])
      .flatMap(({ source, readOnly }) => (!readOnly && desired.volumes.find(({ key }) => key === source)?.name) || []),
  ]);
  const inheriting = commands.filter((command) => !withOwnMounts.some((job) => job === command));
  return {
    services: [...changed, ...commands.flatMap(({ service }) => service ?? [])],
    mounting: [...changed, ...inheriting.flatMap(({ service }) => service ?? [])],
    locations: sources.map((source) => locate(name, source)),
    texts: commands.flatMap(({ command, environment }) => [...(command ?? ['']), ...Object.values(environment)]),
  };
}

function canWriteFiles({ name, resolved, index }: EvaluatedStack, writers: Writers, data: DataLocation): boolean {
  const location = locate(name, data.source);
  const canWrite = (service: string): boolean => {
    const uses = listServiceUses(resolved.desired, index, service);
    if (uses.some((use) => use.isWritable && !isUnnamed(use.location) && isOnSameData(use.location, location)))
      return true;
    // The definition does not tell the source of an anonymous volume, or of a path that contains a secret.
    return data.mounts.some((mount) => {
      if (mount.service !== service || !mount.isWritable) return false;
      const use = uses.find(({ target }) => target === mount.target || target === '(secret)');
      return use ? isUnnamed(use.location) : data.type === 'anonymous-volume';
    });
  };
  return writers.mounting.some(canWrite) || writers.locations.some((other) => isOnSameData(other, location));
}

const isOnSameData = (a: Location, b: Location): boolean =>
  a.kind === 'volume' && b.kind === 'volume' ? a.name === b.name : overlaps(a, b);

/** A migration changes the files of a database without mounting them. */
async function canWriteRows(
  ctx: OperationContext,
  update: EvaluatedStack,
  { services, texts }: Writers,
  data: DataLocation,
): Promise<boolean> {
  const { desired } = update.resolved;
  const servers = listDatabaseServers(desired, update.stack).filter(({ name }) =>
    canWriteFiles(update, { services: [], mounting: [name], locations: [], texts: [] }, data),
  );
  if (servers.length === 0) return false;
  const clients = desired.services.filter(({ name }) => services.includes(name));
  const settings = await Promise.all(clients.map(({ name }) => loadSettingTexts(ctx, update, name)));
  const { words } = readAddresses([...texts, ...settings.flat()]);
  return servers.some(
    (server) =>
      services.includes(server.name) ||
      clients.some(({ dependsOn }) => dependsOn.some(({ service }) => service === server.name)) ||
      listHostNames(desired, server).some((name) => words.has(name)),
  );
}
