// Defines the plan engine's clock, which tests can replace. Only the system clock sets real timers.

export interface Timer {
  cancel(): void;
  /** Lets the process exit while the timer is pending. Test clocks may omit it. */
  unref?(): void;
}

export interface Clock {
  /** Milliseconds since the epoch. */
  now(): number;
  setTimeout(run: () => void, ms: number): Timer;
}

/** Node.js fires a timer immediately if its delay exceeds this value. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

export const systemClock: Clock = {
  now: () => Date.now(),
  setTimeout(run, ms) {
    const handle = setTimeout(run, Math.min(ms, MAX_TIMEOUT_MS));
    return { cancel: () => clearTimeout(handle), unref: () => void handle.unref() };
  },
};

/** Calls `run` every `ms` in the background until cancelled; never keeps the process alive. */
export function every(clock: Clock, ms: number, run: () => void): Timer {
  let timer: Timer;
  const arm = () => {
    timer = clock.setTimeout(() => {
      arm();
      run();
    }, ms);
    timer.unref?.();
  };
  arm();
  return { cancel: () => timer.cancel() };
}
