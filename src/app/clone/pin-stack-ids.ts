// Replaces the stack names that a requester typed with IDs, so that the signed request names each node.
import { formatStackAddress, matchStackAddress } from '../../core/state/stack-address.ts';
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { UsageError } from '../../core/usage-error.ts';

type Document = Readonly<Record<string, unknown>>;

const normalize = (stack: string): string => formatStackId(getProjectName(stack), getNodeName(stack));

/**
 * Replaces the stack names in a request with IDs that include the node. `lists` hold known stack IDs, and the first
 * list that has a name decides. Throws UsageError if that list has a bare name on several nodes. A name that no list
 * has stays as it is.
 */
export function pinStackIds(document: Document, lists: readonly (readonly string[])[]): Document {
  const { kind, stack, stacks, target, node, rename, ports, integrate, from, hold, archivedSecrets } = document;
  // If the stack goes to another node under the same name, git may already declare it there. That declaration must not
  // be taken for the request's source.
  const keepsName = kind !== 'Restore' && rename === undefined && (target === undefined || target === stack);
  const isSource = (id: string): boolean => !keepsName || getNodeName(id) !== node;
  const resolveName = (name: string): string => {
    if (name.includes('@')) return normalize(name);
    for (const list of lists) {
      const match = chooseMatch(name, list.filter(isSource));
      if (match !== undefined) return match;
    }
    return name;
  };
  const placeTarget = (name: string, source: string): string =>
    node !== undefined || name.includes('@') ? name : formatStackId(name, getNodeName(source));
  if (kind !== 'Recover') {
    const source = resolveName(String(stack));
    return { ...document, stack: source, ...(typeof target === 'string' && { target: placeTarget(target, source) }) };
  }
  const sources = (stacks as readonly string[]).flatMap((name) =>
    name.startsWith('*@') ? listNodeStacks(getNodeName(name), lists) : resolveName(name),
  );
  const pinSource = (name: string): string => chooseMatch(name, sources) ?? normalize(name);
  const pinKeys = <T>(map: unknown, pinValue: (value: T, source: string) => T): Record<string, T> =>
    Object.fromEntries(
      Object.entries(map as Record<string, T>).map(([name, value]) => {
        const source = pinSource(name);
        return [source, pinValue(value, source)];
      }),
    );
  return {
    ...document,
    stacks: sources,
    ...(rename === undefined ? {} : { rename: pinKeys<string>(rename, placeTarget) }),
    ...(Array.isArray(hold) && { hold: hold.map(pinSource) }),
    ...Object.fromEntries(
      Object.entries({ ports, integrate, from, archivedSecrets }).flatMap(([field, map]) =>
        map === undefined ? [] : [[field, pinKeys<unknown>(map, (value) => value)]],
      ),
    ),
  };
}

function chooseMatch(name: string, known: readonly string[]): string | undefined {
  const matches = matchStackAddress(name, known);
  if (matches.length <= 1) return matches[0];
  const choices = matches.map(formatStackAddress).join(', ');
  throw new UsageError(`stack ${name} exists on several nodes\n  help     name one of ${choices}`);
}

function listNodeStacks(node: string, lists: readonly (readonly string[])[]): readonly string[] {
  const stacks = lists.map((list) => list.filter((id) => getNodeName(id) === node)).find((list) => list.length > 0);
  if (stacks) return stacks.toSorted();
  throw new UsageError(`no stack is known on node ${node}\n  help     name the stacks, such as --stacks shop@${node}`);
}
