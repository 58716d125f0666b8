// Selects the lines of `docker compose up` and `build` that a person who watches a deploy does not need.

/** Compose reports each resource up to four times. Only the start of a container adds to what Windlass has announced. */
const REPEATED_RESOURCE = /^(?:Container (?!\S+ Started$)|Network |Volume )/;

/** The start of an instruction, as the classic builder and BuildKit print it, and what Windlass itself says about a build. */
const BUILD_PROGRESS = /^(?:Step \d+\/\d+ : |#\d+ \[[^\]]*\d+\/\d+\] |building |the credential helper )/;

/** What the instructions of a build print is left out. The error of a failed build has its last lines. */
export const isRedundantProgress = (step: string, line: string): boolean =>
  step === 'build-images' ? !BUILD_PROGRESS.test(line) : step === 'converge' && REPEATED_RESOURCE.test(line);
