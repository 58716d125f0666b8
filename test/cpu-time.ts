// A stopwatch for tests that guard against a slow algorithm. Unlike the time of day, it ignores other load.

/** Returns the processor time that this thread has used so far. */
export function readCpuMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}
