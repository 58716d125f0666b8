// Lists the data that a stack has on its node, and that it would not find on another. The checks are read-only.

import { listAnonymousMounts, listProjectContainers } from '../../core/diff/containers.ts';
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type { Applied } from '../../core/state/applied.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { listKnownUses } from '../../core/storage/stack-uses.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';
import { describeMissedData, findMissedData, type Predecessor } from '../storage/predecessor.ts';

/** Returns the dependencies of a node, or throws NODE_UNKNOWN. */
export type NodeLocator = (node: string) => Dependencies;

const OTHER_NODE_TIMEOUT_MS = 10_000;

/** Limits a look at another node, so that one which drops all packets cannot hold up this node's stacks. */
export async function withNodeTimeout<T>(node: string, work: Promise<T>): Promise<T> {
  const expiry = Promise.withResolvers<never>();
  const message = `node ${node} did not respond within ${OTHER_NODE_TIMEOUT_MS / 1_000} seconds`;
  const timer = setTimeout(() => expiry.reject(new Fault('ENGINE_TIMEOUT', message)), OTHER_NODE_TIMEOUT_MS);
  try {
    return await Promise.race([work, expiry.promise]);
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Lists the project's anonymous volumes from its containers, since only those show the volumes that an image declares.
 */
export const listAnonymousVolumes = (index: ObservedIndex, project: string): readonly string[] => [
  ...new Set(
    listProjectContainers(index, project).flatMap((container) =>
      listAnonymousMounts(container).map((target) => `${target} of ${container.service}`),
    ),
  ),
];

/**
 * Describes the data that the stack has on its node, such as `volume shop_data`. The node is contacted only if the
 * stored state does not settle that. A network share counts too, because the stack writes to it from its old node until
 * it runs on the new one.
 */
export async function listNodeData(state: State, locate: NodeLocator, applied: Applied): Promise<readonly string[]> {
  const { stack, desired, anonymousVolumes = [] } = applied;
  const name = getNodeName(stack);
  const find = (node?: Predecessor['node']) =>
    findMissedData({ stack, node, uses: listKnownUses(desired, state.stack.storage.get(stack)?.uses, node?.index) });
  const stored = await find();
  const anonymous = anonymousVolumes.map((where) => `the anonymous volume at ${where}`);
  const known = [...new Set([...stored.map(describeMissedData), ...anonymous])];
  const hasVolume = anonymous.length > 0 || stored.some(({ use }) => use.location.kind === 'volume');
  // The folders of a Swarm stack are on whichever nodes ran its tasks.
  if (hasVolume || desired.swarm || (known.length === 0 && name !== LOCAL_NODE)) return known;
  try {
    const deps = locate(name);
    const look = deps.engine.observe({ inspect: 'known' }).then((seen) => find({ deps, index: indexObserved(seen) }));
    return [...new Set((await withNodeTimeout(name, look)).map(describeMissedData))];
  } catch (error) {
    const fault = asFault(error, 'FILES_FAILED');
    if (fault.code === 'NOT_PREVIEWED') throw fault;
    return [`${known.join(', ') || 'any data in its anonymous volumes'}, which cannot be checked (${fault.message})`];
  }
}
