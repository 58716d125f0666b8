// Processes a list with a bounded pool of workers, each in a stable slot, and returns the results in input order.
import type { CellResult } from './step.ts';

/** The caller cancelled the run. No step started after the cancellation. */
export class CancelledError extends Error {
  override readonly name = 'CancelledError';
  /** The results of the steps that succeeded on a target: satisfied, not applicable, or executed and verified. */
  readonly finished: readonly CellResult[];
  readonly failed: readonly CellResult[];
  /** How many steps were not started, or stopped before they changed anything. A step counts once for each target. */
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

/**
 * Calls `work` at most once for each target ID, and resolves when those calls have ended. It must start no target once
 * `halted` returns true. Targets that run at the same time need different slots, which count from 0.
 */
export type Schedule = (
  targetIds: readonly string[],
  halted: () => boolean,
  work: (targetId: string, slot: number) => Promise<void>,
) => Promise<void>;

/** Works like `fanOut`, with a schedule in place of the pool. */
export async function fanOutBy<T extends { readonly id: string }, R>(
  items: readonly T[],
  schedule: Schedule,
  halted: () => boolean,
  work: (item: T, slot: number) => Promise<R>,
): Promise<R[]> {
  const byId = new Map(items.map((item) => [item.id, item]));
  const results = new Map<string, R>();
  await schedule([...byId.keys()], halted, async (id, slot) => {
    results.set(id, await work(byId.get(id) as T, slot));
  });
  return items.filter(({ id }) => results.has(id)).map(({ id }) => results.get(id) as R);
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
