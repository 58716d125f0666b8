// Refuses a bind mount that would be an empty folder on a remote node, because its source is only on the controller.
import { Fault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../dependencies.ts';
import { getStacksDir, pathWithin } from '../resolve/paths.ts';

/** A source that is on neither host is created by the engine, as it is on a single host. */
export async function findControllerOnlyMount(
  { hostFiles, settings }: Dependencies,
  { stack, services }: Desired,
): Promise<Fault | null> {
  const sources = services
    .flatMap(({ mounts }) => mounts.map(({ source }) => source))
    .filter((source) => source.startsWith('/') && pathWithin(getStacksDir(settings.stateDir), source) === null);
  const sides = sources.length === 0 ? null : await hostFiles.getSides?.();
  if (!sides) return null;
  for (const source of new Set(sources)) {
    if ((await sides.node.stat(source)) !== null) continue;
    // A path that the controller cannot inspect may still hold the data.
    const here = await sides.controller.inspect(source).catch(() => ({ kind: 'other', isEmpty: false }));
    if (here !== null && !(here.kind === 'directory' && here.isEmpty))
      return createNotOnNodeFault(stack, source, source);
  }
  return null;
}

export function createNotOnNodeFault(stack: string, from: string, to: string): Fault {
  const node = getNodeName(stack);
  return new Fault(
    'MOUNT_NOT_ON_NODE',
    `${stack} mounts ${from}, which is on the controller and not on node ${node}; the node needs it at ${to}`,
    {
      data: { stack, node, from, to },
    },
  );
}
