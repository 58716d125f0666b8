// Collects the inputs for naming stacks that come from outside git: the deployed stacks and the repository's URL.
import { isStrictlyWithin } from '../../core/paths.ts';
import type { DeployedStack, LoadedFleet } from '../../core/spec/loaded.ts';
import { getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import { listInventory } from '../../state/inventory.ts';
import type { State } from '../../state/state.ts';
import type { Dependencies } from '../dependencies.ts';
import { getStacksDir } from '../stack-paths.ts';

/** The folder name that `git clone URL` chooses. */
export function getRepositoryName(url: string): string {
  const parts = url.split(/[/:]/).filter((part) => part !== '' && part !== '.git');
  return (parts.at(-1) ?? '').replace(/\.git$/, '');
}

export function listDeployedStacks(deps: Pick<Dependencies, 'store' | 'state'>): DeployedStack[] {
  const syntheticCommits = new Set(deps.state.archive.syntheticCommits.ids());
  return listInventory(deps).map(({ stack, desired, revision }) => ({
    name: stack,
    // The state directory may have moved since the deploy, so its current path is not used.
    directory: (desired.projectDir.split(`/stacks/${stack}/tree`)[1] ?? '').slice(1),
    isFromArchive: syntheticCommits.has(revision),
  }));
}

/** The projects whose containers were created from this state directory. A new state directory needs no engine call. */
export async function listManagedProjects({ hostFiles, engine, settings }: Dependencies): Promise<string[]> {
  const home = getStacksDir(settings.stateDir);
  if ((await hostFiles.stat(home)) === null) return [];
  const { containers } = await engine.observe({ inspect: 'known' });
  return containers.filter(({ workingDir }) => isStrictlyWithin(workingDir, home)).map(({ project }) => project);
}

/** Called before the fleet is used, so that a name is stored before anything is deployed under it. */
export function storeNameRecords(state: State, fleet: LoadedFleet): void {
  for (const [key, record] of fleet.changedNameRecords ?? []) state.source.nameRecords.put(key, record);
}

/**
 * Resolves the name `root`, an alias for the stack in the repository's root folder, on `node` or on any node if that is
 * null. Git is read only if the state cannot tell.
 */
export async function findRootStack(
  deps: Pick<Dependencies, 'store' | 'state'>,
  node: string | null,
  readFleet: () => Promise<LoadedFleet | null>,
): Promise<string> {
  const isOnNode = (id: string): boolean => node === null || getNodeName(id) === node;
  const isNamedRoot = (id: string): boolean => isOnNode(id) && getProjectName(id) === 'root';
  const deployed = listDeployedStacks(deps).filter(({ name }) => isOnNode(name));
  if (deployed.some(({ name }) => isNamedRoot(name))) return 'root';
  const atRoot = deployed.filter(({ directory }) => directory === '');
  const [first, ...others] = atRoot.length > 1 ? atRoot.filter(({ isFromArchive }) => !isFromArchive) : atRoot;
  if (first && others.every(({ name }) => getProjectName(name) === getProjectName(first.name))) return first.name;
  const fleet = await readFleet();
  if (!fleet?.rootStack || [...fleet.stacks.keys(), ...fleet.broken.keys()].some(isNamedRoot)) return 'root';
  return fleet.copies?.get(fleet.rootStack)?.find(isOnNode) ?? fleet.rootStack;
}
