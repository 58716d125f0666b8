// What a preview knows about an env file that it may not read.
import type { VariableOutline } from '../../core/preview/env-outline.ts';

export interface EnvOutline {
  /** The version of a host file. Null for a file in git. */
  readonly fingerprint: string | null;
  readonly variables: readonly VariableOutline[];
}
