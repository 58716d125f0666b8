// Finds the stacks that a pull request changes.
import { isWithin } from '../paths.ts';
import type { LoadedFleet } from '../spec/loaded.ts';
import { dirname } from '../spec/repository-path.ts';

export const listDeclared = ({ stacks, broken }: LoadedFleet): readonly string[] => [
  ...stacks.keys(),
  ...broken.keys(),
];

export const isDeclared = ({ stacks, broken }: LoadedFleet, name: string): boolean =>
  stacks.has(name) || broken.has(name);

/** Lists the stack and its direct and indirect providers, whose declarations are part of what it renders to. */
export function listWithProviders(fleet: LoadedFleet, name: string): readonly string[] {
  const names = new Set([name]);
  for (const next of names)
    for (const provider of Object.values(fleet.stacks.get(next)?.integrate ?? {})) names.add(provider);
  return [...names];
}

/** Equal for two fleets if they declare the stack in the same way. */
export const identifyDeclaration = (fleet: LoadedFleet, name: string): string =>
  JSON.stringify(
    listWithProviders(fleet, name).map((next) => fleet.stacks.get(next)?.sourceDigest ?? fleet.broken.get(next)),
  );

export function listOwnedPaths(fleet: LoadedFleet, name: string, paths: readonly string[]): readonly string[] {
  const stack = fleet.stacks.get(name);
  if (!stack) {
    const folders = [...new Set(fleet.broken.get(name)?.flatMap(({ place }) => (place ? [dirname(place.file)] : [])))];
    return paths.filter((path) => folders.some((folder) => isWithin(path, folder)));
  }
  const { layout, place } = stack;
  const folder = layout.kind === 'app' ? layout.app.directory : layout.directory;
  const files = new Set([place.file, ...Object.keys(stack.submodules ?? {}), ...stack.files.map(({ path }) => path)]);
  return paths.filter((path) => files.has(path) || isWithin(path, folder));
}

/** Keeps the stacks that the paths can affect. A YAML file that no stack owns may configure all of them. */
export function filterAffected(
  names: readonly string[],
  fleets: readonly LoadedFleet[],
  paths: readonly string[],
): readonly string[] {
  const owners = new Set<string>();
  const unowned = new Set(paths);
  for (const fleet of fleets)
    for (const name of listDeclared(fleet))
      for (const path of listOwnedPaths(fleet, name, paths)) {
        owners.add(name);
        unowned.delete(path);
      }
  if ([...unowned].some((path) => /^(?!\.|requests\/|trust\/).*\.ya?ml$/.test(path))) return names;
  return names.filter((name) =>
    fleets.some((fleet) => listWithProviders(fleet, name).some((next) => owners.has(next))),
  );
}

/** Lists the stacks that are added, changed or removed. */
export const listChangedStacks = (before: LoadedFleet, after: LoadedFleet): readonly string[] =>
  [...new Set([...listDeclared(before), ...listDeclared(after)])]
    .filter((name) => identifyDeclaration(before, name) !== identifyDeclaration(after, name))
    .sort();
