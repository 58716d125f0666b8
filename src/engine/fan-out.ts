// Processes a list with a bounded pool of workers, each in a stable slot, and returns the results in input order.
import type { CellResult } from './step.ts';

/** The caller cancelled the run. No cell started after the cancellation. */
export class CancelledError extends Error {
  override readonly name = 'CancelledError';
  /** The successful cells: satisfied, not applicable, or executed and verified. */
  readonly finished: readonly CellResult[];
  readonly failed: readonly CellResult[];
  /** How many cells were not started, or stopped before they changed anything. */
  readonly remaining: number;
  constructor(results: readonly CellResult[], total: number, cause?: unknown) {
    const failed = results.filter((result) => result.outcome === 'failed');
    const finished = results.filter((result) => result.outcome !== 'failed' && result.outcome !== 'cancelled');
    const remaining = total - finished.length - failed.length;
    super(`cancelled: ${finished.length} cells finished, ${failed.length} failed, ${remaining} not done`, { cause });
    this.finished = finished;
    this.failed = failed;
    this.remaining = remaining;
  }
}

export async function fanOut<T, R>(
  items: readonly T[],
  concurrency: number,
  halted: () => boolean,
  work: (item: T, slot: number) => Promise<R>,
): Promise<R[]> {
  const results: R[] = [];
  const done: boolean[] = [];
  let next = 0;
  const worker = async (slot: number) => {
    while (next < items.length && !halted()) {
      const index = next++;
      results[index] = await work(items[index] as T, slot);
      done[index] = true;
    }
  };
  await Promise.all(Array.from({ length: Math.min(concurrency, items.length) }, (_, slot) => worker(slot)));
  return results.filter((_, index) => done[index]);
}
