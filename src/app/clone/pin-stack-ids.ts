// Replaces the stack names that a requester typed with IDs, so that the signed request names each node.
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { UsageError } from '../../core/usage-error.ts';
import { type ControllerInventory, listKnownStacks } from './known-archives.ts';

type Document = Readonly<Record<string, unknown>>;

const normalize = (stack: string): string => formatStackId(getProjectName(stack), getNodeName(stack));

/** Throws UsageError for a bare name that exists on several nodes. A name that is not known stays as it is. */
export function pinStackIds(document: Document, inventory: ControllerInventory | null): Document {
  const { kind, stack, stacks, target, node, rename, ports } = document;
  const placeTarget = (name: string, source: string): string =>
    node !== undefined || name.includes('@') ? name : formatStackId(name, getNodeName(source));
  if (kind !== 'Recover') {
    const source = resolveName(String(stack), inventory);
    return { ...document, stack: source, ...(typeof target === 'string' && { target: placeTarget(target, source) }) };
  }
  const sources = (stacks as readonly string[]).flatMap((name) =>
    name.startsWith('*@') ? listNodeStacks(getNodeName(name), inventory) : resolveName(name, inventory),
  );
  const pinKeys = <T>(map: unknown, pinValue: (value: T, source: string) => T): Record<string, T> =>
    Object.fromEntries(
      Object.entries(map as Record<string, T>).map(([name, value]) => {
        const source = chooseMatch(name, sources) ?? normalize(name);
        return [source, pinValue(value, source)];
      }),
    );
  return {
    ...document,
    stacks: sources,
    ...(rename === undefined ? {} : { rename: pinKeys<string>(rename, placeTarget) }),
    ...(ports === undefined ? {} : { ports: pinKeys<unknown>(ports, (value) => value) }),
  };
}

/** A stack that exists now takes precedence over one that only has archives, such as the old copy after a move. */
const resolveName = (name: string, inventory: ControllerInventory | null): string =>
  chooseMatch(name, inventory?.stacks ?? []) ?? chooseMatch(name, listKnownStacks(inventory)) ?? normalize(name);

function chooseMatch(name: string, known: readonly string[]): string | undefined {
  const matches = known.filter((id) => getProjectName(id) === name);
  if (matches.length <= 1) return matches[0];
  const spelled = matches.map((id) => `${name}@${getNodeName(id)}`).sort();
  throw new UsageError(`stack ${name} exists on several nodes\n  help     name one of ${spelled.join(', ')}`);
}

function listNodeStacks(node: string, inventory: ControllerInventory | null): readonly string[] {
  const stacks = (inventory?.stacks ?? []).filter((id) => getNodeName(id) === node).sort();
  if (stacks.length > 0) return stacks;
  throw new UsageError(
    `${inventory?.origin ?? 'this clone'} lists no stack on node ${node}\n  help     name the stacks, such as --stacks shop@${node}`,
  );
}
