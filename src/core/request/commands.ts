// Builds the commands that pull request comments and the dashboard offer for pasting into a shell.
import type { RequestSummary } from './summary.ts';

/** Quotes for POSIX shells, in which single quotes suppress every expansion. */
const quote = (word: string): string =>
  /^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;

const formatCommand = (...words: readonly string[]): string => ['windlass', ...words].map(quote).join(' ');

/** The hash makes the command sign only the content that was shown with it. */
export const formatApproveCommand = ({ id, subject }: Pick<RequestSummary, 'id' | 'subject'>): string =>
  formatCommand('approve', id, '--push', ...(subject === null ? [] : ['--sha256', subject.slice(0, 16)]));

export const formatRejectCommand = (id: string): string => formatCommand('reject', id, '--push');

export interface RestoreCommand {
  readonly archive: string;
  /** The stack of an archive, or the members of a group archive. */
  readonly target: { readonly stack: string } | { readonly stacks: readonly string[] };
  readonly reason: string;
  readonly publish: '--pr' | '--push';
}

export function formatRestoreCommand({ archive, target, reason, publish }: RestoreCommand): string {
  const operation = 'stack' in target ? ['restore', target.stack] : ['recover', '--stacks', target.stacks.join(',')];
  // As a word of its own, a value that starts with a dash would be read as a flag.
  const reasonFlag = reason.startsWith('-') ? [`--reason=${reason}`] : ['--reason', reason];
  return formatCommand('request', ...operation, '--archive', archive, ...reasonFlag, publish);
}
