// Verifies a detached OpenPGP signature against a keyring: type, dates, expiry, revocation, key flags and binding.

import { getErrorMessage } from '../../fault.ts';
import { Refusal } from '../signature/refusal.ts';
import type { ReasonCode, RefusalCode } from '../signature/signature-reasons.ts';
import { DSA, HASH_ALGORITHMS, isIssuedBy, KEY_ALGORITHMS, type KeyMaterial, verifyPacket } from './openpgp-crypto.ts';
import type { Keyring, OpenPgpKey, SelfSignature, Subkey } from './openpgp-keyring.ts';
import { PACKET_TAG, readSignature, SIGNATURE_TYPE, type SignatureFields, splitPackets } from './openpgp-packet.ts';

/** The largest allowed difference between the signature's timestamp and the object's date. */
const DATE_TOLERANCE_SECONDS = 300;
const SIGN_FLAG = 0x02;

export interface OpenPgpVerifyInput {
  /** The bytes inside the armor. */
  readonly signature: Buffer;
  readonly payload: Buffer;
  /** Date of the committer or tagger; seconds since the epoch. */
  readonly objectTime: number;
  /** The verification time, in seconds since the epoch. */
  readonly now: number;
  readonly skewSeconds: number;
  /** Fingerprints of the local revocation list. */
  readonly revoked: ReadonlySet<string>;
}

export interface OpenPgpVerifyResult {
  readonly reason: ReasonCode;
  readonly detail: string;
  /** The primary fingerprint in upper-case hex, once the cryptographic check has passed. */
  readonly fingerprint: string | null;
}

/** Throws Refusal unless the cryptographic check passes. Later failures are returned with the key's fingerprint. */
export async function verifyOpenPgpSignature(
  keyring: Keyring,
  input: OpenPgpVerifyInput,
): Promise<OpenPgpVerifyResult> {
  const fields = readSingleSignature(input.signature);
  checkForm(fields);
  const candidates = findCandidates(keyring, fields);
  if (candidates.length === 0)
    throw new Refusal(isIssuerUnreadable(keyring, fields) ? 'key-unusable' : 'unknown-key', formatIssuer(fields));
  const openpgp = keyring.library!;
  const literal = { text: null, getBytes: () => input.payload };
  const results: OpenPgpVerifyResult[] = [];
  for (const candidate of candidates) {
    if ((await verifyPacket(openpgp, fields, candidate.material, literal, false)) !== 'good') continue;
    const { reason, detail } = applyKeyRules(candidate, fields, input);
    results.push({ reason, detail, fingerprint: candidate.key.primary.fingerprint.toUpperCase() });
  }
  // A subkey can be bound to two primary keys. It is revoked if either of them is.
  const result =
    results.find(({ reason }) => reason === 'revoked') ?? results.find(({ reason }) => reason === 'ok') ?? results[0];
  if (!result) throw new Refusal('bad-signature');
  return result;
}

function readSingleSignature(bytes: Buffer): SignatureFields {
  let packets: ReturnType<typeof splitPackets>;
  try {
    packets = splitPackets(bytes);
  } catch (error) {
    throw new Refusal('malformed-openpgp', getErrorMessage(error));
  }
  const [first] = packets;
  if (!first) throw new Refusal('malformed-openpgp', 'empty');
  if (packets.some(({ tag }) => tag !== PACKET_TAG.signature))
    throw new Refusal('not-detached', `packets ${packets.map(({ tag }) => tag).join(' ')}`);
  if (packets.length > 1) throw new Refusal('several-signature-packets', `${packets.length} packets`);
  if (first.body[0] !== 4) throw new Refusal('signature-version', `version ${first.body[0] ?? 0}`);
  try {
    return readSignature(first.body);
  } catch (error) {
    throw new Refusal('malformed-openpgp', getErrorMessage(error));
  }
}

function checkForm(fields: SignatureFields): void {
  if (fields.type !== SIGNATURE_TYPE.binary) throw new Refusal('not-binary-signature', `type ${fields.type}`);
  if (!KEY_ALGORITHMS.has(fields.keyAlgorithm)) {
    throw new Refusal(
      fields.keyAlgorithm === DSA ? 'weak-key' : 'key-type-refused',
      `algorithm ${fields.keyAlgorithm}`,
    );
  }
  if (!HASH_ALGORITHMS.has(fields.hashAlgorithm)) throw new Refusal('hash-refused', `hash ${fields.hashAlgorithm}`);
  if (fields.criticalUnknown !== null) throw new Refusal('critical-subpacket', fields.criticalUnknown);
  if (fields.created === null) throw new Refusal('no-signature-date');
  if (fields.issuerIds.length === 0 && fields.issuerFingerprints.length === 0) throw new Refusal('no-issuer');
}

function formatIssuer(fields: SignatureFields): string {
  return `issuer ${(fields.issuerFingerprints[0] ?? fields.issuerIds[0] ?? '').toUpperCase()}`;
}

function isIssuerUnreadable(keyring: Keyring, fields: SignatureFields): boolean {
  return keyring.unusableFingerprints.some(
    (fingerprint) =>
      fields.issuerFingerprints.includes(fingerprint) || fields.issuerIds.includes(fingerprint.slice(-16)),
  );
}

interface Candidate {
  readonly key: OpenPgpKey;
  readonly material: KeyMaterial;
  /** Null when the primary key itself signed. */
  readonly subkey: Subkey | null;
}

function findCandidates(keyring: Keyring, fields: SignatureFields): Candidate[] {
  return keyring.keys.flatMap((key) =>
    [
      { key, material: key.primary, subkey: null },
      ...key.subkeys.map((subkey) => ({ key, material: subkey.material, subkey })),
    ].filter(({ material }) => isIssuedBy(fields, material)),
  );
}

interface Decision {
  readonly reason: ReasonCode;
  readonly detail: string;
}

/** Checks revocation, strength, binding and dates, in that order, after the cryptographic check has passed. */
function applyKeyRules(candidate: Candidate, fields: SignatureFields, input: OpenPgpVerifyInput): Decision {
  const { key, material, subkey } = candidate;
  const { now, objectTime, skewSeconds } = input;
  const signedAt = fields.created!;
  const refuse = (reason: RefusalCode, detail = ''): Decision => ({ reason, detail });

  const listed = [key.primary.fingerprint, material.fingerprint].find((fingerprint) => input.revoked.has(fingerprint));
  if (listed !== undefined) return refuse('revoked', `${listed} is in the revocation list`);
  const revocations = [...key.revocations, ...(subkey?.revocations ?? [])];
  if (revocations.some(({ isHard, created }) => isHard || signedAt >= created))
    return refuse('revoked', 'the keyring contains a revocation of this key');
  if (key.unusable !== null) return refuse('key-unusable', key.unusable);
  const weakness = key.primary.weakness ?? material.weakness;
  if (weakness !== null) return refuse('weak-key', weakness);

  const latest = now + skewSeconds;
  const validity = getKeyValidity(key, latest);
  if (!validity) return refuse('key-not-bound', 'no valid self-signature on a user id');
  const binding = subkey ? findLatestSelfSignature(subkey.bindings, latest) : null;
  if (subkey && !binding) return refuse('key-not-bound', 'no valid binding of the subkey');
  if ([validity, binding].some((selfSignature) => selfSignature?.isWeak === true)) return refuse('weak-self-signature');
  if (!hasSignFlag(binding ? binding.flags : validity.flags)) return refuse('key-cannot-sign');
  if (binding && !binding.hasBackSignature) return refuse('key-not-bound', 'the subkey has no valid back-signature');

  if (objectTime > latest || signedAt > latest) return refuse('dated-in-future');
  if (Math.abs(signedAt - objectTime) > DATE_TOLERANCE_SECONDS)
    return refuse('signature-date-mismatch', `${signedAt - objectTime} s apart`);
  if (signedAt < key.primary.created || signedAt < material.created)
    return refuse('not-yet-valid', 'signed before the key was created');
  const expires = Math.min(
    validity.expires,
    binding ? (binding.keyExpiresAfter === null ? Infinity : material.created + binding.keyExpiresAfter) : Infinity,
    binding?.expires ?? Infinity,
  );
  if (signedAt >= expires) return refuse('key-expired');
  const signatureExpires = fields.expiresAfter === null ? Infinity : signedAt + fields.expiresAfter;
  if (objectTime >= signatureExpires) return refuse('signature-expired');
  if (now >= signatureExpires) return refuse('signature-expired-since');

  if (revocations.length > 0) return { reason: 'key-retired-since', detail: '' };
  if (now >= expires) return { reason: 'key-expired-since', detail: '' };
  return { reason: 'ok', detail: '' };
}

function hasSignFlag(flags: number | null): boolean {
  return flags !== null && (flags & SIGN_FLAG) !== 0;
}

/**
 * Returns the newest self-signature up to `latest`; on a tie, the shortest-lived. If all are newer, it returns the
 * oldest, because tools replace self-signatures on renewal and a renewed key must still verify its old signatures.
 */
function findLatestSelfSignature(selfSignatures: readonly SelfSignature[], latest: number): SelfSignature | null {
  const known = selfSignatures.filter((selfSignature) => selfSignature.created <= latest);
  const [first = null] =
    known.length > 0
      ? known.toSorted((a, b) => b.created - a.created || getLifetime(a) - getLifetime(b))
      : selfSignatures.toSorted((a, b) => a.created - b.created || getLifetime(a) - getLifetime(b));
  return first;
}

function getLifetime(selfSignature: SelfSignature): number {
  return Math.min(selfSignature.keyExpiresAfter ?? Infinity, selfSignature.expires ?? Infinity);
}

interface KeyValidity {
  readonly flags: number | null;
  /** Seconds since the epoch, or Infinity. */
  readonly expires: number;
  readonly isWeak: boolean;
}

/**
 * Derives the primary key's flags and expiry as GnuPG does: each from the newest self-signature that sets it. Returns
 * null if the key has no valid user ID, or has no user IDs at all and no direct-key signature.
 */
function getKeyValidity(key: OpenPgpKey, latest: number): KeyValidity | null {
  const selfSignatures: SelfSignature[] = [];
  for (const user of key.users) {
    const selfSignature = findLatestSelfSignature(user.selfSignatures, latest);
    if (selfSignature && !user.revocations.some(({ created }) => created === 0 || created >= selfSignature.created))
      selfSignatures.push(selfSignature);
  }
  if (key.users.length > 0 && selfSignatures.length === 0) return null;
  const direct = findLatestSelfSignature(key.direct, latest);
  if (direct) selfSignatures.push(direct);
  if (selfSignatures.length === 0) return null;
  const newestFirst = selfSignatures.toSorted((a, b) => b.created - a.created || getLifetime(a) - getLifetime(b));
  const flags = newestFirst.find((selfSignature) => selfSignature.flags !== null)?.flags ?? null;
  const keyExpiresAfter =
    newestFirst.find((selfSignature) => selfSignature.keyExpiresAfter !== null)?.keyExpiresAfter ?? null;
  const keyExpires = keyExpiresAfter === null ? Infinity : key.primary.created + keyExpiresAfter;
  const selfSignaturesExpire = Math.max(...selfSignatures.map((selfSignature) => selfSignature.expires ?? Infinity));
  return { flags, expires: Math.min(keyExpires, selfSignaturesExpire), isWeak: newestFirst[0]!.isWeak };
}
