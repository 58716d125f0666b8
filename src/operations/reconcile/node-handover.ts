// Finds the removed stacks that must keep running until their successor on another node is deployed.
import type { Applied } from '../../core/state/applied.ts';
import { listServiceMounts } from '../../core/state/service-mounts.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';
import type { Resolver } from '../resolve/resolver.ts';
import type { FleetReader, FleetSnapshot } from '../source/fleet-reader.ts';
import type { Handover } from './handover.ts';
import { isSameProjectElsewhere, listFormerCopies } from './node-change.ts';
import { withNodeTimeout } from './node-data.ts';

/** The part of an OperationContext that reaches the other nodes. A preview passes restricted ports instead. */
export interface FleetAccess {
  readonly deps: Dependencies;
  readonly reader: FleetReader;
  forNode(node: string): { readonly deps: Dependencies; readonly resolver: Resolver };
}

/** The `resource` of a handover between nodes. */
const NODE_HANDOVER = 'role';

/**
 * Pairs each removed stack with a successor on another node that is not deployed yet. A successor counts as deployed
 * once it has an applied record, which it gets after it has stayed healthy.
 */
export async function findNodeHandovers(
  ctx: FleetAccess,
  snapshot: FleetSnapshot,
  removed: readonly Applied[],
): Promise<readonly Handover[]> {
  if (removed.length === 0) return [];
  const { stacks, broken } = snapshot.fleet;
  const added = [...stacks.keys(), ...broken.keys()].filter((name) => ctx.deps.store.applied(name) === null);
  const handovers = removed.map(async (predecessor): Promise<Handover[]> => {
    const candidates = added.filter((name) => getNodeName(name) !== getNodeName(predecessor.stack));
    const successor =
      candidates.find((name) => isSameProjectElsewhere(name, predecessor.stack)) ??
      (await findRenamedSuccessor(ctx, snapshot, predecessor, candidates));
    return successor === undefined ? [] : [{ predecessor, resource: NODE_HANDOVER, successor }];
  });
  return (await Promise.all(handovers)).flat();
}

async function findRenamedSuccessor(
  ctx: FleetAccess,
  snapshot: FleetSnapshot,
  predecessor: Applied,
  candidates: readonly string[],
): Promise<string | undefined> {
  const resolve = async (name: string) => {
    const stack = snapshot.fleet.stacks.get(name);
    return stack && (await ctx.forNode(getNodeName(name)).resolver.resolve(stack, snapshot)).desired;
  };
  const unreadable: string[] = [];
  const matches = await Promise.all(
    candidates.map(async (name) => {
      const desired = await withNodeTimeout(getNodeName(name), resolve(name)).catch(() => undefined);
      if (!desired) unreadable.push(name);
      return (
        desired && listFormerCopies(ctx.deps, snapshot.fleet, desired).some(({ stack }) => stack === predecessor.stack)
      );
    }),
  );
  const match = candidates[matches.indexOf(true)];
  if (match !== undefined || unreadable.length === 0) return match;
  const hasMounts =
    predecessor.anonymousVolumes !== undefined ||
    predecessor.desired.services.some((service) => listServiceMounts(service).length > 0);
  return hasMounts ? (await excludeNeighbours(ctx, predecessor, unreadable.sort()))[0] : undefined;
}

/** A stack that git once declared next to the removed one is not its successor. */
export async function excludeNeighbours(
  { deps, reader }: FleetAccess,
  { stack, revision }: Applied,
  names: readonly string[],
): Promise<readonly string[]> {
  let candidates = names;
  const lastSeen = deps.store.conditions(stack).find(({ type }) => type === 'Ready')?.revision;
  for (const commit of new Set([lastSeen || revision, revision])) {
    const fleet = (await reader.read(commit).catch(() => null))?.fleet;
    const isDeclared = (name: string): boolean => Boolean(fleet?.stacks.has(name) || fleet?.broken.has(name));
    if (isDeclared(stack)) candidates = candidates.filter((name) => !isDeclared(name));
  }
  return candidates;
}
