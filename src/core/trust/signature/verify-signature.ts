// Verifies the signature of one commit or tag against the trust roots at a given time.

import { createHash } from 'node:crypto';
import { getErrorMessage } from '../../fault.ts';
import { type OpenPgpVerifyResult, verifyOpenPgpSignature } from '../openpgp/openpgp-signature.ts';
import {
  type AllowedSigners,
  allowsGit,
  findCertificatePrincipal,
  findLinePrincipal,
  type SignerLine,
} from '../ssh/allowed-signers.ts';
import { checkCertificate, type SshCertificate } from '../ssh/ssh-certificate.ts';
import { findSshKeyWeakness } from '../ssh/ssh-key.ts';
import { parseSshSignature, type SshSignature, verifySshSignature } from '../ssh/ssh-signature.ts';
import { detectSignatureFormat, unarmor } from './armor.ts';
import { type GitCommit, type GitTag, objectId, parseCommit, parseTag } from './git-object.ts';
import { quote, Refusal } from './refusal.ts';
import { isCertificateRevoked, isKeyRevoked, type RevocationList } from './revocation-list.ts';
import { type ReasonCode, type RefusalCode, SIGNATURE_REASONS, type Verdict } from './signature-reasons.ts';
import { isTagNamedBy } from './tag-name.ts';
import type { TrustRoots } from './trust-roots.ts';

export interface RawGitObject {
  /** The requested object ID, which verification compares with the hash of the bytes. */
  readonly oid: string;
  readonly type: string;
  /** The raw content, without git's `type size NUL` header. */
  readonly bytes: Uint8Array;
  /** The full ref through which a tag was found, which verification compares with the tag's signed name. */
  readonly ref?: string | undefined;
}

export interface VerifySignatureOptions {
  /** Applies the stricter format rules for statements. Defaults to false. */
  readonly strict?: boolean;
  /** How far in the future a date may be. Defaults to 300. */
  readonly skewSeconds?: number;
  /** The object size limit. Defaults to 64 MiB. */
  readonly maxBytes?: number;
}

export interface SignatureVerification {
  readonly oid: string | null;
  readonly verdict: Verdict;
  readonly format: 'ssh' | 'openpgp' | 'none';
  /** The signer's name. It is null for invalid signatures, and for OpenPGP, where the policy provides names. */
  readonly principal: string | null;
  /** The signing key (`SHA256:…` or the OpenPGP primary fingerprint), once the cryptographic check has passed. */
  readonly fingerprint: string | null;
  readonly reason: ReasonCode;
  /** A human-readable explanation. Code must branch on `reason` instead. */
  readonly detail: string;
  /** The hex SHA-256 of the signed payload, which identifies a statement. It is null if parsing failed. */
  readonly payloadSha256: string | null;
}

const SKEW_SECONDS = 300;
const MAX_OBJECT_BYTES = 64 * 1024 * 1024;

/** Collects facts during verification, so that a refusal can report them. */
interface Findings {
  readonly oid: string | null;
  format: SignatureVerification['format'];
  fingerprint: string | null;
  payloadSha256: string | null;
}

interface Clock {
  /** Seconds since the epoch. */
  readonly now: number;
  readonly skewSeconds: number;
}

interface Outcome {
  readonly reason: ReasonCode;
  readonly principal: string | null;
  readonly detail: string;
}

/** Never throws or rejects: any error gives an `invalid` verdict. Only OpenPGP verification is asynchronous. */
export function verifyObjectSignature(
  object: RawGitObject,
  roots: TrustRoots,
  now: Date,
  options: VerifySignatureOptions = {},
): Promise<SignatureVerification> {
  const findings: Findings = { oid: null, format: 'none', fingerprint: null, payloadSha256: null };
  try {
    Object.assign(findings, { oid: typeof object.oid === 'string' ? object.oid : null });
    const outcome = checkObject(object, roots, now, options, findings);
    if (!(outcome instanceof Promise)) return Promise.resolve(buildResult(findings, outcome));
    return outcome.then(
      (result) => buildResult(findings, result),
      (error) => buildResult(findings, errorToOutcome(error)),
    );
  } catch (error) {
    return Promise.resolve(buildResult(findings, errorToOutcome(error)));
  }
}

/** Builds the result for an object that could not be read, such as an unknown revision. */
export function refuseUnreadableObject(
  reason: RefusalCode,
  detail: string,
  oid: string | null = null,
): SignatureVerification {
  return buildResult(
    { oid, format: 'none', fingerprint: null, payloadSha256: null },
    { reason, principal: null, detail },
  );
}

function errorToOutcome(error: unknown): Outcome {
  if (error instanceof Refusal) return { reason: error.code, principal: null, detail: error.message };
  return { reason: 'internal-error', principal: null, detail: getErrorMessage(error) };
}

/** Every verdict is derived here from the reason table, so that the two cannot disagree. */
function buildResult(findings: Findings, outcome: Outcome): SignatureVerification {
  const { verdict } = SIGNATURE_REASONS[outcome.reason];
  return {
    oid: findings.oid,
    verdict,
    format: findings.format,
    principal: verdict === 'invalid' ? null : outcome.principal,
    fingerprint: findings.fingerprint,
    reason: outcome.reason,
    detail: outcome.detail,
    payloadSha256: findings.payloadSha256,
  };
}

function checkObject(
  object: RawGitObject,
  roots: TrustRoots,
  now: Date,
  options: VerifySignatureOptions,
  findings: Findings,
): Outcome | Promise<Outcome> {
  if (roots.refusal) throw new Refusal(roots.refusal.code, roots.refusal.detail);
  const clock = { now: now.getTime() / 1000, skewSeconds: options.skewSeconds ?? SKEW_SECONDS };
  if (!Number.isFinite(clock.now) || !Number.isFinite(clock.skewSeconds)) throw new Refusal('bad-time');
  const strict = options.strict === true;

  const parsed = parseObject(object, strict, options.maxBytes ?? MAX_OBJECT_BYTES);
  findings.payloadSha256 = createHash('sha256').update(parsed.payload).digest('hex');
  if (!parsed.signature) throw new Refusal('no-signature');
  findings.format = detectSignatureFormat(parsed.signature);
  if (parsed.kind === 'tag' && object.ref !== undefined && !isTagNamedBy(parsed.name, object.ref))
    throw new Refusal('tag-name-mismatch', `${quote(object.ref)} points to the tag ${quote(parsed.name)}`);
  const { datedSeconds } = parsed;
  if (datedSeconds === null) throw new Refusal('no-date');
  const unarmored = unarmor(parsed.signature, { strict });

  if (unarmored.format === 'ssh') {
    const signature = parseSshSignature(unarmored.bytes, roots.signers.keys);
    verifySshSignature(signature, parsed.payload);
    findings.fingerprint = signature.key.fingerprint;
    return checkSshSigner(signature, roots, datedSeconds, clock);
  }
  return verifyOpenPgpSignature(roots.keyring, {
    signature: unarmored.bytes,
    payload: parsed.payload,
    objectTime: datedSeconds,
    ...clock,
    revoked: roots.revocations.openpgp,
  }).then((result) => openPgpToOutcome(result, findings));
}

function openPgpToOutcome(result: OpenPgpVerifyResult, findings: Findings): Outcome {
  findings.fingerprint = result.fingerprint;
  return { reason: result.reason, principal: null, detail: result.detail };
}

function parseObject(object: RawGitObject, strict: boolean, maxBytes: number): GitCommit | GitTag {
  const { oid, type, bytes } = object;
  if (/^[0-9a-f]{64}$/.test(oid)) throw new Refusal('sha256-repository');
  if (type !== 'commit' && type !== 'tag') throw new Refusal('not-commit-or-tag', type);
  if (bytes.length > maxBytes) throw new Refusal('object-too-large', `${bytes.length} bytes`);
  if (objectId(type, bytes) !== oid) throw new Refusal('oid-mismatch');
  return type === 'commit' ? parseCommit(bytes, { strict }) : parseTag(bytes, { strict });
}

/** Checks key strength, certificate, revocation, identity and dates, after the cryptographic check has passed. */
function checkSshSigner(signature: SshSignature, roots: TrustRoots, objectTime: number, clock: Clock): Outcome {
  const { key, certificate } = signature;
  const weakness = findSshKeyWeakness(key);
  if (weakness !== null) throw new Refusal('weak-key', weakness);
  if (certificate) checkCertificate(certificate);
  refuseRevoked(signature, roots.revocations);
  const lines = findLines(signature, roots.signers);
  if (objectTime > clock.now + clock.skewSeconds) throw new Refusal('dated-in-future');

  // Prefer a line that is valid now, then one that was valid at signing time. Otherwise report the first line's
  // failure.
  const outcomes = lines.map((line) => checkSignerLine(line, certificate, objectTime, clock.now));
  const pick = (verdict: Verdict) => outcomes.find(({ reason }) => SIGNATURE_REASONS[reason].verdict === verdict);
  return pick('valid') ?? pick('valid-history-only') ?? outcomes[0]!;
}

function refuseRevoked({ key, certificate }: SshSignature, revocations: RevocationList): void {
  if (isKeyRevoked(revocations, key)) throw new Refusal('revoked', key.fingerprint);
  if (!certificate) return;
  if (isKeyRevoked(revocations, certificate.authority))
    throw new Refusal('revoked-authority', certificate.authority.fingerprint);
  if (isCertificateRevoked(revocations, certificate))
    throw new Refusal('revoked-certificate', `serial ${certificate.serial}`);
}

function findLines({ key, certificate }: SshSignature, signers: AllowedSigners): readonly SignerLine[] {
  const id = (certificate ? certificate.authority : key).blob.toString('base64');
  const lines = certificate ? signers.authorities.get(id) : signers.signers.get(id);
  if (lines) return lines;
  const problem = signers.badKeys.get(id);
  if (problem) throw new Refusal('bad-signer-line', `${problem.place}: ${problem.message}`);
  if (certificate) throw new Refusal('unknown-authority', certificate.authority.fingerprint);
  throw new Refusal(signers.authorities.has(id) ? 'authority-key-signed' : 'unknown-key', key.fingerprint);
}

/**
 * Checks that an allowed_signers line permits signing for git, both now and at the object's date. SSH signatures have
 * no timestamp of their own.
 */
function checkSignerLine(
  line: SignerLine,
  certificate: SshCertificate | null,
  objectTime: number,
  now: number,
): Outcome {
  const toOutcome = (reason: ReasonCode, principal: string | null = null): Outcome => ({
    reason,
    principal,
    detail: line.place,
  });
  if (!allowsGit(line)) return toOutcome('namespace-not-allowed');
  const principal = certificate ? findCertificatePrincipal(line, certificate.principals) : findLinePrincipal(line);
  if (principal === null) return toOutcome(certificate ? 'principal-mismatch' : 'wildcard-principal');

  const moments = [objectTime, now];
  const isEarly = moments.some(
    (moment) => moment < (line.validAfter ?? 0) || (certificate && BigInt(Math.floor(moment)) < certificate.validAfter),
  );
  if (isEarly) return toOutcome('not-yet-valid');
  const lineExpired = (moment: number) => line.validBefore !== null && moment > line.validBefore;
  const certificateExpired = (moment: number) =>
    certificate !== null && BigInt(Math.floor(moment)) >= certificate.validBefore;
  if (lineExpired(objectTime) || certificateExpired(objectTime)) return toOutcome('key-expired');
  if (lineExpired(now)) return toOutcome('signer-expired-since', principal);
  if (certificateExpired(now)) return toOutcome('certificate-expired-since', principal);
  return toOutcome('ok', principal);
}
