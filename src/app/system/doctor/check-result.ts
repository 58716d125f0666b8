// The result of one installation check.

import { asFault, Fault, getErrorMessage } from '../../../core/fault.ts';
import type { Diagnostic } from '../../../core/spec/diagnostic.ts';
import { UsageError } from '../../../core/usage-error.ts';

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

export const toPass = (check: string, says: string): CheckResult => ({ check, ok: true, says, help: '' });

export const toWarning = (check: string, says: string, help: string): CheckResult => ({
  check,
  ok: true,
  warning: true,
  says,
  help,
});

/** Replaces the help of faults whose usual advice is to run `windlass doctor`. */
const HELP_OVERRIDES: Partial<Record<Fault['code'], string>> = {
  ENGINE_UNREACHABLE: 'check that the Docker engine is running and that you may open its socket',
};

export const STATE_HELP = 'free up disk space, or choose another directory with --state';
export const SETTINGS_CHECK = 'settings';
export const STATUS_CHECK = 'status';

/** Whether the check tells what takes up space. The name of a check may end with that of its node. */
export const isCostCheck = ({ check }: CheckResult): boolean =>
  /^(?:images|builds|retention|old data)(?: |$)/.test(check);

const SETTINGS_HELP = 'correct that setting, flag or variable';
const ACCESS_HELP = "run this as the controller's user, or correct the permissions";

/** The help for a failed file call, whose fault has only general advice. */
const ERRNO_HELP: Readonly<Record<string, string>> = {
  EACCES: ACCESS_HELP,
  EPERM: ACCESS_HELP,
  EROFS: 'mount that file system writable',
  ENOSPC: 'free up disk space',
  ENOTDIR: 'correct the path: a part of it is a file',
  EEXIST: 'correct the path: it names a file',
};

/** Explains why the installation or its server could not be opened. */
export function toFailedStart(error: unknown): readonly CheckResult[] {
  const fail = (says: string, help = SETTINGS_HELP): CheckResult => ({ check: SETTINGS_CHECK, ok: false, says, help });
  if (error instanceof Error && 'diagnostics' in error)
    return (error.diagnostics as readonly Diagnostic[]).map(({ place, summary, detail, help }) => {
      const position = place && [place.file, ...(place.line > 0 ? [place.line, place.column] : [])].join(':');
      return fail([position, summary, detail].filter(Boolean).join(': '), help);
    });
  const code = error instanceof Fault ? error.code : '';
  if (error instanceof UsageError || code === 'USAGE') {
    const [says = '', help] = getErrorMessage(error).split(/\n {2}help +/);
    return [fail(says, help)];
  }
  const check = code === 'LISTEN_FAILED' ? 'server' : 'state';
  return [toFailedCheck(check, error, 'this may be a bug in Windlass; please report it')];
}

/** `defaultHelp` is used if the error has no help of its own. */
export function toFailedCheck(check: string, error: unknown, defaultHelp: string): CheckResult {
  const fault = asFault(error, 'ENGINE_REFUSED');
  const { code = '', path } = (fault.cause ?? {}) as NodeJS.ErrnoException;
  const fileHelp = path === undefined ? undefined : ERRNO_HELP[code];
  const specificHelp = error instanceof CheckFailure ? error.help : fileHelp;
  const help = specificHelp ?? (error instanceof Fault ? (HELP_OVERRIDES[fault.code] ?? fault.help) : defaultHelp);
  return {
    check,
    ok: false,
    says: fileHelp && !fault.message.includes(code) ? `${fault.message}: ${code}` : fault.message,
    help,
  };
}
