// Finds the stacks that a pull request changes.
import type { LoadedFleet } from '../spec/loaded.ts';
import { dirname, isBelow } from '../spec/repository-path.ts';
import { findNotPreviewed } from './not-previewed.ts';

export const listDeclared = ({ stacks, broken }: LoadedFleet): readonly string[] => [
  ...stacks.keys(),
  ...broken.keys(),
];

export const isDeclared = ({ stacks, broken }: LoadedFleet, name: string): boolean =>
  stacks.has(name) || broken.has(name);

/** Equal for two fleets if they declare the stack in the same way. */
export function identifyDeclaration(fleet: LoadedFleet, name: string): string {
  const names = new Set([name]);
  // A provider's declaration is part of what its consumers render to.
  for (const next of names)
    for (const provider of Object.values(fleet.stacks.get(next)?.integrate ?? {})) names.add(provider);
  return JSON.stringify([...names].map((next) => fleet.stacks.get(next)?.sourceDigest ?? fleet.broken.get(next)));
}

function ownsPath(fleet: LoadedFleet, name: string, path: string): boolean {
  const stack = fleet.stacks.get(name);
  if (!stack) return (fleet.broken.get(name) ?? []).some(({ place }) => place && isBelow(path, dirname(place.file)));
  const { layout, place, files } = stack;
  const folder = layout.kind === 'app' ? layout.app.directory : layout.directory;
  return path === place.file || isBelow(path, folder) || files.some((file) => file.path === path);
}

/** Whether any of the paths can affect the stack. A YAML file that no stack owns may configure all of them. */
export function mayAffect(fleets: readonly LoadedFleet[], name: string, paths: readonly string[]): boolean {
  const isOwnedBy = (owner: string, path: string): boolean => fleets.some((fleet) => ownsPath(fleet, owner, path));
  const owners = new Set([name]);
  for (const next of owners)
    for (const { stacks } of fleets)
      for (const provider of Object.values(stacks.get(next)?.integrate ?? {})) owners.add(provider);
  const all = fleets.flatMap(listDeclared);
  return paths.some(
    (path) =>
      [...owners].some((owner) => isOwnedBy(owner, path)) ||
      (/^[^.].*\.ya?ml$/.test(path) && !all.some((owner) => isOwnedBy(owner, path))),
  );
}

/** Lists the stacks that are added, changed or removed. One that a preview cannot load is selected by its paths. */
export function listChangedStacks(before: LoadedFleet, after: LoadedFleet, paths: readonly string[]): string[] {
  const isUncertain = findNotPreviewed([...after.diagnostics, ...[...after.broken.values()].flat()]) !== undefined;
  return [...new Set([...listDeclared(before), ...listDeclared(after)])]
    .filter((name) => identifyDeclaration(before, name) !== identifyDeclaration(after, name))
    .filter((name) => !isUncertain || mayAffect([before, after], name, paths))
    .sort();
}
