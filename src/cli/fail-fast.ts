// The flag `--fail-fast` of the commands that wait, and how they report its result.
import type { Flag } from './command.ts';

export const FAIL_FAST_FLAG: Flag = {
  type: 'boolean',
  help: 'exit at the first failure, with its cause, instead of waiting for retries',
};

export const formatFailure = (stack: string, cause: string): string =>
  `${stack} is not Ready: ${cause.trim()}\n  help     \`windlass get ${stack}\` shows the details`;
