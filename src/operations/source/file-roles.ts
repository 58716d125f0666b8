// Records which Compose files have been deployed as a stack, and which only as a part of one. Discovery needs both
// long after the commit that says so.
import type { FileRole, LoadedFleet } from '../../core/spec/loaded.ts';
import { isInInventory, listInventory, type StoredState } from '../../state/inventory.ts';
import type { State } from '../../state/state.ts';

/** Limits how many old commits the first load after an upgrade reads, for deployed and for removed stacks each. */
const MAX_EARLIER_COMMITS = 50;

/** A file that was ever the main file of a stack keeps that role, so that a revert brings the stack back. */
export function recordFileRoles(state: State, fleet: LoadedFleet, stacks: readonly string[]): void {
  const { fileRoles } = state.source;
  const roles = new Map<string, FileRole>();
  for (const stack of stacks)
    for (const file of fleet.stackFiles?.get(stack)?.included ?? []) roles.set(file, { role: 'included', stack });
  for (const stack of stacks) {
    const file = fleet.stackFiles?.get(stack)?.main;
    if (file !== undefined) roles.set(file, { role: 'main', stack });
  }
  const changed = [...roles].filter(([file, { role, stack }]) => {
    const known = fileRoles.get(file);
    return known?.role !== 'main' && (known?.role !== role || known.stack !== stack);
  });
  if (changed.length === 0) return;
  state.updateValues((values) => {
    for (const [file, role] of changed) fileRoles.within(values).put(file, role);
  });
}

/** Call this when a commit takes effect. A commit that moves services into an included file causes no deploy. */
export function recordAcceptedFiles(deps: StoredState, fleet: LoadedFleet): void {
  const { acceptedFiles } = deps.state.source;
  const deployed = [...(fleet.stackFiles?.keys() ?? [])].filter((stack) => isInInventory(deps, stack));
  recordFileRoles(deps.state, fleet, deployed);
  // A file that would run on several nodes is dropped once for each.
  const byFile = new Map(fleet.droppedIncludes?.map((dropped) => [dropped.file, dropped]));
  const record = { commit: fleet.commit, dropped: [...byFile.values()].filter(({ isLeftOut }) => !isLeftOut) };
  if (JSON.stringify(record) !== JSON.stringify(acceptedFiles.get())) acceptedFiles.put(record);
}

/** Makes the next load record the accepted commit again, for a stack that has arrived from an archive since. */
export function expireAcceptedFiles({ source: { acceptedFiles } }: State): void {
  const record = acceptedFiles.get();
  if (record) acceptedFiles.put({ ...record, commit: null });
}

/** Lists the stacks by the commit that they last ran, for a state whose earlier deploys recorded no roles. */
export function listEarlierDeploys(deps: StoredState): readonly (readonly [commit: string, stacks: string[]])[] {
  const removed = deps.store.runs({ operations: ['uninstall'], outcome: 'succeeded' });
  const deployed = listInventory(deps).toSorted((a, b) => b.atMs - a.atMs);
  return [removed, deployed].flatMap((records: readonly { readonly stack: string; readonly revision: string }[]) =>
    [...Map.groupBy(records, ({ revision }) => revision)]
      .filter(([commit]) => deps.state.archive.syntheticCommits.get(commit) === null)
      .slice(0, MAX_EARLIER_COMMITS)
      .map(([commit, group]) => [commit, group.map(({ stack }) => stack)] as const)
      .reverse(),
  );
}
