// Time and randomness, injected so that tests can control both.

export interface Clock {
  nowMs(): number;
  /** Rejects with the signal's reason when aborted. Never keeps the process alive by itself when `background` is true. */
  sleep(ms: number, signal?: AbortSignal, background?: boolean): Promise<void>;
  /** Returns a number in [0, 1). */
  random(): number;
  /** Returns a new unguessable ID of 32 hex digits. */
  id(): string;
}
