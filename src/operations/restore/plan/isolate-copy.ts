// Decides whether a restored stack is a copy that runs beside its original, and what that copy may still reach.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { DATABASE_PORTS, isDatabaseSocket, listRoutedDatabaseHosts } from '../../../core/databases/addresses.ts';
import { listDatabaseServers } from '../../../core/databases/servers.ts';
import { isWithin } from '../../../core/paths.ts';
import { type Isolation, isNamedAfter, nameReplacement } from '../../../core/render/isolation.ts';
import type { DesiredNetwork } from '../../../core/state/desired.ts';
import { type ContainerMount, listServiceMounts } from '../../../core/state/service-mounts.ts';
import { formatStackId, getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import type { RestoreRequest } from '../../../state/records/restore-plan.ts';
import { readArchivedIsolation } from '../../archive/archived-isolation.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import { findReplacement } from '../../guards/blocking-states.ts';
import { listHostNames, loadSettingTexts, type Version } from '../../links/host-names.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { getTreeDir } from '../../stack-paths.ts';
import type { RestoredArchive } from './other-owners.ts';

export type CopyRequest = Omit<RestoreRequest, 'archive'>;

const findDeployedIsolation = ({ store, source }: Dependencies, stack: string): Isolation | undefined => {
  const applied = store.applied(stack);
  return applied ? source.variant(applied.revision)?.isolation : undefined;
};

const listNetworks = ({ store }: Dependencies, stack: string): readonly DesiredNetwork[] =>
  store.applied(stack)?.desired.networks ?? [];

/**
 * Returns undefined if the stack runs as its files say. `manifest` is null for a clone whose backup is still to come,
 * and `members` are the archives of the recovery that the restore is a part of.
 */
export async function planIsolation(
  ctx: OperationContext,
  request: CopyRequest,
  manifest: Manifest | null,
  members: readonly RestoredArchive[] = [],
): Promise<Isolation | undefined> {
  const { deps } = ctx;
  const { stack, target = stack, isMove } = request;
  if (request.isolated === false || request.enclosed) return undefined;
  const deployed = findDeployedIsolation(deps, isMove ? stack : target);
  if (deployed) return withChosenNetworks(ctx, request, deployed, members);
  const archived =
    request.isolation ?? (manifest ? readArchivedIsolation(manifest) : findDeployedIsolation(deps, stack));
  if (!archived && (!request.isolated || target === stack)) return undefined;
  const declared = (await readCurrentFleet(ctx))?.fleet;
  const isDeclared = (name: string): boolean => Boolean(declared?.stacks.has(name) || declared?.broken.has(name));
  const isPresent = async (name: string): Promise<boolean> =>
    members.some((member) => member.target === name) || (await isRunBeside(ctx, name, target));
  // The archive of a copy has its original's files, so it would take the original's place even under the copy's name.
  const keepsOriginal =
    archived !== undefined &&
    archived.original !== target &&
    (isDeclared(archived.original) || (await isPresent(archived.original)));
  if (target === stack || isMove || request.isolation)
    return keepsOriginal ? withChosenNetworks(ctx, request, archived, members) : undefined;
  if (isDeclared(target) || archived?.original === target) return undefined;
  if (!keepsOriginal && !(request.isolated && (await isPresent(stack)))) return undefined;
  const original = keepsOriginal ? archived.original : stack;
  // A Compose network on another node is another network, whatever its name.
  const isNear = getNodeName(original) === getNodeName(target) || manifest?.runtime === 'swarm';
  const avoided = isNear ? [original, stack].flatMap((name) => listNetworks(deps, name)).map(({ name }) => name) : [];
  const isolation = { original, scope: getProjectName(target), avoided: [...new Set(avoided)].sort(), joined: {} };
  const local = isNear ? [] : await listLocalNetworks(ctx, stack, target);
  return withChosenNetworks(ctx, request, { ...isolation, joined: joinAsDeclared(local) }, members);
}

/** A stack that is stopped or unreachable can come back. One whose state was lost still has its containers. */
async function isRunBeside(ctx: OperationContext, stack: string, target: string): Promise<boolean> {
  const current = findReplacement(ctx.deps, stack) ?? stack;
  if (current === target || !ctx.nodeNames.includes(getNodeName(current))) return false;
  if (ctx.deps.store.applied(current)) return true;
  if (getNodeName(current) !== getNodeName(target)) return false;
  return (await observeProjectContainers(ctx.forStack(target), getProjectName(current))).length > 0;
}

/** Lists the original's external networks that the target's node has a bridge of its own for. */
async function listLocalNetworks(ctx: OperationContext, stack: string, target: string): Promise<readonly string[]> {
  const { networks } = (await ctx.forStack(target).observer.observe('known')).observed;
  const bridges = networks.filter(({ project, spec }) => project !== '' || spec?.['Driver'] === 'bridge');
  return listNetworks(ctx.deps, stack).flatMap(({ name, external }) =>
    external && bridges.some((bridge) => bridge.name === name) ? name : [],
  );
}

/** A bare name means the stack on the target's node, if that node has one. */
const listChosenProviders = (
  { store }: Dependencies,
  target: string,
  integrate: CopyRequest['integrate'] = {},
): string[] =>
  Object.values(integrate).map((provider) => {
    const near = provider.includes('@') ? provider : formatStackId(provider, getNodeName(target));
    return store.applied(near) ? near : provider;
  });

const joinAsDeclared = (names: readonly string[]): Isolation['joined'] =>
  Object.fromEntries(names.map((name) => [name, name]));

/** Adds the networks of the providers and variables that the request names, and of the copies that it makes too. */
function withChosenNetworks(
  { deps }: OperationContext,
  { stack, target = stack, vars = {}, integrate = {} }: CopyRequest,
  isolation: Isolation,
  members: readonly RestoredArchive[],
): Isolation {
  const copies = members.filter((member) => getProjectName(member.target) !== getProjectName(member.manifest.stack));
  const providers = listChosenProviders(deps, target, integrate);
  const scope =
    providers.map((provider) => findDeployedIsolation(deps, provider)?.scope).find(Boolean) ??
    (copies.some((copy) => copy.target === target)
      ? copies.map((copy) => getProjectName(copy.target)).sort()[0]
      : null) ??
    isolation.scope;
  const ofProviders = providers.flatMap((provider) => {
    const networks = listNetworks(deps, provider);
    const own = networks.filter(({ external }) => !external);
    return (own.length > 0 ? own : networks).map(({ name }) => name);
  });
  const ofVars = Object.values(vars).flatMap((value) =>
    typeof value === 'string' && /^\w[\w.-]*$/.test(value) && !isolation.avoided.includes(value) ? value : [],
  );
  const joined = { ...isolation.joined, ...joinAsDeclared([...ofProviders, ...ofVars]) };
  for (const copy of copies.filter((member) => member.target !== target)) {
    const [from, to] = [getProjectName(copy.manifest.stack), getProjectName(copy.target)];
    const created = listNetworks(deps, copy.manifest.stack).flatMap(({ name, external }) => (external ? [] : name));
    for (const name of new Set([`${from}_default`, ...created])) {
      if (!isNamedAfter(from, name)) joined[name] = nameReplacement(scope, name);
      else {
        // A plain stack names the original's network, and a plug names that of the copy.
        const renamed = to + name.slice(from.length);
        Object.assign(joined, { [name]: renamed, [renamed]: renamed });
      }
    }
  }
  return { ...isolation, scope, joined };
}

/** Returns why an isolated copy must wait. A later restore of the copy's own archive is wired as the copy was. */
export async function findCopyObstacle(
  ctx: OperationContext,
  request: CopyRequest,
  { integrate }: Manifest,
  version: Version,
): Promise<string | null> {
  if (!request.isolated || (request.target ?? request.stack) === request.stack) return null;
  const providers = Object.fromEntries(Object.entries(integrate).map(([plug, { provider }]) => [plug, provider]));
  return (
    findSharedProvider(request, providers) ??
    findSharedSocket(ctx.deps, request, version) ??
    findRoutedDatabase(ctx, request, version)
  );
}

/** A socket needs no network. The copy has its own only in its tree and in the volumes of its project. */
function findSharedSocket(
  { settings }: Dependencies,
  { stack, target = stack, vars = {} }: CopyRequest,
  { resolved: { desired } }: Version,
): string | null {
  // Another node has other sockets at the same paths.
  if (getNodeName(stack) !== getNodeName(target)) return null;
  const listShared = (mount: ContainerMount): readonly string[] => {
    if (mount.kind === 'volume')
      return desired.volumes.some(({ name, external }) => name === mount.name && external) ? [mount.name] : [];
    return mount.kind === 'bind' && !isWithin(mount.path, getTreeDir(settings.stateDir, target)) ? [mount.path] : [];
  };
  for (const mount of desired.services.flatMap(listServiceMounts))
    for (const source of listShared(mount))
      if ([source, mount.target].some(isDatabaseSocket) && !Object.values(vars).includes(source))
        return `${target} would write to the database of ${stack} through the socket in ${source}: create a new request that shares the database with --no-isolation`;
  return null;
}

/** A plug may lead to its provider by any address, so a new copy waits until its request names a provider for each. */
export function findSharedProvider(
  { stack, target = stack, integrate = {}, skipIntegration = [], isRecovery }: Omit<CopyRequest, 'secrets'>,
  providers: Readonly<Record<string, string>>,
): string | null {
  const prefix = isRecovery ? `${stack}.` : '';
  for (const [plug, provider] of Object.entries(providers))
    if (integrate[plug] === undefined && !skipIntegration.includes(plug))
      return `${target} would use the data that ${stack} stores in ${provider}: clone ${provider} first and create a new request with --integrate ${prefix}${plug}=ITS-CLONE, or use ${prefix}${plug}=${provider} to share the data`;
  return null;
}

/**
 * Returns why an isolated copy of `version` must not start, or null. The copy keeps its route to the host and beyond,
 * so it would reach a database that its settings name by an address.
 */
export async function findRoutedDatabase(
  ctx: OperationContext,
  { stack, target = stack, vars = {}, integrate = {}, isRecovery }: CopyRequest,
  version: Version,
): Promise<string | null> {
  const providers = listChosenProviders(ctx.deps, target, integrate);
  // The plug of a provider on another node gives its address, and the request has chosen that provider.
  if (providers.some((provider) => getNodeName(provider) !== getNodeName(target))) return null;
  const { store, redact } = ctx.deps;
  const { desired } = version.resolved;
  const others = store.allApplied().filter((other) => !providers.includes(other.stack));
  const published = others.flatMap((other) => {
    const servers = listDatabaseServers(other.desired, undefined);
    return other.desired.services.flatMap((service) =>
      service.ports.flatMap((port) =>
        servers.includes(service) || DATABASE_PORTS.includes(port.target) ? port.published : [],
      ),
    );
  });
  const { services } = await version.resolved.project();
  const known = [
    // The name of another stack's service leads nowhere, because the copy shares no network with that stack.
    ...[desired, ...others.map((other) => other.desired)].flatMap((each) =>
      each.services.flatMap((service) =>
        listHostNames(each, service).filter((name) => each === desired || !name.includes('.')),
      ),
    ),
    ...Object.values(services).flatMap(({ extra_hosts: hosts = [] }) => hosts.map((host) => host.split(/[=:]/)[0])),
  ];
  const isInside = (host: string): boolean =>
    known.includes(host) || desired.networks.some(({ name }) => host.endsWith(`.${name}`));
  const chosen = JSON.stringify(vars);
  const host = listRoutedDatabaseHosts(await loadSettingTexts(ctx, version), published).find(
    (name) => !isInside(name) && !chosen.includes(name),
  );
  if (host === undefined) return null;
  const otherServer = isRecovery ? '' : 'names another server with --var, or that ';
  return `${target} would write to the database of ${stack} at ${redact(host)}, which is outside its networks: create a new request that ${otherServer}shares the database with --no-isolation`;
}

export const describeIsolation = (target: string, { original }: Isolation): string =>
  `${target} is isolated from ${original} until it follows git: it gets no routing labels and no shared network, and its HTTP hooks call only its own ports. To run it as its files say, pass \`--no-isolation\`.`;
