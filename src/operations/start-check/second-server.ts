// Holds a change that starts a database server on the files on which a server outside the stack is running.
import { posix } from 'node:path';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import {
  findDeclaredServer,
  findServerProgram,
  getCommandLine,
  listDataFolders,
  type Server,
} from '../../core/databases/data-folders.ts';
import { isServerImage } from '../../core/databases/products.ts';
import { listProjectContainers, RUNNING } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { ignoreFault } from '../../core/fault.ts';
import { getImageName } from '../../core/images/image-name.ts';
import { findFormerStacks } from '../../core/plan/renames.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import {
  descend,
  formatLocation,
  getHostPath,
  isAnonymous,
  isSameLocation,
  type Location,
  overlaps,
} from '../../core/storage/location.ts';
import { listKnownUses } from '../../core/storage/stack-uses.ts';
import { listContainerUses, listModelUses, type Use } from '../../core/storage/uses.ts';
import { getHostname, listConstraints, listEligibleNodes } from '../../core/swarm/constraints.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import type { ContainerSettings } from '../../core/takeover/settings.ts';
import { filterByNode } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { type ObservedNode, observeOtherNodes } from '../storage/swarm-nodes.ts';

const TIMEOUT_MS = 10_000;

interface Newcomer {
  readonly service: string;
  readonly settings: ContainerSettings & { readonly image: string };
  readonly uses: readonly Use[];
}

/** Many new stacks are compared with the same observation, and each question to a remote node is slow. */
const REAL_PATHS = new WeakMap<ObservedIndex, Map<string, Promise<string>>>();

export async function listSecondServers(deps: Dependencies, evaluated: EvaluatedStack): Promise<Stake[]> {
  const { name, diff, index, applied, resolved } = evaluated;
  const { desired } = resolved;
  if (isRestoring(deps, evaluated)) return [];
  const changed = desired.services.filter(
    ({ name, replicas }) => replicas > 0 && diff.changes.some(({ service }) => service === name),
  );
  if (changed.length === 0) return [];
  const recorded = applied ? deps.state.stack.storage.get(name)?.uses : [];
  const had = listKnownUses(applied?.desired ?? { ...desired, services: [] }, recorded, index);
  const taken = await listTakenUses(
    deps,
    evaluated,
    had.filter(({ service }) => changed.some(({ name }) => name === service)),
  );
  // A heal returns a service to the files that it had.
  if (diff.situation === 'drift' && taken.length === 0) return [];
  const known = had.filter((use) => !taken.includes(use));
  // A preview that cannot resolve the model says so by itself.
  const project = await resolved.project().catch(ignoreFault);
  if (!project) return [];
  const declared = listModelUses(project, { node: getNodeName(name), index });
  const newcomers = changed.flatMap(({ name: service, image }): Newcomer[] => {
    const uses = declared.filter((use) => use.service === service);
    const isNew = (use: Use): boolean =>
      use.isWritable &&
      !isAnonymous(use.location) &&
      (taken.some((old) => old.service === service) ||
        !known.some((old) => old.isWritable && isSameLocation(old.location, use.location)));
    const settings = { ...(project.services[service] as ContainerSettings), image };
    return uses.some(isNew) ? [{ service, settings, uses }] : [];
  });
  if (newcomers.length === 0) return [];
  const local = await observeAllContainers(deps, index);
  const stakes: Stake[] = [];
  for (const newcomer of newcomers)
    for (const node of await listNodes(evaluated, { deps, index: local }, newcomer.service))
      for (const container of node.index.observed.containers) {
        const owner = container.project || container.labels[NAMESPACE_LABEL];
        if (!RUNNING.has(container.state) || owner === desired.project) continue;
        const clash = await findClash(node, newcomer, container, known);
        if (!clash || stopsFirst(deps, evaluated, owner)) continue;
        const holder = owner ? `stack ${owner}` : `container ${container.name}`;
        const message = `${newcomer.service} would start a second ${clash.product} server on ${formatLocation(clash.location)}, where that of ${holder} is running`;
        if (stakes.some((stake) => stake.message === message)) continue;
        stakes.push({
          code: 'DATABASE_IN_USE',
          services: [newcomer.service],
          message,
          cure: `give ${newcomer.service} a volume or folder of its own, or stop the server of ${holder} first; if ${newcomer.service} only reads the files, mount them with \`:ro\``,
          acceptedBy: 'accept-loss',
          endsByEdit: true,
        });
      }
  return stakes;
}

/** Lists the storage of the services that are down, on which a container outside the stack has started since they last ran. */
async function listTakenUses(
  deps: Dependencies,
  { name, index, applied }: EvaluatedStack,
  uses: readonly Use[],
): Promise<readonly Use[]> {
  if (!applied || applied.desired.swarm) return [];
  const own = listProjectContainers(index, applied.project);
  const isUp = ({ service }: Use): boolean => own.some((one) => one.service === service && RUNNING.has(one.state));
  const idle = uses.filter((use) => use.isWritable && !isAnonymous(use.location) && !isUp(use));
  const all = idle.length > 0 && (await observeAllContainers(deps, index).catch(ignoreFault));
  if (!all) return [];
  return idle.filter(({ service, location }) => {
    const finishedAt = own.find((one) => one.service === service)?.detail?.finishedAt ?? '';
    const lastRanMs = Date.parse(finishedAt) > 0 ? Date.parse(finishedAt) : applied.atMs;
    const later = all.observed.containers.filter(
      ({ project, state, detail, createdAtMs }) =>
        project !== applied.project &&
        RUNNING.has(state) &&
        (Date.parse(detail?.startedAt ?? '') || createdAtMs) > lastRanMs,
    );
    return listContainerUses(later, all, { node: getNodeName(name) }).some(
      (other) => other.isWritable && overlaps(other.location, location),
    );
  });
}

/** Lists the nodes on which the service may start, as far as they answer. */
async function listNodes({ resolved }: EvaluatedStack, local: ObservedNode, service: string) {
  const { swarm } = local.index.observed;
  const spec = resolved.desired.swarm?.services.find(({ key }) => key === service)?.spec;
  if (!swarm || !spec) return [local];
  const eligible = listEligibleNodes(swarm.nodes, listConstraints(spec));
  const own = eligible.filter(({ ID }) => ID === swarm.localNodeId);
  const others = await observeOtherNodes(local.deps, local.index, (node) => eligible.includes(node));
  return [...own.map((node) => ({ ...local, swarmNode: getHostname(node) })), ...others];
}

/** A stack that git has dropped is removed just before the stack starts that takes its name, ports or container names. */
function stopsFirst({ store }: Dependencies, evaluated: EvaluatedStack, project: string | undefined): boolean {
  const { name, snapshot, applied, index, resolved } = evaluated;
  const removed = filterByNode(store.allApplied(), getNodeName(name)).filter(
    ({ stack }) => !snapshot.fleet.stacks.has(stack) && !snapshot.fleet.broken.has(stack),
  );
  const former = removed.find((candidate) => candidate.project === project && candidate.prune);
  if (!former) return false;
  const isNew = applied === null && listWorkloads(index, resolved.desired.project).length === 0;
  if (isNew && findFormerStacks(resolved.desired, removed).includes(former)) return true;
  return resolved.desired.services.some(({ ports, containerName }) =>
    former.desired.services.some(
      (old) =>
        (containerName !== null && containerName === old.containerName) ||
        ports.some(({ published }) => published > 0 && old.ports.some((port) => port.published === published)),
    ),
  );
}

/** Returns the files that both would serve, unless the newcomer's stack has them already. */
async function findClash(node: ObservedNode, newcomer: Newcomer, container: ObservedContainer, known: readonly Use[]) {
  const { engine } = node.deps;
  const { settings } = newcomer;
  const host = { node: newcomer.uses[0]?.location.node ?? '' };
  const isSameImage = getImageName(container.detail?.imageName ?? container.image) === getImageName(settings.image);
  const mounted = listContainerUses([container], node.index, host);
  const isShared = (ours: readonly Use[], theirs: readonly Use[]): boolean =>
    ours.some((a) => a.isWritable && theirs.some((b) => b.isWritable && overlaps(a.location, b.location)));
  // Links are followed only between likely servers, because that costs a call for each mount.
  const isLikely = isSameImage || (isServerImage(container.image) && findDeclaredServer(settings) !== undefined);
  if (mounted.length === 0 || (!isLikely && !isShared(newcomer.uses, mounted))) return null;
  const [ours, theirs] = await Promise.all([resolveUses(node, newcomer.uses), resolveUses(node, mounted)]);
  if (!isShared(ours, theirs)) return null;

  // A preview may not read a container's settings, and then has only the name of its image.
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const { container: running, image } = (await engine.readSettings(container.id, signal).catch(ignoreFault)) ?? {};
  const processes = (await engine.listProcesses(container.id, signal).catch(ignoreFault)) ?? [];
  const theirSettings = running ?? { image: container.image };
  const theirLines = [...processes, getCommandLine(theirSettings)];
  const hasOwnEntrypoint = running?.entrypoint?.join(' ') !== image?.entrypoint?.join(' ');
  const entrypoint = hasOwnEntrypoint ? running?.entrypoint : undefined;
  const server = findServerProgram(theirLines) ?? findDeclaredServer({ ...theirSettings, entrypoint });
  if (!server) return null;
  const defaults = await engine.readImageDefaults(settings.image, signal).catch(ignoreFault);
  const isDefault = !settings.entrypoint && !settings.command;
  const isTwin = isSameImage && (isDefault || getCommandLine(theirSettings).endsWith(getCommandLine(settings) || '\0'));
  const ourLines = [getCommandLine(settings), ...(isDefault && defaults ? [defaults.command.join(' ')] : [])];
  const ourServer = findDeclaredServer(settings) ?? findServerProgram(ourLines) ?? (isTwin ? server : undefined);
  if (ourServer !== server) return null;

  const ourEnvironment = { ...defaults?.environment, ...settings.environment };
  const ourFiles = locateFiles(server, ours, ourLines, { environment: ourEnvironment });
  const theirFiles = locateFiles(server, theirs, theirLines, theirSettings);
  // Where the settings do not tell, an equal container keeps its files in the same mount.
  const isAlike = (use: Use): boolean =>
    theirs.some(({ target, location }) => target === use.target && isSameLocation(location, use.location));
  const alike = ours.filter((use) => use.isWritable && isAlike(use) && !NO_DATABASE.test(use.target));
  const isUntold = isTwin && ourFiles.length === 0 && theirFiles.length === 0;
  const location = isUntold
    ? alike[0]?.location
    : ourFiles.find((files) => theirFiles.some((other) => isSameLocation(files, other)));
  const had = await resolveUses(node, known);
  const isOwn =
    location &&
    had.some((use) => use.isWritable && use.service === newcomer.service && overlaps(use.location, location));
  return location && !isOwn ? { product: server.product, location } : null;
}

/** The mounts that servers share on purpose, or that they only read. */
export const NO_DATABASE =
  /backup|dump|archive|upload|media|\.d$|\.\w+$|^\/(?:etc|tmp|run|var\/(?:log|run))\b|\/(?:logs?|certs|ssl)\b/i;

function locateFiles(server: Server, uses: readonly Use[], lines: readonly string[], settings: ContainerSettings) {
  return listDataFolders(server, lines, settings).flatMap((folder): Location[] => {
    const mount = findHoldingMount(uses, folder);
    return mount?.isWritable ? [descend(mount.location, posix.relative(mount.target, folder))] : [];
  });
}

/** Gives each place one spelling: links are followed, and the folder in which the engine keeps a volume is that volume. */
function resolveUses({ deps: { hostFiles }, index }: ObservedNode, uses: readonly Use[]): Promise<Use[]> {
  const known = REAL_PATHS.get(index) ?? new Map<string, Promise<string>>();
  REAL_PATHS.set(index, known);
  const follow = async (path: string): Promise<string> =>
    (await ((await hostFiles.getSides())?.node ?? hostFiles).inspect(path))?.realPath ?? path;
  const resolve = async (use: Use): Promise<Use> => {
    const path = use.isWritable ? getHostPath(use.location) : null;
    if (path === null) return use;
    const following = known.get(path) ?? follow(path).catch(() => path);
    known.set(path, following);
    const [real, { node }] = [await following, use.location];
    const [, name = '', subpath = ''] = /\/volumes\/([^/]+)\/_data(?:\/(.*))?$/.exec(real) ?? [];
    const isVolume = index.volumes.has(name);
    return {
      ...use,
      location: isVolume ? descend({ kind: 'volume', node, name }, subpath) : { kind: 'path', node, path: real },
    };
  };
  return Promise.all(uses.map(resolve));
}
