// Combines the calls that are made at the same time into one, because each costs a round trip to the node.

/** `load` returns one result for each key, in order. Calls that arrive during a load form the next batch. */
export function createBatch<Key, Result>(
  load: (keys: readonly Key[]) => Promise<readonly Result[]>,
): (key: Key) => Promise<Result> {
  let next: { readonly keys: Key[]; readonly results: Promise<readonly Result[]> } | null = null;
  let previous: Promise<unknown> = Promise.resolve();
  return async (key) => {
    if (next === null) {
      const keys: Key[] = [];
      const results = previous
        .then(() => new Promise((resolve) => setImmediate(resolve)))
        .then(() => {
          next = null;
          return load(keys);
        });
      previous = results.catch(() => {});
      next = { keys, results };
    }
    const index = next.keys.push(key) - 1;
    return (await next.results)[index]!;
  };
}

export function splitIntoChunks<Item>(items: readonly Item[], size: number): Item[][] {
  return Array.from({ length: Math.ceil(items.length / size) }, (_, index) =>
    items.slice(index * size, (index + 1) * size),
  );
}
