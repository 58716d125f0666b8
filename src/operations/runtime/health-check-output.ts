// Prepares the output of a health check for display. It is outside text, and may hold secrets as a log does.
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { Dependencies } from '../dependencies.ts';

const MAX_LENGTH = 1_000;

/**
 * Returns the redacted output of the container's health check, or the end of a long one. The caller must have resolved
 * the stack in this process, so that its secrets are known.
 */
export function formatHealthCheck(
  { redact }: Pick<Dependencies, 'redact'>,
  { detail }: ObservedContainer,
): string | null {
  if (detail?.healthCheck === undefined) return null;
  const text = redact(detail.healthCheck);
  return text.length > MAX_LENGTH ? `…${text.slice(1 - MAX_LENGTH).toWellFormed()}` : text;
}
