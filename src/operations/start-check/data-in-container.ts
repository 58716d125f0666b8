// Holds a change that replaces a container in which a database or uploads lie, outside all mounts.
import { posix } from 'node:path';
import type { TarEntry } from '../../core/archive/tar-listing.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { isCacheOrIndex } from '../../core/databases/products.ts';
import type { Change } from '../../core/diff/change.ts';
import { RUNNING } from '../../core/diff/containers.ts';
import { toSafeLine } from '../../core/escape-text.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { matchesWildcards } from '../../core/spec/glob.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { trimSlashes } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { RunRecord } from '../../core/status/event.ts';
import { descend, formatLocation, getHostPath, type Location } from '../../core/storage/location.ts';
import { listModelUses } from '../../core/storage/uses.ts';
import { findService, listLiveTasks } from '../../core/swarm/stack-objects.ts';
import type { Dependencies } from '../dependencies.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import { renderDeclaration } from '../resolve/declaration.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { walkData } from '../storage/compare-data.ts';
import { describeLayerData, findLayerData, type LayerData } from '../storage/layer-data.ts';
import { isRestoring, replacesTasks } from '../storage/review-deploy.ts';
import { observeOtherNodes } from '../storage/swarm-nodes.ts';
import { listNewNames } from './empty-start.ts';

const LOOK_TIMEOUT_MS = 15_000;
/** How long a container without data is not looked into again, while its change waits for something else. */
const CLEAN_FOR_MS = 5 * 60_000;
/** A container of a failed deploy that has been up for this long has served after all. */
const SERVED_AFTER_MS = 60 * 60_000;
/** A deploy may go on long after one of its containers has begun to serve. */
const MAX_SET_UP_MS = 5 * 60_000;
const MAX_SHOWN = 5;

interface Replaced {
  /** Those of the node that has the container. */
  readonly deps: Dependencies;
  /** The service of the new container, which may be the old one under a new name. */
  readonly service: string;
  readonly container: ObservedContainer;
  readonly swarmNode?: string | undefined;
}

interface Look {
  readonly container: string;
  /** What the look depended on, apart from the container's files. */
  readonly inputs: string;
  readonly atMs: number;
  readonly found: readonly LayerData[];
}

/** The last looks of each controller, by stack. */
const LOOKS = new WeakMap<Dependencies['state'], Map<string, readonly Look[]>>();

const toUnknown = (error: unknown): 'unknown' => ignoreFault(error) ?? 'unknown';

export async function listContainerData(deps: Dependencies, evaluated: EvaluatedStack): Promise<Stake[]> {
  const { name, stack, snapshot, resolved } = evaluated;
  if (isRollingBack(evaluated) || isRestoring(deps, evaluated)) return [];
  const replaced = (await listReplaced(deps, evaluated)).filter((target) => hasServed(deps, evaluated, target));
  if (replaced.length === 0) return [];
  const newest = stack.layout.kind === 'app' ? null : await evaluated.readSettings?.();
  const { extensions } = newest ?? renderDeclaration(stack, snapshot);
  const known = LOOKS.get(deps.state) ?? new Map<string, readonly Look[]>();
  LOOKS.set(deps.state, known);
  const looks: Look[] = [];
  const check = async (target: Replaced, last: Look | undefined): Promise<Stake[]> => {
    const extension = extensions[target.service];
    const look = await lookInto(name, target, resolved.desired.digest, extension?.disposable ?? [], last);
    if (!look) return [];
    const lost: Loss[] = [];
    for (const data of look.found) {
      if (data.product === 'Redis' && (await isOnlyCache(evaluated, target))) continue;
      const place = await findNewPlace(evaluated, target, data);
      const isCopied = place && (await hasCopy(evaluated, target, data, place));
      if (!isCopied || (await lacksUploads(target, data, place))) lost.push({ ...data, place });
    }
    // An earlier look may keep a hold, but not end one, because the container may have written more since.
    if (look === last && look.found.length > 0 && lost.length === 0) return check(target, undefined);
    looks.push(look);
    return lost.length === 0 ? [] : [describeLoss(evaluated, target, lost, extension)];
  };
  const findLast = ({ container: { id } }: Replaced): Look | undefined =>
    known.get(name)?.find(({ container }) => container === id);
  const stakes = (await Promise.all(replaced.map((target) => check(target, findLast(target))))).flat();
  known.set(name, looks);
  return stakes;
}

/** A stack stays at its rollback's target afterwards, and the changes from then on are ordinary ones. */
const isRollingBack = ({ allowedLoss, applied, attempt, snapshot }: EvaluatedStack): boolean =>
  allowedLoss === 'on-disk' && (applied?.revision !== snapshot.revision.commit || attempt?.touched === true);

async function listReplaced(deps: Dependencies, evaluated: EvaluatedStack): Promise<Replaced[]> {
  const { diff, index, resolved } = evaluated;
  const { project, swarm: isSwarm } = resolved.desired;
  const { swarm, containers } = index.observed;
  const findNewName = ({ repair, service }: Change): string | undefined =>
    repair === 'remove' ? listNewNames(evaluated, service)[0] : undefined;
  if (!isSwarm || !swarm)
    return diff.changes.flatMap((change) => {
      const service = change.repair === 'recreate' ? change.service : findNewName(change);
      const container = containers.find(({ id }) => id === change.id);
      return service && container ? { deps, service, container } : [];
    });
  const tasks = diff.changes.flatMap((change) => {
    const service = change.repair !== 'remove' && replacesTasks(change) ? change.service : findNewName(change);
    const running = findService(swarm, project, change.service);
    return service && running ? listLiveTasks(swarm, running).map((task) => ({ service, task })) : [];
  });
  if (tasks.length === 0) return [];
  const local = await observeAllContainers(deps, index).catch(ignoreFault);
  const workers = await observeOtherNodes(deps, index, ({ ID }) => tasks.some(({ task }) => task.NodeID === ID));
  return [{ deps, index: local ?? index, swarmNode: undefined }, ...workers].flatMap((node) =>
    tasks.flatMap(({ service, task }) => {
      const container = node.index.observed.containers.find(
        ({ id }) => id === task.Status.ContainerStatus?.ContainerID,
      );
      return container ? { deps: node.deps, swarmNode: node.swarmNode, service, container } : [];
    }),
  );
}

/** What a completed one-shot or a failed deploy has left in a container must not hold up the next version. */
function hasServed(
  { state, clock }: Dependencies,
  evaluated: EvaluatedStack,
  { service, container }: Replaced,
): boolean {
  const { name, applied, attempt, resolved } = evaluated;
  const isOneShot =
    applied?.roles[service] === 'completed' ||
    resolved.desired.services.some((declared) => declared.name === service && declared.oneShot);
  if (container.state === 'created' || (isOneShot && !RUNNING.has(container.state))) return false;
  if (!attempt?.touched) return true;
  const sinceMs = (applied ?? state.stack.installing.get(name))?.atMs ?? attempt.startedAtMs;
  // The engine lists whole seconds.
  if (container.createdAtMs < Math.floor(sinceMs / 1000) * 1000) return true;
  const upSinceMs = Date.parse(container.detail?.startedAt ?? '') || container.createdAtMs;
  return (
    container.state === 'running' && container.health !== 'unhealthy' && clock.nowMs() - upSinceMs > SERVED_AFTER_MS
  );
}

/** Lists the first of the container's databases and uploads that are neither disposable nor a cache, as far as the engine answers. */
export async function listKeptData(
  stack: Pick<EvaluatedStack, 'resolved'>,
  target: Replaced,
  disposable: readonly string[],
): Promise<readonly LayerData[]> {
  const found = (await lookInto(stack.resolved.desired.stack, target, '', disposable, undefined))?.found ?? [];
  const isCache = found.some(({ product }) => product === 'Redis') && (await isOnlyCache(stack, target));
  return found.filter(({ product }) => product !== 'Redis' || !isCache).slice(0, MAX_SHOWN);
}

export const isDisposable = (patterns: readonly string[], path: string): boolean =>
  patterns.some((pattern) => matchesWildcards(`${trimSlashes(pattern)}/*`, `${path}/`));

/** Says how to add the paths to the service's disposable ones. */
export function formatDisposable(
  service: string,
  extension: { readonly disposable?: readonly string[] } | undefined,
  paths: readonly string[],
): string {
  const list = `disposable: [${[...(extension?.disposable ?? []), ...paths].map(formatPath).join(', ')}]`;
  const line = extension ? `set \`${list}\` in \`x-windlass\` of` : `add \`x-windlass: { ${list} }\` to`;
  return `${line} the service ${service}`;
}

/** Returns null if the engine refuses to answer. When the time is up, the result is what was found until then. */
async function lookInto(
  stack: string,
  { deps: { engine, clock, store }, container }: Replaced,
  digest: string,
  disposable: readonly string[],
  last: Look | undefined,
): Promise<Look | null> {
  const signal = AbortSignal.timeout(LOOK_TIMEOUT_MS);
  const inputs = JSON.stringify([digest, disposable]);
  if (last?.inputs === inputs) {
    const isThere = async ({ marker }: LayerData): Promise<boolean> =>
      (await engine.readFileStart(container.id, marker, 0, signal).catch(toUnknown)) !== null;
    if (last.found.length === 0 && clock.nowMs() - last.atMs < CLEAN_FOR_MS) return last;
    if (last.found.length > 0 && (await Promise.all(last.found.slice(0, MAX_SHOWN).map(isThere))).every(Boolean))
      return last;
  }
  const isIgnored = (path: string): boolean => isDisposable(disposable, path);
  const readSetUpMs = (): number => measureSetUp(store.runs({ stack }), container);
  const found: LayerData[] = [];
  try {
    for await (const data of findLayerData(engine, container, signal, { isIgnored, readSetUpMs })) found.push(data);
  } catch (error) {
    if (!signal.aborted && !(error instanceof Fault)) throw error;
    if (!signal.aborted && found.length === 0) return null;
  }
  found.sort((a, b) => (a.path < b.path ? -1 : 1));
  return { container: container.id, inputs, atMs: clock.nowMs(), found };
}

/** Returns the time from the creation of the container, which the engine lists in whole seconds, to the end of that run. */
function measureSetUp(runs: readonly RunRecord[], { createdAtMs }: ObservedContainer): number {
  const run = runs.findLast(
    ({ startedAtMs, endedAtMs }) => startedAtMs - 1000 < createdAtMs && createdAtMs <= endedAtMs,
  );
  return run ? Math.min(run.endedAtMs - createdAtMs, MAX_SET_UP_MS) : 0;
}

/** Redis saves snapshots unless it is told not to, so its files do not show that anyone needs them. */
async function isOnlyCache(
  { resolved }: Pick<EvaluatedStack, 'resolved'>,
  { service, container }: Replaced,
): Promise<boolean> {
  const { image = '', command } = (await resolved.project()).services[service] ?? {};
  const line = command?.join(' ') ?? '';
  if (/cache/i.test(service) || /--maxmemory-policy\W+(?:allkeys|volatile)/.test(line)) return true;
  const isMeantToKeep = /--(?:appendonly\W+yes|save\W+[1-9])/.test(line) || container.mounts.some((m) => !m.isReadOnly);
  return isCacheOrIndex(image) && !isMeantToKeep;
}

/** Where the new container looks for the data, if it mounts anything there. */
interface NewPlace {
  readonly target: string;
  readonly location: Location;
}

type Loss = LayerData & { readonly place: NewPlace | undefined };

async function findNewPlace(
  { name, index, resolved }: EvaluatedStack,
  { service }: Replaced,
  { marker }: LayerData,
): Promise<NewPlace | undefined> {
  const uses = listModelUses(await resolved.project(), { node: getNodeName(name), index });
  return findHoldingMount(
    uses.filter((use) => use.service === service),
    marker.replace(/-wal$/, ''),
  );
}

async function hasCopy(
  { resolved }: EvaluatedStack,
  { deps: { engine, hostFiles, payloads }, container }: Replaced,
  { marker }: LayerData,
  { target, location }: NewPlace,
): Promise<boolean> {
  const relative = posix.relative(target, marker.replace(/-wal$/, ''));
  const file = descend(location, relative);
  const path = getHostPath(file);
  const signal = AbortSignal.timeout(LOOK_TIMEOUT_MS);
  // A place that cannot be read holds nothing up, because the copy may well be there.
  if (path === null) {
    if (file.kind !== 'volume' || file.name === '' || !payloads) return false;
    if ((await payloads.inspectVolume(file.name, signal).catch(toUnknown)) === null) return false;
    const [volume, depth] = [{ kind: 'volume', name: file.name } as const, (file.subpath ?? '').split('/').length];
    const pattern = posix.basename(relative).replace(/[*?[\]\\]/g, '?');
    return (await payloads.findFile(volume, [pattern], depth, signal).catch(toUnknown)) !== null;
  }
  const files = (await hostFiles.getSides().catch(ignoreFault))?.node ?? hostFiles;
  const copy = await files.stat(path).catch(toUnknown);
  if (copy === 'unknown') return true;
  if (copy?.kind !== 'file') return false;
  // A Swarm task cannot be stopped for the copy, because that deletes its container.
  const original = resolved.desired.swarm
    ? null
    : await engine.readFileStart(container.id, marker, 0, signal).catch(ignoreFault);
  return (original?.modifiedAtMs ?? 0) <= (copy.changedAtMs ?? Number.POSITIVE_INFINITY) + 1000;
}

/** Whether the copy lacks an upload, or has a shorter or older version of it. What cannot be read in time holds nothing up. */
async function lacksUploads(
  { deps, container }: Replaced,
  { uploads = [] }: LayerData,
  { target, location }: NewPlace,
): Promise<boolean> {
  const mounted = uploads.filter((path) => isWithin(path, target));
  if (mounted.length === 0) return false;
  const signal = AbortSignal.timeout(LOOK_TIMEOUT_MS);
  const copies = new Map<string, TarEntry>();
  try {
    await walkData({ deps, location }, signal, (name, _facts, entry) => copies.set(posix.join(target, name), entry));
    if (copies.size === 0) return false;
    if (mounted.some((path) => !copies.has(path))) return true;
    for (const path of mounted) {
      const copy = copies.get(path);
      const original = await deps.engine.readFileStart(container.id, path, 0, signal);
      if (!original || copy?.type !== 'file') continue;
      if (original.sizeBytes > copy.size || original.modifiedAtMs > Number(copy.mtime) * 1000 + 1000) return true;
    }
  } catch (error) {
    if (!signal.aborted && !(error instanceof Fault)) throw error;
  }
  return false;
}

function describeLoss(
  { name, resolved: { desired } }: EvaluatedStack,
  { service, container, swarmNode }: Replaced,
  lost: readonly Loss[],
  extension: { readonly disposable?: readonly string[] } | undefined,
): Stake {
  const shown = lost.slice(0, MAX_SHOWN);
  const names = shown.map(describeLayerData).join(', ');
  const copies = shown.map(({ path, marker, place, owner }) => {
    const isFile = path === marker || `${path}-wal` === marker;
    // The folder of a single file also has its logs.
    const folder = isFile ? posix.dirname(path) : path;
    const isFileMount = isFile && (place ? place.target === path : folder === '/');
    const target = isFileMount ? path : (place?.target ?? folder);
    const mounted = place && getHostPath(place.location);
    const copy = mounted ?? `${desired.project}-${service}${target.replaceAll('/', '-')}`;
    const from = `${container.name}:${isFileMount ? target : `${target}/.`}`;
    const command = formatCopy(quoteWord(from), quoteWord(copy), isFileMount, owner);
    const next = place
      ? `put the copy into ${formatLocation(place.location)}`
      : `commit a mount of the copy at ${target}`;
    return toSafeLine(
      `run \`${command}\`${owner ? ' as root' : ''}${swarmNode ? ` on ${swarmNode}` : ''}${mounted ? '' : ` and ${next}`}`,
      2000,
    );
  });
  const steps = [...new Set(copies)].join(', ');
  const keep = desired.swarm
    ? steps
    : `run \`windlass stack stop ${name}\`, ${steps}, then \`windlass resume ${name}\``;
  const paths = shown.map(({ path }) => path);
  return {
    code: 'DATA_IN_CONTAINER',
    services: [service],
    message: `${service} would lose ${names}${lost.length > shown.length ? ' and more' : ''}, which only its container ${container.name} has`,
    cure: `to keep the data, ${keep}; \`docker diff ${container.name}\` lists what else the container has written; if the data is disposable, ${formatDisposable(service, extension, paths)}`,
    acceptedBy: 'without-data',
    endsByEdit: true,
  };
}

/** A plain `docker cp` gives the copy to its caller, and a service that is not root could then not open the files. */
function formatCopy(from: string, to: string, isFile: boolean, owner: string | undefined): string {
  if (!owner) return `docker cp ${from} ${to}`;
  if (isFile) return `docker cp ${from} ${to} && chown ${owner} ${to}`;
  return `mkdir -p ${to} && docker cp ${from} - | tar -xpf - --numeric-owner -C ${to}`;
}

/** Compose would take a `$` for a variable, so the wildcard `?` stands in for it, as for any invisible character. */
const formatPath = (path: string): string =>
  /^[\w./@+-]+$/.test(path) ? path : JSON.stringify(path.replace(/[$`\p{C}]/gu, '?'));
