// Finds the PostgreSQL servers that a deploy would start on the files of another major version, and holds that deploy.
import { listMounts, type ServiceMount } from '../../core/compose/project.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { listDatabases, needsUpgradeRequest } from '../../core/databases/declared.ts';
import { POSTGRES } from '../../core/databases/postgres.ts';
import {
  describeManualUpgrade,
  formatExactImage,
  formatMount,
  formatUpgradeCommand,
  isDataMount,
  parseMajor,
  readTagMajor,
} from '../../core/databases/upgrade.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { findObservedImage } from '../../core/diff/observed-index.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { createPin, findBuildDigest, findPinnedImage, readAppliedImages } from '../../core/images/pins.ts';
import { withPublishFlag } from '../../core/request/publish-flag.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import type { ImagePin } from '../../core/state/image-pin.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { RestoreRecord } from '../../state/records/restore.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir } from '../stack-paths.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { runTool } from './side-container.ts';

const READ_TIMEOUT_MS = 60_000;

export interface VersionChange {
  readonly service: string;
  /** The major version of the files. */
  readonly from: number;
  readonly to: number;
  /** Absent if the versions were only read from the tags. */
  readonly server?: NewServer;
}

export interface NewServer {
  readonly image: ImagePin;
  readonly user: string;
  readonly dataDirectory: string;
  /** The data directory without a setting in the Compose file. */
  readonly imageDirectory: string;
  /** Null if the image does not declare its version. */
  readonly major: number | null;
  /** Null unless the data directory is in a named volume or a folder. */
  readonly mount: ServiceMount | null;
}

interface CheckOptions {
  readonly signal: AbortSignal;
  /** Whether a container may be started, to ask an image without `PG_MAJOR` for its version. */
  readonly mayRun: boolean;
}

/** Lists the stack's database upgrades that have put the converted files in place, newest first. */
const listUpgrades = ({ state }: Dependencies, stack: string): readonly RestoreRecord[] =>
  state.request.restores
    .list()
    .filter(({ plan, phase }) => plan.upgrade && plan.target === stack && (phase === 'switched' || phase === 'done'))
    .toSorted((a, b) => b.startedAtMs - a.startedAtMs);

/** Returns an upgrade after which no deploy has succeeded. The applied state still names the old server then. */
export function findUnrecordedUpgrade(deps: Dependencies, stack: string): RestoreRecord['plan'] | null {
  const [last] = listUpgrades(deps, stack);
  return last && last.startedAtMs > (deps.store.applied(stack)?.atMs ?? Number.POSITIVE_INFINITY) ? last.plan : null;
}

/**
 * Lists the PostgreSQL services that the deploy gives a new container. A server that Windlass has upgraded counts even
 * if `databases` no longer declares it, because a revert in git may drop the declaration too.
 */
export function listGuardedServers(
  deps: Dependencies,
  { name, stack, diff, resolved, applied }: EvaluatedStack,
): readonly DesiredService[] {
  const repairs = resolved.desired.swarm ? ['create', 'update'] : ['create', 'recreate'];
  const changed = resolved.desired.services.filter((service) =>
    diff.changes.some((change) => change.service === service.name && repairs.includes(change.repair)),
  );
  if (changed.length === 0) return [];
  const declared = listDatabases(stack);
  const upgraded = applied ? listUpgrades(deps, name).map(({ plan }) => plan.upgrade?.service) : [];
  return changed.filter((service) => {
    const database = declared.find((candidate) => candidate.service === service.name);
    return database ? needsUpgradeRequest(database) : upgraded.includes(service.name);
  });
}

/**
 * Lists the servers whose new image has another major version than their files. An image that has yet to be pulled or
 * built is skipped, and the deploy checks again when it has the image.
 */
export async function listVersionChanges(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  options: CheckOptions,
): Promise<readonly VersionChange[]> {
  const changes: VersionChange[] = [];
  for (const service of listGuardedServers(deps, evaluated)) {
    // Compare only the tags on Swarm, whose images are on the workers, and in a preview, which may not read containers.
    const change = evaluated.resolved.desired.swarm
      ? compareTags(evaluated, service)
      : await compareWithFiles(deps, evaluated, service, options).catch(
          (error: unknown) => ignoreCodes('NOT_PREVIEWED')(error) ?? compareTags(evaluated, service),
        );
    if (change && change.from !== change.to) changes.push(change);
  }
  return changes;
}

function compareTags({ applied }: EvaluatedStack, { name, image }: DesiredService): VersionChange | null {
  const from = readTagMajor(applied?.desired.services.find((service) => service.name === name)?.image ?? '');
  const to = readTagMajor(image);
  return from === null || to === null ? null : { service: name, from, to };
}

/** Returns the image that the service's next container gets, if the engine has it. */
export function findNextImage(
  { images, index, resolved: { desired } }: EvaluatedStack,
  service: DesiredService,
): ImagePin | null {
  const pin = images.pins[service.name];
  const image = pin ? findPinnedImage(index, pin) : findObservedImage(index, service.image);
  if (!image) return null;
  if (pin) return { ...pin, id: image.id };
  const build = findBuildDigest(desired, service);
  return build === undefined || image.labels[LABELS.build] === build
    ? createPin(desired, service, image.id, index)
    : null;
}

async function compareWithFiles(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  service: DesiredService,
  options: CheckOptions,
): Promise<VersionChange | null> {
  const { signal } = options;
  const image = findNextImage(evaluated, service);
  const from = await readFilesMajor(deps, evaluated, service.name, image, options);
  if (from === null || !image) return null;
  const to = await readImageMajor(deps, evaluated, service.name, image.id, options);
  if (to === null || to === from) return null;
  return { service: service.name, from, to, server: await readNewServer(deps, evaluated, service.name, image, signal) };
}

async function readNewServer(
  { engine }: Dependencies,
  { resolved }: EvaluatedStack,
  service: string,
  image: ImagePin,
  signal: AbortSignal,
): Promise<NewServer> {
  const defaults = await engine.readImageDefaults(image.id, signal);
  const project = await resolved.project(signal);
  const { environment, user = defaults.user } = project.services[service] ?? {};
  const dataDirectory = POSTGRES.findDataDirectory({ ...defaults.environment, ...environment });
  // A volume of the image hides what is mounted above it.
  const targets = await engine.listImageVolumes(image.id, signal);
  const own = targets.map((target) => ({ service, type: 'volume', source: '', target }));
  const mount = findHoldingMount([...own, ...listMounts(project, service)], dataDirectory);
  const major = parseMajor(defaults.environment['PG_MAJOR']);
  const imageDirectory = POSTGRES.findDataDirectory(defaults.environment);
  return { image, user, dataDirectory, imageDirectory, major, mount: mount && isDataMount(mount) ? mount : null };
}

export async function readDataDirectory({ engine }: Dependencies, id: string, signal: AbortSignal): Promise<string> {
  const { image, container } = await engine.readSettings(id, signal);
  return POSTGRES.findDataDirectory({ ...image.environment, ...container.environment });
}

/** Selects the mounts whose files an upgrade will convert. Until the engine has the new image, its tag decides. */
export async function listUsesToUpgrade(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  uses: readonly Use[],
): Promise<readonly Use[]> {
  if (evaluated.resolved.desired.swarm) return [];
  const signal = AbortSignal.timeout(READ_TIMEOUT_MS);
  const selected: Use[] = [];
  for (const service of listGuardedServers(deps, evaluated)) {
    const container = listProjectContainers(evaluated.index, evaluated.resolved.desired.project).find(
      (other) => other.service === service.name,
    );
    if (!(await mayUpgrade(deps, evaluated, service, { signal, mayRun: false }))) continue;
    // Only the container shows which mount has the files, but the upgrade waits for it, and is then checked again.
    if (!container) {
      selected.push(...uses.filter((use) => use.service === service.name));
      continue;
    }
    const own = uses.filter((use) => use.container === container.id);
    const holding = findHoldingMount(own, await readDataDirectory(deps, container.id, signal));
    if (holding) selected.push(holding);
  }
  return selected;
}

/** An image without `PG_MAJOR` may be of any version, until the deploy runs it to find out. */
async function mayUpgrade(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  service: DesiredService,
  options: CheckOptions,
): Promise<boolean> {
  const image = findNextImage(evaluated, service);
  if (!image) {
    const change = compareTags(evaluated, service);
    return change !== null && change.to > change.from;
  }
  const from = await readFilesMajor(deps, evaluated, service.name, image, options);
  if (from === null) return false;
  const to = await readImageMajor(deps, evaluated, service.name, image.id, options);
  return to === null || to > from;
}

/** Describes the service's next container. Null if it is no PostgreSQL, or the engine does not have its image yet. */
export async function findNextServer(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  name: string,
): Promise<NewServer | null> {
  const service = evaluated.resolved.desired.services.find((other) => other.name === name);
  const image = service && findNextImage(evaluated, service);
  const signal = AbortSignal.timeout(READ_TIMEOUT_MS);
  const defaults = image && (await deps.engine.readImageDefaults(image.id, signal).catch(ignoreCodes('NOT_PREVIEWED')));
  if (!image || !defaults) return null;
  const isDeclared = listDatabases(evaluated.stack).some((one) => one.service === name && one.kind === 'postgres');
  return isDeclared || defaults.environment['PGDATA'] ? readNewServer(deps, evaluated, name, image, signal) : null;
}

/** Returns null if the server has no files, or if they already are those of the `next` image. */
async function readFilesMajor(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  service: string,
  next: ImagePin | null,
  options: CheckOptions,
): Promise<number | null> {
  const { name, applied, index, resolved } = evaluated;
  const container = listProjectContainers(index, resolved.desired.project).find((other) => other.service === service);
  if (container) {
    if (container.imageId === next?.id) return null;
    const directory = await readDataDirectory(deps, container.id, options.signal);
    return parseMajor(await deps.engine.readFile(container.id, `${directory}/PG_VERSION`, options.signal));
  }
  // Without a container, the files are those of the last upgrade or deploy.
  if (!applied) return null;
  const last = listUpgrades(deps, name).find(({ plan }) => plan.upgrade?.service === service);
  if (last?.plan.upgrade && last.startedAtMs > applied.atMs) return last.plan.upgrade.to;
  const pin = readAppliedImages(applied, index)[service];
  if (!pin || pin.id === next?.id) return null;
  const deployed = findPinnedImage(index, pin);
  return deployed ? readImageMajor(deps, evaluated, service, deployed.id, options) : readTagMajor(pin.reference);
}

async function readImageMajor(
  deps: Dependencies,
  { resolved }: EvaluatedStack,
  service: string,
  image: string,
  { signal, mayRun }: CheckOptions,
): Promise<number | null> {
  const declared = parseMajor((await deps.engine.readImageDefaults(image, signal)).environment['PG_MAJOR']);
  if (declared !== null || !mayRun) return declared;
  const { exitCode, output } = await runTool(
    deps,
    resolved.desired,
    { service, image, command: ['postgres', '--version'] },
    signal,
  );
  return exitCode === 0 ? parseMajor(output.at(-1)) : null;
}

/**
 * A restore is not held, because it brings its own database files. Nor is a deploy with `--without-data`, which does
 * not want the old files.
 */
export const isExemptFromHold = (deps: Dependencies, evaluated: EvaluatedStack): boolean =>
  evaluated.allowedLoss === 'any' || (isRestoring(deps, evaluated) && !evaluated.images.isRollback);

/** Returns the fault with which a change of major version would hold the deploy, or null. It starts no container. */
export async function findUpgradeHold(deps: Dependencies, evaluated: EvaluatedStack): Promise<Fault | null> {
  if (listGuardedServers(deps, evaluated).length === 0 || isExemptFromHold(deps, evaluated)) return null;
  const [change] = await listVersionChanges(deps, evaluated, {
    signal: AbortSignal.timeout(READ_TIMEOUT_MS),
    mayRun: false,
  });
  return change ? createHoldFault(deps, evaluated, change) : null;
}

export function createHoldFault(deps: Dependencies, evaluated: EvaluatedStack, change: VersionChange): Fault {
  const { service, from, to } = change;
  return new Fault(
    'UPGRADE_REQUIRED',
    `PostgreSQL ${to} cannot read the files of database ${service}, which are of version ${from}; ${describeCure(deps, evaluated, change)}`,
    { data: { stack: evaluated.name, service, from, to } },
  );
}

export function describeCure(
  deps: Dependencies,
  { name, resolved: { desired } }: EvaluatedStack,
  { service, from, to, server }: VersionChange,
): string {
  if (to < from) {
    const archive = listUpgrades(deps, name).find(({ plan }) => plan.upgrade?.from === to)?.safetyArchive;
    const command = `windlass request restore ${name} --archive ${archive} --reason "undo the upgrade"`;
    const restore = archive ? `: \`${withPublishFlag(deps, command)}\`` : '';
    return `an upgrade only goes forward, so keep version ${from}, or restore an archive from before it${restore}`;
  }
  if (desired.swarm) return describeManualUpgrade(name);
  if (server && !server.mount) {
    const target = server.dataDirectory.replace(/\/\d+\/docker$/, '');
    return `the new image keeps its files in ${server.dataDirectory}, so mount the database's volume or folder at ${target}, and then run \`${withPublishFlag(deps, formatUpgradeCommand(name, to))}\``;
  }
  const tree = getTreeDir(deps.settings.stateDir, name);
  const target = server?.mount
    ? { service, image: formatExactImage(server.image), mounts: [formatMount(server.mount, desired, tree)] }
    : undefined;
  return `to upgrade them, run \`${withPublishFlag(deps, formatUpgradeCommand(name, to, target))}\``;
}
