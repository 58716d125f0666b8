// The error that the preview of a pull request throws instead of reading something that an unmerged branch may not see.
import { Fault } from '../fault.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';

/** `reason` completes "not previewed: …". It is published, so it must not quote anything from the host. */
export const notPreviewed = (reason: string): Fault => new Fault('NOT_PREVIEWED', reason);

/**
 * Finds the diagnostic into which the fleet's loader has turned a NOT_PREVIEWED error. The stack's other diagnostics
 * may be mere consequences of that error.
 */
export const findNotPreviewed = (diagnostics: readonly Diagnostic[]): Diagnostic | undefined =>
  diagnostics.find(({ code }) => code === 'NOT_PREVIEWED');
