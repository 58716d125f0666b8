// Parses the trust roots (allowed signers, keyring and revocation list) once, for use in many verifications.

import { getErrorMessage } from '../../fault.ts';
import { EMPTY_KEYRING, type Keyring, loadKeyring } from '../openpgp/openpgp-keyring.ts';
import {
  type AllowedSigners,
  type LocalOffset,
  parseAllowedSigners,
  type TrustProblem,
} from '../ssh/allowed-signers.ts';
import { Refusal } from './refusal.ts';
import { NOTHING_REVOKED, parseRevocationList, type RevocationList } from './revocation-list.ts';
import type { RefusalCode } from './signature-reasons.ts';

export interface TrustRoots {
  readonly signers: AllowedSigners;
  readonly keyring: Keyring;
  readonly revocations: RevocationList;
  /** Set if a trust root is unusable. Every verification then fails with this refusal; it is never just a warning. */
  readonly refusal: { readonly code: RefusalCode; readonly detail: string } | null;
  /** The malformed lines and keys that were ignored, for display. */
  readonly problems: readonly TrustProblem[];
}

/** An omitted file is not configured. A null file is configured but unreadable, which invalidates every signature. */
export interface TrustRootsInput {
  readonly allowedSigners?: string | null | undefined;
  readonly keyring?: Uint8Array | null | undefined;
  readonly revoked?: Uint8Array | null | undefined;
  /** Minutes east of UTC for allowed_signers times without `Z`; default: they are UTC. */
  readonly offsetMinutes?: LocalOffset | undefined;
  /** Invalidates every signature if any line is malformed. By default, only that line is ignored. */
  readonly refuseBadLines?: boolean | undefined;
  /** The file names to show in problems. */
  readonly names?:
    | { readonly allowedSigners?: string; readonly keyring?: string; readonly revoked?: string }
    | undefined;
}

const NO_SIGNERS: AllowedSigners = {
  signers: new Map(),
  authorities: new Map(),
  keys: new Map(),
  badKeys: new Map(),
  problems: [],
};

/** Never rejects: an unusable root becomes `refusal`. */
export function parseTrustRoots(input: TrustRootsInput): Promise<TrustRoots> {
  const { allowedSigners, keyring, revoked } = input;
  const keyringName = input.names?.keyring ?? 'keyring';
  try {
    if (allowedSigners === null) throw new Refusal('bad-allowed-signers', 'cannot be read');
    if (keyring === null) throw new Refusal('bad-keyring', 'cannot be read');
    if (revoked === null) throw new Refusal('bad-revocation-list', 'cannot be read');
    const revocations =
      revoked === undefined ? NOTHING_REVOKED : parseRevocationList(revoked, input.names?.revoked ?? 'revoked');
    const signers =
      allowedSigners === undefined
        ? NO_SIGNERS
        : parseAllowedSigners(allowedSigners, {
            fileName: input.names?.allowedSigners ?? 'allowed_signers',
            offsetMinutes: input.offsetMinutes ?? (() => 0),
          });
    const [problem] = signers.problems;
    if (problem && input.refuseBadLines === true) {
      throw new Refusal('bad-allowed-signers', `${problem.place}: ${problem.message}`);
    }
    const loading = keyring === undefined ? Promise.resolve(EMPTY_KEYRING) : loadKeyring(keyring, keyringName);
    return loading.then(
      (loaded) => ({
        signers,
        keyring: loaded,
        revocations,
        refusal: null,
        problems: [...signers.problems, ...loaded.problems],
      }),
      refusedRoots,
    );
  } catch (error) {
    return Promise.resolve(refusedRoots(error));
  }
}

function refusedRoots(error: unknown): TrustRoots {
  const refusal =
    error instanceof Refusal
      ? { code: error.code, detail: error.message }
      : { code: 'internal-error' as const, detail: getErrorMessage(error) };
  return { signers: NO_SIGNERS, keyring: EMPTY_KEYRING, revocations: NOTHING_REVOKED, refusal, problems: [] };
}
