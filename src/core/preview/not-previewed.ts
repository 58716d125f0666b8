// The error that a preview's ports throw in place of an access that an unmerged branch is not granted.
import { Fault } from '../fault.ts';
import type { Diagnostic } from '../spec/diagnostic.ts';

/** `reason` completes "not previewed: …". It is published, so it must not quote anything from the host. */
export const notPreviewed = (reason: string): Fault => new Fault('NOT_PREVIEWED', reason);

/** The loader turns the error into a diagnostic. The other diagnostics of that stack may be caused by it. */
export const findNotPreviewed = (diagnostics: readonly Diagnostic[]): Diagnostic | undefined =>
  diagnostics.find(({ code }) => code === 'NOT_PREVIEWED');
