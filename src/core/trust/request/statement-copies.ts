// Counts a signed statement, such as an approval, only once, although it may exist as a commit, as a tag and in the
// message of a squash commit.
import type { Statement, StatementVerification } from '../statement.ts';

/** A verified statement with its ledger facts. */
export interface VerifiedStatement {
  readonly statement: Statement;
  readonly firstSeenMs: number;
  readonly isAfterBeginning: boolean;
  readonly laterRemoval: string | undefined;
}

/** The commit and the tag of one statement have the same signer and the same trailers. */
export const getCopyKey = ({ principal, type, subject, policy, expiresMs, nonce }: Statement): string =>
  JSON.stringify([principal, type, subject, policy, expiresMs, nonce]);

/**
 * Merges the commits and tags that carry the same statement, in the order of `verified`. The earliest date stands for
 * all of them, so that a rebase which signs an approval again cannot move it past its withdrawal.
 */
export function mergeCopies(verified: readonly VerifiedStatement[]): readonly VerifiedStatement[] {
  return [...Map.groupBy(verified, ({ statement }) => getCopyKey(statement)).values()].map((copies) => ({
    statement: copies
      .map(({ statement }) => statement)
      .sort((a, b) => a.datedMs - b.datedMs || Number(a.carrier === 'tag') - Number(b.carrier === 'tag'))[0]!,
    firstSeenMs: Math.min(...copies.map(({ firstSeenMs }) => firstSeenMs)),
    isAfterBeginning: copies.some(({ isAfterBeginning }) => isAfterBeginning),
    laterRemoval: copies.find(({ laterRemoval }) => laterRemoval !== undefined)?.laterRemoval,
  }));
}

/** Whether an invalid object only repeats verified statements about the file, as a squash or rebase commit does. */
export function repeatsVerified(
  reading: Extract<StatementVerification, { kind: 'refused' }>,
  subject: string,
  verifiedNonces: ReadonlySet<string>,
): boolean {
  const quoted = (reading.quotes ?? []).filter((quote) => quote.subject === subject);
  return quoted.length > 0 && quoted.every(({ nonce }) => verifiedNonces.has(nonce));
}
