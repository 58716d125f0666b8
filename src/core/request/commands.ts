// Builds the commands that pull request comments and the dashboard offer for pasting into a shell.
import { type AuthorisationCode, getRequestHelp } from '../trust/authorisation-codes.ts';
import type { ReasonCode } from '../trust/signature/signature-reasons.ts';
import type { RequestSummary } from './summary.ts';

/** Quotes for POSIX shells, in which single quotes suppress every expansion. */
export const quoteWord = (word: string): string =>
  /^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;

const formatCommand = (...words: readonly string[]): string => ['windlass', ...words].map(quoteWord).join(' ');

/** A list repeats its flag. An empty or missing value leaves the flag out. */
type FlagValues = Readonly<Record<string, string | readonly string[] | boolean | undefined>>;

export function formatRequestCommand(operation: readonly string[], flags: FlagValues): string {
  const words = Object.entries(flags).flatMap(([name, values]) =>
    [values || []].flat().flatMap((value) => {
      if (value === true) return `--${name}`;
      // As a word of its own, a value that starts with a dash would be read as a flag.
      return value.startsWith('-') ? `--${name}=${value}` : [`--${name}`, value];
    }),
  );
  return formatCommand('request', ...operation, ...words);
}

type SignedFile = Pick<RequestSummary, 'id' | 'subject'>;

/**
 * The command works in any clone, on any branch. The hash makes it sign only the content that was shown with it, and
 * chooses among several files with this ID.
 */
export const formatSigningCommand = (
  action: 'approve' | 'reject' | 'withdraw' | 'request sign',
  { id, subject }: SignedFile,
): string =>
  formatCommand(...action.split(' '), id, '--push', ...(subject === null ? [] : ['--sha256', subject.slice(0, 16)]));

export const formatApproveCommand = (file: SignedFile): string => formatSigningCommand('approve', file);

export const formatRejectCommand = (id: string, subject: string | null = null): string =>
  formatSigningCommand('reject', { id, subject });

/**
 * Returns the help for a request's status code, with commands that also work in a clone that has not checked out the
 * request.
 */
export const getHelpForAnyClone = (code: AuthorisationCode | ReasonCode, file: SignedFile): string =>
  getRequestHelp(code, file.id, (action) => formatSigningCommand(action, file));

export type PublishFlag = '--pr' | '--push';

export interface RestoreCommand {
  readonly archive: string;
  /** The stack of an archive, or the members of a group archive. */
  readonly target: { readonly stack: string } | { readonly stacks: readonly string[] };
  /** Without a reason, the command asks for one. */
  readonly reason?: string | undefined;
  /** Whether the requester signs an approval too. */
  readonly approves?: boolean;
  /** Null if the controller follows a checkout, so that nothing has to be pushed. */
  readonly publish: PublishFlag | null;
}

export function formatRestoreCommand({ archive, target, reason, approves, publish }: RestoreCommand): string {
  const operation = 'stack' in target ? ['restore', target.stack] : ['recover', '--stacks', target.stacks.join(',')];
  // As a word of its own, a value that starts with a dash would be read as a flag.
  const reasonFlag = reason === undefined ? [] : reason.startsWith('-') ? [`--reason=${reason}`] : ['--reason', reason];
  const route = [...(approves ? ['--approve'] : []), ...(publish ? [publish] : [])];
  return formatCommand('request', ...operation, '--archive', archive, ...reasonFlag, ...route);
}
