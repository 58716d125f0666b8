// The result of one installation check.
import type { Fault } from '../../../core/fault.ts';

/** A component is reachable, but fails its check. */
export class CheckFailure extends Error {
  /** Replaces the check's default help, unless null. */
  readonly help: string | null;
  constructor(message: string, help: string | null = null) {
    super(message);
    this.help = help;
  }
}

export interface CheckResult {
  readonly check: string;
  readonly ok: boolean;
  readonly says: string;
  readonly help: string;
}

/** Replaces the help of faults whose usual advice is to run `windlass doctor`. */
export const HELP_OVERRIDES: Partial<Record<Fault['code'], string>> = {
  ENGINE_UNREACHABLE: 'check that the Docker engine is running and that you may open its socket',
};
