// What the reporters of pull requests and of pushes share about writing to the forge.
import type { Fault } from '../../core/fault.ts';
import type { Source } from '../../ports/source.ts';

/** The longest time for the sections of one pull request or push, so that the others get their turn. */
export const SECTIONS_DEADLINE_MS = 3 * 60_000;
/** The delay after the forge refused a comment or status, for example on a locked pull request. */
export const WRITE_RETRY_MS = 5 * 60_000;

export const isOutage = ({ code }: Fault): boolean => code === 'FORGE_UNREACHABLE' || code === 'FORGE_RATE_LIMITED';

/** Controllers that share a repository stay apart through the names of their sources. */
export const getStatusContext = ({ spec }: Source): string =>
  spec.name === 'main' ? 'windlass' : `windlass/${spec.name}`;
