// Selects the lines of `docker compose up` that a person who watches a deploy does not need.

/** Compose reports each resource up to four times. Only the start of a container adds to what Windlass has announced. */
export const isRedundantProgress = (step: string, line: string): boolean =>
  step === 'converge' && /^(?:Container (?!\S+ Started$)|Network |Volume )/.test(line);
