// Finds the services that an update renames, so that their answers can still be compared.
import type { DesiredService } from '../state/desired.ts';

type Service = Pick<DesiredService, 'name' | 'image'>;

const getRepository = ({ image }: Service): string => image.replace(/@.*/, '').replace(/:[^/]*$/, '');

/** Maps old names to new ones. A rename removes one service of an image, in any version, and adds one. */
export function findRenames(before: readonly Service[], after: readonly Service[]): ReadonlyMap<string, string> {
  const removed = before.filter(({ name }) => !after.some((other) => other.name === name));
  const added = after.filter(({ name }) => !before.some((other) => other.name === name));
  const renames = new Map<string, string>();
  for (const [repository, old] of Map.groupBy(removed, getRepository)) {
    const successors = added.filter((service) => getRepository(service) === repository);
    if (old.length === 1 && successors.length === 1) renames.set(old[0]!.name, successors[0]!.name);
  }
  return renames;
}
