// Orders the stacks of a group recovery, providers first. The planner handles providers outside the group.
import { Fault } from '../fault.ts';
import { formatCycle, sortIntoLayers } from '../plan/layers.ts';

export interface RecoverEdge {
  readonly consumer: string;
  readonly plug: string;
  readonly provider: string;
}

export interface RecoverInput {
  readonly members: readonly { readonly stack: string; readonly archive: string }[];
  readonly edges: readonly RecoverEdge[];
  /** The members to recover. */
  readonly stacks: readonly string[];
  readonly rename?: Readonly<Record<string, string>>;
  /** Plugs that stay unconnected in the whole group. */
  readonly skipIntegration?: readonly string[];
}

export interface RecoverNode {
  readonly stack: string;
  /** The name of the recovered stack. */
  readonly target: string;
  readonly archive: string;
  /** Maps each plug whose provider is also recovered to that provider's new name. Other plugs are unchanged. */
  readonly integrate: Readonly<Record<string, string>>;
  /** The new names of the stacks that must be recovered before this one, sorted and without duplicates. */
  readonly needs: readonly string[];
}

/**
 * Returns layers in dependency order, each sorted by target. Throws NOT_FOUND, USAGE, or ARCHIVE_INVALID on a cycle.
 */
export function orderRecovery(input: RecoverInput): readonly (readonly RecoverNode[])[] {
  const { rename = {}, skipIntegration = [], stacks } = input;
  const archives = new Map(input.members.map(({ stack, archive }) => [stack, archive]));
  const wanted = new Set(stacks);
  const target = (stack: string): string => (Object.hasOwn(rename, stack) ? (rename[stack] ?? stack) : stack);
  for (const stack of stacks)
    if (!archives.has(stack))
      throw new Fault('NOT_FOUND', `the archive does not contain stack ${stack}`, { data: { stack } });
  for (const stack of Object.keys(rename))
    if (!wanted.has(stack))
      throw new Fault('USAGE', `cannot rename stack ${stack}: it is not being recovered`, { data: { stack } });
  const targets = new Map<string, string>();
  for (const stack of stacks) {
    const other = targets.get(target(stack));
    if (other !== undefined)
      throw new Fault('USAGE', `${other} and ${stack} would both be recovered as ${target(stack)}`);
    targets.set(target(stack), stack);
  }

  const nodes = new Map<string, RecoverNode>();
  for (const stack of stacks) {
    const internalEdges = input.edges.filter(
      (edge) => edge.consumer === stack && wanted.has(edge.provider) && !skipIntegration.includes(edge.plug),
    );
    nodes.set(target(stack), {
      stack,
      target: target(stack),
      archive: archives.get(stack) ?? '',
      integrate: Object.fromEntries(internalEdges.map(({ plug, provider }) => [plug, target(provider)])),
      needs: [...new Set(internalEdges.map(({ provider }) => target(provider)))].sort(),
    });
  }
  const { layers, cycles } = sortIntoLayers(new Map([...nodes].map(([name, { needs }]) => [name, needs])));
  const [cycle] = [...cycles.values()];
  if (cycle)
    throw new Fault(
      'ARCHIVE_INVALID',
      `cannot order the recovery: integration cycle ${formatCycle(cycle)}; break it with \`skipIntegration\``,
      { data: { cycle: [...cycle] } },
    );
  return layers.map((layer) => layer.flatMap((name) => nodes.get(name) ?? []));
}
