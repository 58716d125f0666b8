// Verifies a list of revisions for `windlass trust verify`, parsing the trust roots only once.

import { getErrorMessage } from '../../fault.ts';
import type { RefusalCode } from './signature-reasons.ts';
import { parseTrustRoots, type TrustRoots, type TrustRootsInput } from './trust-roots.ts';
import {
  type RawGitObject,
  refuseUnreadableObject,
  type SignatureVerification,
  type VerifySignatureOptions,
  verifyObjectSignature,
} from './verify-signature.ts';

/** The raw object of a revision, or the reason why it could not be read. */
export type ReadOutcome =
  | ({ readonly kind: 'object' } & RawGitObject)
  | { readonly kind: 'refused'; readonly reason: RefusalCode; readonly detail: string; readonly oid: string | null };

export interface RevVerification extends SignatureVerification {
  readonly rev: string;
}

export interface VerifyRevsInput extends TrustRootsInput, VerifySignatureOptions {
  readonly gitDir: string;
  readonly at: Date;
  readonly revs: readonly string[];
  /** Resolves a rev in `gitDir`; a rejection refuses that rev only. */
  readonly readObject: (gitDir: string, rev: string) => Promise<ReadOutcome>;
  /** Called once before the first result, so that the caller can report problems in the trust roots. */
  readonly onRoots?: (roots: TrustRoots) => void;
}

/** Yields one result per revision, in order. Never throws. */
export function verifyRevs(input: VerifyRevsInput): AsyncIterableIterator<RevVerification> {
  const revs = [...input.revs];
  let roots: Promise<TrustRoots> | undefined;
  const iterator: AsyncIterableIterator<RevVerification> = {
    [Symbol.asyncIterator]: () => iterator,
    next: () => {
      const rev = revs.shift();
      if (rev === undefined) return Promise.resolve({ done: true, value: undefined });
      roots ??= parseTrustRoots(input).then((parsed) => {
        input.onRoots?.(parsed);
        return parsed;
      });
      return roots
        .then((parsed) => verifyRevision(input, rev, parsed))
        .catch((error: unknown) => refuseUnreadableObject('internal-error', getErrorMessage(error)))
        .then((verification) => ({ done: false, value: { rev, ...verification } }));
    },
  };
  return iterator;
}

function verifyRevision(input: VerifyRevsInput, rev: string, roots: TrustRoots): Promise<SignatureVerification> {
  return Promise.resolve(input.readObject(input.gitDir, rev)).then((outcome) =>
    outcome.kind === 'object'
      ? verifyObjectSignature(outcome, roots, input.at, input)
      : refuseUnreadableObject(outcome.reason, outcome.detail, outcome.oid),
  );
}

/** Formats one line of `windlass trust verify --json`. The seven fields and their order are a public format. */
export function formatRevVerification(verification: RevVerification): string {
  const { rev, oid, verdict, format, principal, fingerprint, reason } = verification;
  return JSON.stringify({ rev, oid, verdict, format, principal, fingerprint, reason });
}
