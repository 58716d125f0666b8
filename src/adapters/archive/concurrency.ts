// Processes items with a limit on the number of concurrent calls.

/**
 * Runs at most `concurrency` calls at once. After a failure it waits for the running calls, then throws the first
 * error.
 */
export async function forEachConcurrently<T>(
  items: Iterable<T>,
  concurrency: number,
  work: (item: T) => Promise<void>,
): Promise<void> {
  const iterator = items[Symbol.iterator]();
  let failure: { readonly error: unknown } | null = null;
  const runWorker = async (): Promise<void> => {
    for (let next = iterator.next(); !next.done && failure === null; next = iterator.next())
      try {
        await work(next.value);
      } catch (error) {
        failure ??= { error };
      }
  };
  await Promise.all(Array.from({ length: concurrency }, runWorker));
  if (failure !== null) throw (failure as { readonly error: unknown }).error;
}
