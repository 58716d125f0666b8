// Keeps the memory use of a long-running controller low.
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

/** How often to check whether a burst of work left the heap oversized. */
const HEAP_CHECK_INTERVAL_MS = 30_000;
const MAX_RSS_GROWTH = 1.5;
const BASELINE_DECAY = 0.7;
/** While the event loop is busier than this, the burst has not ended. */
const MAX_UTILIZATION = 0.5;
/**
 * Above this heap size, V8's young generation may grow again. A small one promotes short-lived objects to the old
 * generation, and collecting them from a large heap costs more than it saves.
 */
const LARGE_HEAP_BYTES = 192 * 1024 * 1024;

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
  let lastCheck = performance.eventLoopUtilization();
  setInterval(async () => {
    const isLarge = getHeapStatistics().used_heap_size > LARGE_HEAP_BYTES;
    setFlagsFromString(`--semi-space-growth-factor=${isLarge ? 2 : 1}`);
    const { utilization } = performance.eventLoopUtilization(lastCheck);
    lastCheck = performance.eventLoopUtilization();
    // The forced garbage collection is skipped while the controller is busy. It takes seconds in a large fleet, and
    // discards compiled code that the running work needs.
    if (utilization > MAX_UTILIZATION) return;
    // Decay the baseline, because it may have been measured during a burst.
    baselineBytes *= BASELINE_DECAY;
    // Measure RSS: after a burst, V8's pools and off-heap memory are several times the size of the heap.
    if (process.memoryUsage.rss() <= baselineBytes * MAX_RSS_GROWTH) return;
    await collect({ type: 'major', execution: 'async', flavor: 'last-resort' });
    baselineBytes = process.memoryUsage.rss();
  }, HEAP_CHECK_INTERVAL_MS).unref();
}
