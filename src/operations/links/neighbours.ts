// Finds the other stacks that a stack uses without a plug: those in its `dependsOn`, the databases that it names, and
// those that an update names for the first time.
import { readAddresses } from '../../core/databases/addresses.ts';
import { mayBeDatabase } from '../../core/databases/products.ts';
import { listDatabaseServers } from '../../core/databases/servers.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import type { OperationContext } from '../context.ts';
import { loadDeployedSubject } from '../hooks/load-revision.ts';
import { hasBackups } from '../hooks/stack-safeguards.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { listHostNames, loadSettingTexts, type Version } from './host-names.ts';

export interface Neighbour {
  readonly stack: string;
  /**
   * What a drill or rehearsal does with this neighbour:
   * - `needed`: it must be copied with its data, because the stack's settings name one of its services.
   * - `reachable`: it is copied if it has an archive.
   * - `apart`: it is not copied.
   */
  readonly use: 'needed' | 'reachable' | 'apart';
  readonly isDeclared: boolean;
  /** The neighbour's services whose host names appear in the stack's settings. */
  readonly services: readonly string[];
}

/**
 * Lists the stack's neighbours, and theirs in turn. Each comes after the stacks that it needs. Without `update`, the
 * stack's deployed version is examined.
 */
export async function findNeighbours(
  ctx: OperationContext,
  stack: string,
  signal: AbortSignal,
  update?: Version,
): Promise<readonly Neighbour[]> {
  const fleet = (await readCurrentFleet(ctx))?.fleet.stacks ?? new Map<string, LoadedStack>();
  const found = new Map<string, Neighbour>();
  const visited = new Set<string>();
  const visit = async (name: string, given?: Version): Promise<void> => {
    visited.add(name);
    const declared = (given?.stack ?? fleet.get(name))?.dependsOn ?? [];
    const version = given ?? (await loadVersion(ctx, name, signal));
    const direct = version
      ? await listDirectNeighbours(ctx, version, declared, fleet)
      : declared.map((other): Neighbour => ({ stack: other, use: 'reachable', isDeclared: true, services: [] }));
    const added = given ? await listAddedStacks(ctx, name, direct, fleet, signal) : [];
    for (const listed of direct) {
      const isAdded = added.includes(listed.stack);
      const neighbour: Neighbour = isAdded ? { ...listed, use: 'reachable' } : listed;
      if (neighbour.stack === stack || (name !== stack && neighbour.use === 'apart')) continue;
      if ((isAdded || neighbour.use === 'needed') && !visited.has(neighbour.stack)) await visit(neighbour.stack);
      if (neighbour.use === 'needed' || !found.has(neighbour.stack)) found.set(neighbour.stack, neighbour);
    }
  };
  await visit(stack, update);
  return [...found.values()];
}

/**
 * Lists the stacks that would stay apart, but in which the update names a service that the deployed version does not.
 * Copying every named stack would restore the whole fleet for each update of its proxy.
 */
async function listAddedStacks(
  ctx: OperationContext,
  stack: string,
  ofUpdate: readonly Neighbour[],
  fleet: ReadonlyMap<string, LoadedStack>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const apart = ofUpdate.filter(({ use, services }) => use === 'apart' && services.length > 0);
  const deployed = apart.length > 0 && (await loadVersion(ctx, stack, signal));
  if (!deployed) return [];
  const known = await listDirectNeighbours(ctx, deployed, [], fleet);
  return apart.flatMap(({ stack, services }) => {
    const named = known.find((other) => other.stack === stack)?.services ?? [];
    return services.every((service) => named.includes(service)) ? [] : stack;
  });
}

async function loadVersion(ctx: OperationContext, stack: string, signal: AbortSignal): Promise<Version | null> {
  const applied = ctx.deps.store.applied(stack);
  return applied && loadDeployedSubject(ctx, applied, signal).catch(ignoreUnresolved);
}

async function listDirectNeighbours(
  ctx: OperationContext,
  version: Version,
  declared: readonly string[],
  fleet: ReadonlyMap<string, LoadedStack>,
): Promise<readonly Neighbour[]> {
  const { store, state } = ctx.deps;
  const { stack, resolved } = version;
  const { desired } = resolved;
  const networks = new Set(desired.services.flatMap((service) => service.networks.map(({ name }) => name)));
  const candidates = [...fleet.values()].flatMap((other) => {
    if (other.name === stack.name || Object.values(stack.integrate).includes(other.name)) return [];
    const isNear = other.node === stack.node && other.runtime === stack.runtime;
    const theirs = isNear ? store.applied(other.name)?.desired : undefined;
    const reached = theirs?.services.filter((service) => service.networks.some(({ name }) => networks.has(name))) ?? [];
    const isDeclared = declared.includes(other.name);
    return isDeclared || reached.length > 0 ? { other, theirs, reached, isDeclared } : [];
  });
  if (candidates.length === 0) return [];

  const { words, hosts } = readAddresses(await loadSettingTexts(ctx, version));
  const ownNames = new Set(desired.services.flatMap((service) => listHostNames(desired, service)));
  return candidates.flatMap(({ other, theirs, reached, isDeclared }): Neighbour | [] => {
    // On a proxy's shared network, any common word is the name of some stack's service. So unless `dependsOn` names the
    // other stack, a word counts only where it is used as a host name.
    const named = reached.filter((service) =>
      listHostNames(theirs!, service).some((name) => !ownNames.has(name) && (isDeclared ? words : hosts).has(name)),
    );
    const neighbour = { stack: other.name, isDeclared, services: named.map(({ name }) => name) };
    if (isDeclared) {
      const sharesVolume = theirs?.volumes.some(({ name }) => desired.volumes.some((own) => own.name === name));
      return {
        ...neighbour,
        use: named.length > 0 ? 'needed' : reached.length > 0 || sharesVolume ? 'reachable' : 'apart',
      };
    }
    if (named.length === 0) return [];
    const servers = listDatabaseServers(theirs!, other);
    const isDatabase = (service: DesiredService): boolean => servers.includes(service) || mayBeDatabase(service);
    return { ...neighbour, use: !named.some(isDatabase) ? 'apart' : hasBackups(state, other) ? 'needed' : 'reachable' };
  });
}
