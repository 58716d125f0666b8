// The error for a stack that cannot be deployed as declared.
import type { Diagnostic } from '../../core/spec/diagnostic.ts';

export class InvalidStack extends Error {
  override readonly name = 'InvalidStack';
  readonly diagnostics: readonly Diagnostic[];
  constructor(diagnostics: readonly Diagnostic[]) {
    super(diagnostics[0]?.summary ?? 'invalid');
    this.diagnostics = diagnostics;
  }
}
