// Turns what an operator writes for a stack (`NAME`, `NAME@NODE` or `root`) into stack IDs. Service methods take only IDs.
import { Fault } from '../../core/fault.ts';
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { formatStackAddress, matchStackAddress, parseStackAddress } from '../../core/state/stack-address.ts';
import { formatStackId, getProjectName } from '../../core/state/stack-id.ts';
import { UsageError } from '../../core/usage-error.ts';
import type { OperationContext } from '../../operations/context.ts';
import { readCurrentFleet } from '../../operations/source/current-fleet.ts';
import { findRootStack } from '../../operations/source/stack-names.ts';
import { listInventory } from '../../state/inventory.ts';
import { listArchives } from '../backups/list.ts';
import { fetchFleet } from '../source.ts';
import { getScopeStack } from '../vault/access.ts';

export interface AddressOptions {
  /** Lets a bare name select a stack on all the nodes that its declaration lists. */
  readonly selectsCopies?: boolean;
  /** Where a bare name may match besides the state. Archives and secrets outlive their stack. */
  readonly alsoIn?: 'git' | 'archives' | 'vault';
  /** The replica whose archives count. By default, the main store. */
  readonly store?: string | undefined;
}

/**
 * Returns one ID, or with `selectsCopies` the stack's ID on each of its nodes, in order. A name that matches nothing is
 * returned as it is, for the caller to report. Throws USAGE, with the `candidates`, if a bare name matches several
 * stacks.
 */
export async function resolveAddress(
  ctx: OperationContext,
  { address, ...options }: AddressOptions & { readonly address: string },
): Promise<readonly string[]> {
  const { name, node } = parseStackAddress(await resolveRootAlias(ctx, { address, deployedOnly: false }));
  if (node !== null) return [formatStackId(name, node)];
  if (ctx.nodeNames.length === 1) return [name];

  const known = [...listKnownStacks(ctx), ...((await orNull(listOwners(ctx, options))) ?? [])];
  const needsFleet = options.alsoIn === 'git' || matchStackAddress(name, known).length === 0;
  const fleet = needsFleet ? await readFleet(ctx) : null;
  const matches = matchStackAddress(name, [
    ...known,
    ...(fleet ? [...fleet.stacks.keys(), ...fleet.broken.keys()] : []),
  ]);
  const [first = name] = matches;
  if (matches.length <= 1) return [first];
  const copies = options.selectsCopies ? fleet?.copies?.get(first) : undefined;
  if (copies && matches.every((id) => copies.includes(id))) return copies.filter((id) => matches.includes(id));
  const candidates = matches.map(formatStackAddress);
  throw new Fault('USAGE', `several stacks are named ${name}; address one as ${name}@NODE`, {
    data: { candidates },
  });
}

/**
 * Replaces `root` in an address with the name of the project in the repository's root folder. With `deployedOnly`, git is not
 * read: it does not show under which name the project was deployed.
 */
export async function resolveRootAlias(
  ctx: OperationContext,
  { address, deployedOnly }: { readonly address: string; readonly deployedOnly: boolean },
): Promise<string> {
  const { name, node } = parseStackAddress(address);
  if (name !== 'root') return address;
  const id = await findRootStack(ctx.deps, node, async () => (deployedOnly ? null : readFleet(ctx)));
  return node === null ? getProjectName(id) : `${getProjectName(id)}@${node}`;
}

/** The IDs of the stacks that have a status or may have containers. */
export function listKnownStacks({ deps }: OperationContext): string[] {
  const withStatus = [...deps.store.allConditions(), ...deps.store.allHolds()].filter(([, list]) => list.length > 0);
  return [...new Set([...withStatus.map(([id]) => id), ...listInventory(deps).map(({ stack }) => stack)])].sort();
}

async function listOwners({ deps }: OperationContext, { alsoIn, store }: AddressOptions): Promise<string[]> {
  if (alsoIn === 'vault') return ((await deps.vault?.list()) ?? []).flatMap(({ scope }) => getScopeStack(scope) ?? []);
  if (alsoIn !== 'archives') return [];
  return (await listArchives({ deps }, { store, allStores: store === undefined })).flatMap((listed) =>
    'stack' in listed && listed.stack ? [listed.stack] : [],
  );
}

const readFleet = async (ctx: OperationContext): Promise<LoadedFleet | null> =>
  ((await orNull(fetchFleet(ctx))) ?? (await orNull(readCurrentFleet(ctx))))?.fleet ?? null;

/**
 * Turns an expected failure into null while a name is resolved. A command that needs the repository, the archives or
 * the vault reports their failure itself.
 */
const orNull = <T>(work: Promise<T>): Promise<T | null> =>
  work.catch((error: unknown) => {
    if (error instanceof Fault || error instanceof UsageError) return null;
    throw error;
  });
