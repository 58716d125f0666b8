// What the reporters of pull requests and of pushes share about writing to the forge.
import type { Fault } from '../../core/fault.ts';
import type { Source } from '../../ports/source.ts';

/** The time limit for computing the report on one pull request or push, so that the others get their turn. */
export const SECTIONS_DEADLINE_MS = 3 * 60_000;
/** The delay after the forge refused a comment or status, for example on a locked pull request. */
export const WRITE_RETRY_MS = 5 * 60_000;

export const isOutage = ({ code }: Fault): boolean => code === 'FORGE_UNREACHABLE' || code === 'FORGE_RATE_LIMITED';

/**
 * Returns the name of the commit status. It includes the source's name, so that controllers that share a repository do
 * not overwrite each other's statuses.
 */
export const getStatusContext = ({ spec }: Source): string =>
  spec.name === 'main' ? 'windlass' : `windlass/${spec.name}`;
