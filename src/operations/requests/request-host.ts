// What a run of requests needs from the controller, which keeps fetching and deploying meanwhile.

export interface RequestHost {
  /** Lets the controller accept commits during `work`. At all other times the accepted commit stays the same. */
  runUnlocked<T>(work: () => Promise<T>): Promise<T>;
  /** Returns the accepted commit, or null if no request may start now. */
  getTip(): string | null;
}

/** For a caller that does nothing else while the requests run. */
export const createStaticHost = (tip: string): RequestHost => ({ runUnlocked: (work) => work(), getTip: () => tip });
