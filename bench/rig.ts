// The result row and the statistics that all benchmarks share.

/**
 * What a row measures:
 * - `command`: the built program as a whole process, on a real engine.
 * - `controller`: the built program while it runs as a controller, on a real engine.
 * - `in-process`: functions of the sources, called by the benchmark, on a real engine if they need one.
 * - `simulated`: the same, on a simulated engine.
 */
export type Kind = 'command' | 'controller' | 'in-process' | 'simulated';

export interface Row {
  readonly bench: string;
  readonly kind: Kind;
  readonly stacks: number;
  readonly oursMs: number;
  readonly peer: string;
  readonly peerMs: number | null;
  /** The peer's time divided by ours. */
  readonly ratio: number | null;
  readonly budgetMs: number | null;
  readonly note: string;
}

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  return sorted[Math.floor(sorted.length / 2)] ?? 0;
}

export const round = (ms: number): number => Math.round(ms * 10) / 10;

export async function measureMs(work: () => unknown): Promise<number> {
  const startedAt = performance.now();
  await work();
  return performance.now() - startedAt;
}

/** The fields of a row that compare two times. `budget` is a multiple of the peer's time. */
export function compareTimes(
  oursMs: number,
  peerMs: number,
  budget: number | null,
): Pick<Row, 'oursMs' | 'peerMs' | 'ratio' | 'budgetMs'> {
  return {
    oursMs: round(oursMs),
    peerMs: round(peerMs),
    ratio: Math.round((100 * peerMs) / oursMs) / 100,
    budgetMs: budget === null ? null : round(budget * peerMs),
  };
}
