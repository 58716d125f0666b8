// Says which services and jobs certainly use a database server: through a plug, or by its host name on a shared network.
// Backups and restores act on the answer, so a shared network or `dependsOn` alone does not count.

import { type Addresses, readAddresses } from '../../core/databases/addresses.ts';
import { listDatabaseServers } from '../../core/databases/servers.ts';
import { isOneShot } from '../../core/diff/one-shots.ts';
import { listDependencies } from '../../core/diff/stages.ts';
import type { AppSpec } from '../../core/spec/kinds/app.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired, DesiredService } from '../../core/state/desired.ts';
import { readSetting, sharesNetwork } from '../../core/state/service-fields.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import type { OperationContext } from '../context.ts';
import { loadDeployedSubject, loadStackAtRevision } from '../hooks/load-revision.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { type JobAccess, listHostNames, loadJobAccess, loadSettingTexts, type Version } from './host-names.ts';

export interface DatabaseUse {
  readonly client: string;
  /** The client's services that use the server, including one-shots. It is empty if only a job does. */
  readonly services: readonly string[];
  readonly provider: string;
  /** The provider's service. */
  readonly server: string;
  readonly link: 'plug' | 'host';
}

interface Party extends Pick<Applied, 'stack' | 'desired'> {
  readonly declared: LoadedStack | undefined;
}

interface Provider extends Party {
  readonly servers: readonly DesiredService[];
}

interface Client extends Party {
  /** Without a service, it reads the whole stack and its jobs. Returns null if the settings cannot be read. */
  loadNames(service?: string): Promise<Addresses | null>;
  loadJobs(): Promise<readonly JobAccess[]>;
}

/** Lists the databases that a stack uses, as it is deployed or in the version of an `update`. */
export async function findUsedDatabases(
  ctx: OperationContext,
  applied: Applied,
  signal: AbortSignal,
  update?: Version,
): Promise<readonly DatabaseUse[]> {
  const providers = await listProviders(ctx, listOtherStacks(ctx, applied.stack));
  return providers.length > 0 ? findUses(await loadClient(ctx, applied, signal, update), providers) : [];
}

/** Lists the uses of a stack's servers. A client whose settings cannot be read counts only if it has a plug. */
export async function findDatabaseClients(
  ctx: OperationContext,
  provider: string,
  signal: AbortSignal,
): Promise<readonly DatabaseUse[]> {
  const applied = ctx.deps.store.applied(provider);
  const providers = applied ? await listProviders(ctx, [applied]) : [];
  if (providers.length === 0) return [];
  const uses: DatabaseUse[] = [];
  for (const other of listOtherStacks(ctx, provider))
    uses.push(...(await findUses(await loadClient(ctx, other, signal), providers)));
  return uses;
}

/**
 * Lists the databases that `version` would use as the stack `target`. A copy gets networks of its own, so it reaches
 * other stacks, among them its original, only through the external ones.
 */
export async function findDatabasesOfCopy(
  ctx: OperationContext,
  target: string,
  version: Version,
  signal: AbortSignal,
): Promise<readonly DatabaseUse[]> {
  const { desired } = version.resolved;
  const isShared = (name: string): boolean =>
    desired.stack === target || !desired.networks.some((network) => network.name === name && !network.external);
  const providers = (await listProviders(ctx, listOtherStacks(ctx, target))).map((provider) => ({
    ...provider,
    servers: provider.servers.filter(({ networks }) => networks.some(({ name }) => isShared(name))),
  }));
  const party = { stack: target, desired, declared: version.stack };
  return findUses(
    createClient(ctx, party, async () => version, signal),
    providers,
  );
}

/**
 * Lists the long-running services that use one of the `servers` of their own stack: those that name or depend on it, or
 * on such a service. A service whose settings cannot be read counts if it can reach the server.
 */
export async function findOwnDatabaseClients(
  ctx: OperationContext,
  stack: string,
  servers: readonly string[] | undefined,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const applied = ctx.deps.store.applied(stack);
  const [provider] = applied ? await listProviders(ctx, [applied]) : [];
  if (!applied || !provider) return [];
  const { desired } = applied;
  const client = await loadClient(ctx, applied, signal);
  const clients = new Set<string>();
  for (const server of provider.servers.filter(({ name }) => servers?.includes(name) ?? true)) {
    const others = desired.services.filter((service) => service !== server && !isOneShot(applied, service.name));
    const used = [server];
    // The loop also visits the services that it adds, because a client such as a connection pool has clients too.
    for (const host of used)
      for (const service of others.filter((other) => !used.includes(other))) {
        const owner = findNetworkOwner(desired.services, service);
        if (!sharesNetwork(owner, findNetworkOwner(desired.services, host))) continue;
        const names = await client.loadNames(service.name);
        const mentioned = host === server ? names?.words : names?.hosts;
        if (!mentioned || listServerNames(desired, host).some((name) => mentioned.has(name))) used.push(service);
      }
    // A server does not use what it depends on, such as the sidecar whose network it joins.
    const needed = listDependencies(desired, server.name);
    for (const service of others.filter((other) => !needed.includes(other)))
      if (listDependencies(desired, service.name).some((other) => used.includes(other))) clients.add(service.name);
  }
  return [...clients];
}

const listServerNames = (desired: Desired, server: DesiredService): readonly string[] =>
  listHostNames(desired, server).flatMap((name) => [
    name,
    `tasks.${name}`,
    ...server.networks.map((network) => `${name}.${network.name}`),
  ]);

const listOtherStacks = ({ deps }: OperationContext, stack: string): readonly Applied[] =>
  deps.store
    .allApplied()
    .filter((other) => other.stack !== stack && !isTemporaryStack(deps.state, other))
    .sort((a, b) => (a.stack < b.stack ? -1 : 1));

const readCurrentStacks = async (ctx: OperationContext): Promise<ReadonlyMap<string, LoadedStack> | undefined> =>
  (await readCurrentFleet(ctx).catch(ignoreUnresolved))?.fleet.stacks;

const readDeployedStack = async (ctx: OperationContext, applied: Applied): Promise<LoadedStack | undefined> =>
  (await loadStackAtRevision(ctx, applied.revision, applied.stack).catch(ignoreUnresolved))?.stack;

async function listProviders(ctx: OperationContext, deployed: readonly Applied[]): Promise<readonly Provider[]> {
  const current = await readCurrentStacks(ctx);
  const providers: Provider[] = [];
  for (const applied of deployed) {
    const { stack, desired } = applied;
    // `databases` takes effect without a deploy, so the current declaration comes first.
    const declared = current?.get(stack) ?? (await readDeployedStack(ctx, applied));
    const servers = listDatabaseServers(desired, declared);
    if (servers.length > 0) providers.push({ stack, desired, declared, servers });
  }
  return providers;
}

async function loadClient(
  ctx: OperationContext,
  applied: Applied,
  signal: AbortSignal,
  update?: Version,
): Promise<Client> {
  const { stack } = applied;
  const declared =
    update?.stack ?? (await readDeployedStack(ctx, applied)) ?? (await readCurrentStacks(ctx))?.get(stack);
  const party = { stack, desired: update?.resolved.desired ?? applied.desired, declared };
  return createClient(ctx, party, async () => update ?? loadDeployedSubject(ctx, applied, signal), signal);
}

function createClient(ctx: OperationContext, party: Party, load: () => Promise<Version>, signal: AbortSignal): Client {
  // Resolving runs Compose, so it waits until the stack turns out to reach a server, or has a job that may.
  let version: Promise<Version> | undefined;
  let jobs: Promise<readonly JobAccess[]> | undefined;
  const loadVersion = (): Promise<Version> => (version ??= load());
  return {
    ...party,
    async loadNames(service) {
      const texts = await loadVersion()
        .then((loaded) => loadSettingTexts(ctx, loaded, service))
        .catch(ignoreUnresolved);
      signal.throwIfAborted();
      return texts && readAddresses(texts);
    },
    loadJobs: () => (jobs ??= loadJobAccess(ctx, party.desired, party.declared?.jobs ?? {}, loadVersion, signal)),
  };
}

async function findUses(client: Client, providers: readonly Provider[]): Promise<readonly DatabaseUse[]> {
  const uses: DatabaseUse[] = [];
  for (const provider of providers) {
    const plugged = listPluggedServers(client, provider);
    for (const server of provider.servers) {
      const link = plugged.includes(server) ? 'plug' : 'host';
      const services = await findUsers(client, provider, server, link);
      if (services) uses.push({ client: client.stack, services, provider: provider.stack, server: server.name, link });
    }
  }
  return uses;
}

/** Returns the client's services that use the server, or null if the client does not use it at all. */
async function findUsers(
  client: Client,
  provider: Provider,
  server: DesiredService,
  link: DatabaseUse['link'],
): Promise<readonly string[] | null> {
  const { services } = client.desired;
  const isDeclared = link === 'plug' || client.declared?.dependsOn.includes(provider.stack);
  // Only the networks of a swarm span nodes. Elsewhere, the same name means another network.
  const isNear = getNodeName(client.stack) === getNodeName(provider.stack) || (isDeclared && provider.desired.swarm);
  const reaching = isNear
    ? services.filter((service) => sharesNetwork(findNetworkOwner(services, service), server))
    : [];
  const ownNames = services.flatMap((service) => listHostNames(client.desired, service));
  const hostNames = listServerNames(provider.desired, server).filter(
    (name) => !ownNames.includes(name.replace(/^tasks\./, '')),
  );
  // Servers have common words as names. Without a declared link, a word counts only where a host name would stand.
  const isNamed = (names: Addresses | null): boolean =>
    hostNames.some((name) => (isDeclared ? names?.words : names?.hosts)?.has(name));
  const namesServer = async (service?: string): Promise<boolean> => isNamed(await client.loadNames(service));
  if (link === 'host' && (reaching.length === 0 || !(await namesServer()))) {
    const isUser = ({ networks, texts }: JobAccess): boolean =>
      server.networks.some(({ name }) => networks.includes(name)) && isNamed(readAddresses(texts));
    return isNear && (await client.loadJobs()).some(isUser) ? [] : null;
  }
  const candidates = (reaching.length > 0 ? reaching : services).map(({ name }) => name);
  const naming: string[] = [];
  for (const service of candidates) if (await namesServer(service)) naming.push(service);
  return link === 'plug' && naming.length === 0 ? candidates : naming;
}

/** A service behind a sidecar, such as a VPN, is on the networks of that sidecar. */
const findNetworkOwner = (services: readonly DesiredService[], service: DesiredService): DesiredService =>
  services.find(({ name }) => readSetting(service, 'network_mode') === `service:${name}`) ?? service;

const getAppSpec = ({ declared }: Party): AppSpec | undefined =>
  declared?.layout.kind === 'app' ? (declared.layout.app.spec as AppSpec) : undefined;

/** A plug may also lead to an application, such as a login service, whose database is its own affair. */
function listPluggedServers(client: Party, provider: Provider): readonly DesiredService[] {
  const { stack, desired, servers } = provider;
  return Object.entries(getAppSpec(client)?.plugs ?? {}).flatMap(([plug, { interface: interfaceName }]) => {
    if (client.declared?.integrate[plug] !== stack) return [];
    const provided = getAppSpec(provider)?.provides?.[interfaceName] ?? {};
    const texts = Object.entries(provided).map(([key, value]) =>
      `${key}=${value}`.replace(/\{\{\s*stack\.name\s*\}\}/g, getProjectName(stack)),
    );
    const { hosts } = readAddresses(texts);
    const named = servers.filter((server) => listHostNames(desired, server).some((name) => hosts.has(name)));
    if (named.length > 0) return named;
    // The plug may give the address of the node, or of a connection pool.
    const hasOnlyServers = desired.services.every((service) => service.oneShot || servers.includes(service));
    return hasOnlyServers || 'database' in provided ? servers : [];
  });
}
