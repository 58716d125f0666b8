// The result of one installation check.
import { asFault, Fault } from '../../../core/fault.ts';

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
  /** The check passed, but `help` has advice. A warning does not change the exit code. */
  readonly warning?: true;
  readonly says: string;
  readonly help: string;
}

/** Replaces the help of faults whose usual advice is to run `windlass doctor`. */
const HELP_OVERRIDES: Partial<Record<Fault['code'], string>> = {
  ENGINE_UNREACHABLE: 'check that the Docker engine is running and that you may open its socket',
};

export const STATE_HELP = 'free up disk space, or choose another directory with --state';

/** `defaultHelp` is used if the error has no help of its own. */
export function toFailedCheck(check: string, error: unknown, defaultHelp: string): CheckResult {
  const fault = asFault(error, 'ENGINE_REFUSED');
  const specificHelp = error instanceof CheckFailure ? error.help : null;
  const help = specificHelp ?? (error instanceof Fault ? (HELP_OVERRIDES[fault.code] ?? fault.help) : defaultHelp);
  return { check, ok: false, says: fault.message, help };
}
