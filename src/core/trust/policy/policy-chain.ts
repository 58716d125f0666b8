// Follows the chain of signed policy versions from the trust anchor to find the version in effect.
import { getErrorMessage } from '../../fault.ts';
import type { Policy } from '../../spec/kinds/policy.ts';
import type { PolicyRefusalCode } from '../authorisation-codes.ts';
import type { RawGitObject } from '../signature/verify-signature.ts';
import { parseStatement, type Statement, verifyStatement } from '../statement.ts';
import type { TrustAnchor } from '../trust-anchor.ts';
import {
  hashFileBytes,
  type PolicyFile,
  type PolicyVersion,
  parsePolicyPath,
  policyPath,
  readPolicy,
} from './policy-file.ts';
import { loadPolicySigners, type PolicySigners } from './policy-signers.ts';

/** The ledger's copy of the policy version that was last in effect. */
export interface StoredPolicy {
  /**
   * The anchor's `policySha256` when this policy was stored. Under a different anchor, the stored policy is ignored.
   */
  readonly anchor: string;
  readonly version: number;
  readonly sha256: string;
  readonly bytes: Uint8Array;
}

/** Explains why a policy version in git is not in effect. */
export interface PolicyDrift {
  readonly version: number;
  readonly reason: PolicyRefusalCode;
  /** A human-readable explanation. */
  readonly detail: string;
  /** The admins who have validly signed a pending version. */
  readonly signed: readonly string[];
  readonly mayStillSign: readonly string[];
  readonly missing: number;
}

export interface PolicyChain {
  /** The version in effect. If it is null, nothing is authorised. */
  readonly effective: PolicyVersion | null;
  readonly drift: PolicyDrift | null;
}

export interface PolicyChainInput {
  readonly anchor: TrustAnchor;
  /** The files under `trust/policy/` at the branch tip. */
  readonly files: readonly PolicyFile[];
  readonly last: StoredPolicy | null;
  /**
   * Set by a controller without a stored policy. A version with expired signatures may once have been in effect, so
   * falling back to its predecessor would be a rollback.
   */
  readonly refusesExpired?: boolean;
  /**
   * The commits and tags to search for signatures of policy versions. Objects without Windlass trailers are ignored.
   */
  readonly objects: readonly RawGitObject[];
  readonly now: Date;
}

/**
 * Each version needs the next number, its predecessor's hash and enough distinct admin signatures. Otherwise it is
 * reported as drift and its predecessor stays in effect. The chain never rolls back, and the promise never rejects.
 */
export function resolvePolicyChain(input: PolicyChainInput): Promise<PolicyChain> {
  let start: PolicyChain;
  try {
    start = findStartingVersion(input);
  } catch (error) {
    start = {
      effective: null,
      drift: createPolicyDrift(0, 'policy-error', getErrorMessage(error)),
    };
  }
  if (start.effective === null || start.drift !== null) return Promise.resolve(start);
  return advanceChain(input, start.effective);
}

export function createPolicyDrift(version: number, reason: PolicyRefusalCode, detail = ''): PolicyDrift {
  return { version, reason, detail, signed: [], mayStillSign: [], missing: 0 };
}

const findVersionFiles = (input: PolicyChainInput, version: number): readonly PolicyFile[] =>
  input.files.filter(({ path }) => parsePolicyPath(path) === version);

/** Starts from the stored version if there is one, and otherwise from the version 1 that the anchor pins. */
function findStartingVersion(input: PolicyChainInput): PolicyChain {
  const { anchor } = input;
  const last = input.last?.anchor === anchor.policySha256 ? input.last : null;
  if (last === null) {
    const [file] = findVersionFiles(input, 1);
    if (!file) return { effective: null, drift: createPolicyDrift(1, 'policy-file-absent', policyPath(1)) };
    if (hashFileBytes(file.bytes) !== anchor.policySha256)
      return {
        effective: null,
        drift: createPolicyDrift(1, 'policy-not-anchored', `found ${hashFileBytes(file.bytes)}`),
      };
    const checked = checkVersionFile(file, 1, anchor);
    return checked.version ? { effective: checked.version, drift: null } : { effective: null, drift: checked.drift };
  }
  const path = policyPath(last.version);
  const stored = readPolicy({ path, bytes: last.bytes }).version;
  if (stored === null || stored.sha256 !== last.sha256 || (last.version === 1 && last.sha256 !== anchor.policySha256))
    return { effective: null, drift: createPolicyDrift(last.version, 'policy-memory-damaged', path) };
  if (stored.policy.fleet !== anchor.fleetId)
    return { effective: null, drift: createPolicyDrift(last.version, 'policy-other-fleet', stored.policy.fleet) };
  // The stored version stays in effect even if its file was removed or modified, but the chain cannot advance.
  const files = findVersionFiles(input, last.version);
  if (files.length === 0)
    return { effective: stored, drift: createPolicyDrift(last.version, 'policy-rolled-back', path) };
  if (files.some(({ bytes }) => hashFileBytes(bytes) !== last.sha256))
    return { effective: stored, drift: createPolicyDrift(last.version, 'policy-altered', path) };
  return { effective: stored, drift: null };
}

type VersionCheck =
  { readonly version: PolicyVersion; readonly drift: null } | { readonly version: null; readonly drift: PolicyDrift };

/** Runs the checks that need neither signatures nor other versions. */
export function checkVersionFile(file: PolicyFile, number: number, anchor: TrustAnchor): VersionCheck {
  const refuse = (reason: PolicyRefusalCode, detail: string) => ({
    version: null,
    drift: createPolicyDrift(number, reason, detail),
  });
  const { version, diagnostics } = readPolicy(file);
  if (version === null) {
    const first = diagnostics.find(({ severity }) => severity === 'error');
    const place = first?.place ? `${first.place.file}:${first.place.line}:${first.place.column}: ` : '';
    return refuse('policy-invalid', `${place}${first?.summary ?? ''}`);
  }
  if (version.version !== number) return refuse('policy-number', `${version.version} in ${file.path}`);
  if (version.policy.fleet !== anchor.fleetId) return refuse('policy-other-fleet', version.policy.fleet);
  return { version, drift: null };
}

function advanceChain(input: PolicyChainInput, effective: PolicyVersion): Promise<PolicyChain> {
  const keepCurrent = (policyDrift: PolicyDrift | null): PolicyChain => ({ effective, drift: policyDrift });
  const number = effective.version + 1;
  try {
    const candidates = findVersionFiles(input, number);
    const [file] = candidates;
    if (!file) {
      const higher = input.files.map(({ path }) => parsePolicyPath(path) ?? 0).filter((version) => version > number);
      return Promise.resolve(
        keepCurrent(
          higher.length === 0
            ? null
            : createPolicyDrift(Math.min(...higher), 'policy-gap', `${policyPath(number)} is missing`),
        ),
      );
    }
    if (candidates.length > 1)
      return Promise.resolve(keepCurrent(createPolicyDrift(number, 'policy-altered', file.path)));
    const { version: next, drift: policyDrift } = checkVersionFile(file, number, input.anchor);
    if (next === null) return Promise.resolve(keepCurrent(policyDrift));
    if (next.policy.previous !== effective.sha256)
      return Promise.resolve(
        keepCurrent(createPolicyDrift(number, 'policy-back-hash', `expected ${effective.sha256}`)),
      );
    return checkAdminSignatures(input, effective, next)
      .then((unsignedDrift) => {
        if (unsignedDrift === null) return advanceChain(input, next);
        if (input.refusesExpired !== true) return keepCurrent(unsignedDrift);
        return checkAdminSignatures(input, effective, next, true).then((driftIgnoringExpiry) =>
          driftIgnoringExpiry === null
            ? { effective: null, drift: createPolicyDrift(number, 'policy-signatures-expired') }
            : keepCurrent(unsignedDrift),
        );
      })
      .catch((error: unknown) => keepCurrent(createPolicyDrift(number, 'policy-error', getErrorMessage(error))));
  } catch (error) {
    return Promise.resolve(keepCurrent(createPolicyDrift(number, 'policy-error', getErrorMessage(error))));
  }
}

/**
 * Returns null if enough current admins signed `next`. If `next` changes the admins, enough new admins must sign too.
 */
function checkAdminSignatures(
  input: PolicyChainInput,
  effective: PolicyVersion,
  next: PolicyVersion,
  includeExpired = false,
): Promise<PolicyDrift | null> {
  const { anchor } = input;
  const objects = input.objects.filter((object) => {
    const parse = parseStatement(object);
    return parse.kind === 'claims' && parse.claims.type === 'policy' && parse.claims.subject === next.sha256;
  });
  const signingVersions = [effective, ...(hasSameAdmins(effective.policy, next.policy) ? [] : [next])];
  return Promise.all(
    signingVersions.map((version) =>
      loadPolicySigners(version, anchor.revoked)
        .then((signers) => findSigners(input, objects, signers, effective, includeExpired))
        .then((names) => {
          const { members, threshold } = version.policy.admins;
          const signed = members.filter((name) => names.has(name));
          return {
            signed,
            mayStillSign: members.filter((name) => !names.has(name)),
            missing: threshold - signed.length,
          };
        }),
    ),
  ).then((counts) => {
    const unmet = counts.filter(({ missing }) => missing > 0);
    if (counts.length === signingVersions.length && unmet.length === 0) return null;
    return {
      version: next.version,
      reason: 'policy-unsigned',
      detail: `${Math.max(...unmet.map(({ missing }) => missing))} more`,
      signed: [...new Set(counts.flatMap(({ signed }) => signed))],
      mayStillSign: [...new Set(unmet.flatMap(({ mayStillSign }) => mayStillSign))],
      missing: Math.max(...unmet.map(({ missing }) => missing)),
    };
  });
}

/**
 * Returns the distinct principals who signed, using the keys of one policy version. `includeExpired` asks who ever
 * signed, so it also counts tags that have since been renamed.
 */
export function findSigners(
  { anchor, now }: PolicyChainInput,
  objects: readonly RawGitObject[],
  signers: PolicySigners,
  effective: PolicyVersion,
  includeExpired: boolean,
): Promise<ReadonlySet<string>> {
  const isApplicable = (statement: Statement): boolean =>
    statement.type === 'policy' &&
    statement.fleet === anchor.fleetId &&
    statement.ref === anchor.ref &&
    statement.environment === anchor.environment &&
    statement.policy === effective.sha256 &&
    (includeExpired || statement.expiresMs > now.getTime());
  const candidates = includeExpired ? objects.map((object) => ({ ...object, ref: undefined })) : objects;
  return Promise.all(candidates.map((object) => verifyStatement(object, signers, now, anchor.clockSkewMs))).then(
    (readings) =>
      new Set(
        readings.flatMap((reading) =>
          reading.kind === 'statement' && isApplicable(reading.statement) ? [reading.statement.principal] : [],
        ),
      ),
  );
}

/** Compares members, threshold and keys. A new key counts as a new admin. */
export function hasSameAdmins(before: Policy, after: Policy): boolean {
  const serializeAdmins = ({ admins, principals }: Policy): string =>
    JSON.stringify([
      admins.threshold,
      [...admins.members].sort().map((name) => {
        const { ssh = [], openpgp = [] } = principals[name] ?? {};
        // Ignore the comment of an SSH key.
        const lines = ssh.map((line) => line.split(' ').slice(0, 2).join(' '));
        return [name, lines.sort(), openpgp.map((key) => JSON.stringify(key)).sort()];
      }),
    ]);
  return serializeAdmins(before) === serializeAdmins(after);
}
