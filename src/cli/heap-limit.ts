// Keeps the memory use of a long-running controller low.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** How often to check whether a burst of work left the heap oversized. */
export const HEAP_CHECK_INTERVAL_MS = 30_000;
const MAX_RSS_GROWTH = 1.5;
const BASELINE_DECAY = 0.7;

/**
 * By default, V8 sizes its heap by the machine's memory and keeps what a burst of work allocated. A controller runs for
 * months, so this slows heap growth and returns unused memory.
 */
export function keepHeapSmall(): void {
  setFlagsFromString('--semi-space-growth-factor=1');
  setFlagsFromString('--heap-growing-percent=30');
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as NodeJS.GCFunction;
  let baselineBytes = 0;
  setInterval(async () => {
    // Decay the baseline, because it may have been measured during a burst.
    baselineBytes *= BASELINE_DECAY;
    // Measure RSS: after a burst, V8's pools and off-heap memory are several times the size of the heap.
    if (process.memoryUsage.rss() <= baselineBytes * MAX_RSS_GROWTH) return;
    await collect({ type: 'major', execution: 'async', flavor: 'last-resort' });
    baselineBytes = process.memoryUsage.rss();
  }, HEAP_CHECK_INTERVAL_MS).unref();
}
