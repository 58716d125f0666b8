// Lists the files on one node that a reconcile checks for drift.
import { join } from 'node:path';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Store } from '../../ports/store.ts';
import type { State } from '../../state/state.ts';
import { getTreeDir } from '../stack-paths.ts';

export function listTrackedPaths(store: Store, state: State, stateDir: string, node: string): readonly string[] {
  return store
    .allApplied()
    .map(({ desired }) => desired.stack)
    .filter((stack) => getNodeName(stack) === node)
    .flatMap((stack) => [
      ...Object.keys(store.written(stack)).map((path) => join(getTreeDir(stateDir, stack), path)),
      ...Object.keys(state.stack.decryptedFiles.get(stack) ?? {}),
    ]);
}
