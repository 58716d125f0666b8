// The error for a stack that cannot be deployed as declared.
import { ignoreFault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';

export class InvalidStack extends Error {
  override readonly name = 'InvalidStack';
  readonly diagnostics: readonly Diagnostic[];
  constructor(diagnostics: readonly Diagnostic[]) {
    super(diagnostics[0]?.summary ?? 'invalid');
    this.diagnostics = diagnostics;
  }
}

/** A diagnostic about the stack being resolved. Its place defaults to the stack's. */
export type Finding = Omit<Diagnostic, 'severity' | 'stack'>;

export const ignoreUnresolved = (error: unknown): null => (error instanceof InvalidStack ? null : ignoreFault(error));
