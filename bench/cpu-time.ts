// Measures the processor time of the programs that a benchmark runs.
import { readFileSync } from 'node:fs';

/** Linux reports times in hundredths of a second to all programs. */
const TICK_MS = 10;
/** The fields `cutime` and `cstime` of /proc/self/stat, counted from the one after the program's name. */
const CHILD_TIME_FIELDS = [13, 14];

function readChildrenCpuMs(): number {
  const stat = readFileSync('/proc/self/stat', 'utf8');
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return CHILD_TIME_FIELDS.reduce((sum, index) => sum + Number(fields[index]) * TICK_MS, 0);
}

/** Counts the programs that `work` starts and waits for, with their own children. It leaves out the Docker engine. */
export function measureCpuMs(work: () => unknown): number {
  const beforeMs = readChildrenCpuMs();
  work();
  return readChildrenCpuMs() - beforeMs;
}
