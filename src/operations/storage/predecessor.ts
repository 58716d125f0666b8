// Finds the data that a new stack would leave behind when it replaces one with another name, node or runtime.

import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { formatLocation, isAnonymous } from '../../core/storage/location.ts';
import { isVolume } from '../../core/storage/record.ts';
import type { DataFinding } from '../../core/storage/review.ts';
import type { Use } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';
import { checkStorage, type StorageCheck } from './check-storage.ts';
import { createLocator } from './swarm-nodes.ts';

export interface Predecessor {
  readonly stack: string;
  readonly uses: readonly Use[];
  readonly isSwarm?: boolean;
  /** The predecessor's node. Without it, no volume or folder is inspected, so all of them count as holding data. */
  readonly node?: { readonly deps: Dependencies; readonly index: ObservedIndex } | undefined;
}

/** Lists the old stack's data that the new stack's mounts (`after`) do not include. Throws only NOT_PREVIEWED. */
export function findMissedData(
  { stack, uses, isSwarm, node }: Predecessor,
  after: readonly Use[] = [],
  options: Pick<StorageCheck, 'isRelevant' | 'guessesInPreview'> = {},
): Promise<readonly DataFinding[]> {
  const mayExist = ({ location }: Use): boolean =>
    !node || isSwarm || !isVolume(location) || node.index.volumes.has(location.name);
  // Volumes are not inspected: even an empty one counts, because the predecessor may write to it until it is pruned.
  // Nor is the folder of a Swarm service without tasks, which may be on any node.
  const locate: StorageCheck['locate'] = (location) =>
    !node || isVolume(location) || (isSwarm && !location.swarmNode)
      ? null
      : createLocator(node.deps, node.index)(location);
  const isRelevant: StorageCheck['isRelevant'] = ({ use }) => use.isWritable || isVolume(use.location);
  return checkStorage({ stack, before: uses.filter(mayExist), after, locate, isRelevant, ...options });
}

/** Names the data that would be left behind, such as `volume shop_data`. */
export function describeMissedData({ use: { service, target, location }, contents }: DataFinding): string {
  if (isAnonymous(location)) return `the anonymous volume at ${target} of ${service}`;
  if (isVolume(location)) return `volume ${location.name}`;
  return `${contents.state === 'filled' ? 'the' : 'any'} data in ${formatLocation(location)}`;
}
