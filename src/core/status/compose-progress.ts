// Selects the lines of `docker compose up` and `build` that a person who watches a deploy does not need.

/** Compose reports each resource up to four times. Only the start of a container adds to what Windlass has announced. */
const REPEATED_RESOURCE = /^(?:Container (?!\S+ Started$)|Network |Volume )/;

/** The start of an instruction, as the classic builder and BuildKit print it, and what Windlass itself says about a build. */
const BUILD_PROGRESS = /^(?:Step \d+\/\d+ : |#\d+ \[[^\]]*\d+\/\d+\] |building |the credential helper )/;

/**
 * Whether a line of output should be hidden. The output of a build's instructions is hidden, because the error of a
 * failed build shows its last lines anyway.
 */
export const isRedundantProgress = (step: string, line: string): boolean =>
  step === 'build-images' ? !BUILD_PROGRESS.test(line) : step === 'converge' && REPEATED_RESOURCE.test(line);

/** A log keeps the start of each container, for scripts. On a terminal, it only repeats the line that announced it. */
export const isContainerStart = (line: string): boolean => /^Container \S+ Started$/.test(line);
