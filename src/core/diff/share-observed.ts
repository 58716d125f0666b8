// Lets successive observations of an engine share the objects that did not change.
// Each stack in flight keeps the observation that it was evaluated against, and full copies would dominate the heap.
import type { Observed } from '../state/observed.ts';

/** Compares plain data. It is several times faster than `isDeepStrictEqual`, and runs for each container of a listing. */
function isEqual(left: unknown, right: unknown): boolean {
  if (left === right) return true;
  if (typeof left !== 'object' || typeof right !== 'object' || left === null || right === null) return false;
  if (Array.isArray(left))
    return (
      Array.isArray(right) && left.length === right.length && left.every((item, index) => isEqual(item, right[index]))
    );
  const keys = Object.keys(left);
  return (
    keys.length === Object.keys(right).length &&
    keys.every((key) => key in right && isEqual(left[key as keyof object], right[key as keyof object]))
  );
}

function share<T>(before: readonly T[], current: readonly T[], getKey: (item: T) => string): readonly T[] {
  const known = new Map(before.map((item) => [getKey(item), item]));
  return current.map((item) => {
    const earlier = known.get(getKey(item));
    return earlier !== undefined && isEqual(earlier, item) ? earlier : item;
  });
}

/** Returns a value that equals `current`, but reuses the objects of `before` that have not changed. */
export const shareUnchanged = (before: Observed, current: Observed): Observed => ({
  ...current,
  containers: share(before.containers, current.containers, ({ id }) => id),
  networks: share(before.networks, current.networks, ({ id }) => id),
  volumes: share(before.volumes, current.volumes, ({ name }) => name),
  images: share(before.images, current.images, ({ id }) => id),
});
