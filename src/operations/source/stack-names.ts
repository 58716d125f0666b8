// What the state directory and the source URL contribute to the names of stacks.
import type { DeployedStack, LoadedFleet, NameRecord } from '../../core/spec/loaded.ts';
import type { Store } from '../../ports/store.ts';
import { getSyntheticCommit } from '../../state/synthetic-commits.ts';
import type { Dependencies } from '../dependencies.ts';
import { listInventory } from '../lifecycle/inventory.ts';
import { getStacksDir } from '../resolve/paths.ts';

const RECORD_PREFIX = 'project-name/';

/** The folder name that `git clone URL` chooses. */
export function getRepositoryName(url: string): string {
  const parts = url.split(/[/:]/).filter((part) => part !== '' && part !== '.git');
  return (parts.at(-1) ?? '').replace(/\.git$/, '');
}

export function listDeployedStacks(store: Store): DeployedStack[] {
  return listInventory(store).map(({ stack, desired, revision }) => ({
    name: stack,
    // The state directory may have moved since the deploy, so its current path is not used.
    directory: (desired.projectDir.split(`/stacks/${stack}/tree`)[1] ?? '').slice(1),
    isFromArchive: getSyntheticCommit(store, revision) !== null,
  }));
}

/** The projects whose containers were created from this state directory. A new state directory needs no engine call. */
export async function listManagedProjects({ hostFiles, engine, settings }: Dependencies): Promise<string[]> {
  const home = getStacksDir(settings.stateDir);
  if ((await hostFiles.stat(home)) === null) return [];
  const { containers } = await engine.observe({ inspect: 'known' });
  return containers.filter(({ workingDir }) => workingDir.startsWith(`${home}/`)).map(({ project }) => project);
}

export const readNameRecords = (store: Store): Map<string, NameRecord> =>
  new Map(
    [...store.values(RECORD_PREFIX)].map(([key, record]) => [key.slice(RECORD_PREFIX.length), record as NameRecord]),
  );

/** Called before the fleet is used, so that a name is stored before anything is deployed under it. */
export function storeNameRecords(store: Store, fleet: LoadedFleet): void {
  for (const [key, record] of fleet.changedNameRecords ?? []) store.putValue(RECORD_PREFIX + key, record);
}

/** The stack that `root` addresses. The repository is read only if the state directory cannot tell. */
export async function findRootStack(store: Store, readFleet: (() => Promise<LoadedFleet>) | null): Promise<string> {
  const deployed = listDeployedStacks(store);
  if (deployed.some(({ name }) => name === 'root')) return 'root';
  const atRoot = deployed.filter(({ directory }) => directory === '');
  const [first, second] = atRoot.length > 1 ? atRoot.filter(({ isFromArchive }) => !isFromArchive) : atRoot;
  if (first && !second) return first.name;
  const fleet = await readFleet?.();
  return !fleet || fleet.stacks.has('root') || fleet.broken.has('root') ? 'root' : (fleet.rootStack ?? 'root');
}
