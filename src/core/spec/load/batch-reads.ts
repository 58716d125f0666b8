// Interleaves the loader's coroutines, so that their file reads are combined into a few large batches.
import type { LoadRequest, Text } from '../loaded.ts';

export type Reading<T> = Generator<readonly LoadRequest[], T, ReadonlyMap<LoadRequest, Text>>;

export function* batchReads<T>(readings: readonly Reading<T>[]): Reading<T[]> {
  const results: T[] = [];
  let waiting: { index: number; reading: Reading<T>; wanted: readonly LoadRequest[] }[] = [];
  const advance = (index: number, reading: Reading<T>, step: IteratorResult<readonly LoadRequest[], T>) => {
    if (step.done) results[index] = step.value;
    else waiting.push({ index, reading, wanted: step.value });
  };
  for (const [index, reading] of readings.entries()) advance(index, reading, reading.next());
  while (waiting.length > 0) {
    const wanted = new Set(waiting.flatMap((entry) => entry.wanted));
    const texts = yield [...wanted];
    const round = waiting;
    waiting = [];
    for (const { index, reading } of round) advance(index, reading, reading.next(texts));
  }
  return results;
}

/** Reads one text. A request that gets no answer counts as a missing file. */
export function* readText(request: LoadRequest): Reading<Text> {
  const texts = yield [request];
  return texts.get(request) ?? { refused: 'missing' };
}
