// Verifies a detached OpenPGP signature against a keyring: type, dates, expiry, revocation, key flags and binding.

import type { TrustProblem } from './allowed-signers.ts';
import {
  fingerprintV4,
  type KeyBlock,
  type KeyringPackets,
  readKeyring,
  readSignature,
  type SignatureFields,
  splitPackets,
  TAG,
} from './openpgp-packet.ts';
import type { ReasonCode, RefusalCode } from './reason.ts';
import { Refusal } from './refusal.ts';
import { bitLength } from './ssh-key.ts';

/** The largest allowed difference between the signature's timestamp and the object's date. */
const DATE_TOLERANCE_SECONDS = 300;

const TYPE = {
  binary: 0x00,
  certificationFirst: 0x10,
  certificationLast: 0x13,
  subkeyBinding: 0x18,
  keyBinding: 0x19,
  direct: 0x1f,
  keyRevocation: 0x20,
  subkeyRevocation: 0x28,
  userRevocation: 0x30,
} as const;
const SIGN_FLAG = 0x02;
/** RSA, RSA sign-only, ECDSA, EdDSA (legacy), Ed25519, Ed448. */
const KEY_ALGORITHMS: ReadonlySet<number> = new Set([1, 3, 19, 22, 27, 28]);
const DSA = 17;
/** SHA-256, SHA-384, SHA-512. */
const HASH_ALGORITHMS: ReadonlySet<number> = new Set([8, 9, 10]);
const MIN_RSA_BITS = 2048;
/** These revocation reasons (superseded, retired) leave earlier signatures valid as history. */
const SOFT_REASONS: ReadonlySet<number> = new Set([1, 3]);

type OpenPgpLibrary = typeof import('openpgp');

/** The parts of openpgp.js packets that are used; its own declarations hide some as private. */
interface LibraryKey {
  read(body: Uint8Array): Promise<number>;
  getFingerprint(): string;
  readonly algorithm: number;
  readonly publicParams: { readonly n?: Uint8Array; readonly e?: Uint8Array; readonly oid?: { getName(): string } };
}
interface LibrarySignature {
  read(body: Uint8Array): void;
  verify(key: LibraryKey, type: number, data: object, date: null, detached: boolean, config: object): Promise<void>;
}

interface Revocation {
  readonly created: number;
  readonly isHard: boolean;
}

/** The contents of a verified self-signature. */
interface SelfSignature {
  readonly created: number;
  /** When the signature itself expires; seconds since the epoch. */
  readonly expires: number | null;
  readonly keyExpiresAfter: number | null;
  readonly flags: number | null;
  /** True for a subkey binding with a valid back-signature. */
  readonly hasBackSignature: boolean;
  /** True if the signature uses a weak hash (SHA-1 or older). */
  readonly isWeak: boolean;
}

interface KeyMaterial {
  readonly fingerprint: string;
  readonly created: number;
  readonly packet: LibraryKey;
  /** Why the key is too weak to use, or null if it is strong enough. */
  readonly weakness: string | null;
}

interface Subkey {
  readonly material: KeyMaterial;
  readonly bindings: readonly SelfSignature[];
  readonly revocations: readonly Revocation[];
}

interface UserSignatures {
  readonly selfSignatures: readonly SelfSignature[];
  readonly revocations: readonly Revocation[];
}

export interface OpenPgpKey {
  readonly primary: KeyMaterial;
  readonly revocations: readonly Revocation[];
  readonly direct: readonly SelfSignature[];
  readonly users: readonly UserSignatures[];
  readonly subkeys: readonly Subkey[];
  /** Names an unsupported feature that invalidates all signatures by this key, or is null. */
  readonly unusable: string | null;
}

export interface Keyring {
  readonly keys: readonly OpenPgpKey[];
  readonly problems: readonly TrustProblem[];
  /** The lower-case primary fingerprints of the keys in `problems`. */
  readonly unusableFingerprints: readonly string[];
  readonly library: OpenPgpLibrary | null;
}

export const EMPTY_KEYRING: Keyring = { keys: [], problems: [], unusableFingerprints: [], library: null };

export interface OpenPgpQuestion {
  /** The bytes inside the armor. */
  readonly signature: Buffer;
  readonly payload: Buffer;
  /** Date of the committer or tagger; seconds since the epoch. */
  readonly dated: number;
  /** The verification time, in seconds since the epoch. */
  readonly at: number;
  readonly skewSeconds: number;
  /** Fingerprints of the local revocation list. */
  readonly revoked: ReadonlySet<string>;
}

export interface OpenPgpAnswer {
  readonly reason: ReasonCode;
  readonly detail: string;
  /** The primary fingerprint in upper-case hex, once the cryptographic check has passed. */
  readonly fingerprint: string | null;
}

let library: Promise<OpenPgpLibrary> | undefined;

function loadOpenPgp(): Promise<OpenPgpLibrary> {
  library ??= import('openpgp');
  return library;
}

/** Parses and verifies a keyring, or throws Refusal `bad-keyring`. Unusable keys are reported as problems. */
export async function loadKeyring(content: Uint8Array, fileName: string): Promise<Keyring> {
  const packets = readKeyring(content);
  if (packets.blocks.length === 0) return EMPTY_KEYRING;
  const openpgp = await loadOpenPgp();
  const keys: OpenPgpKey[] = [];
  const problems: TrustProblem[] = [];
  const unusableFingerprints: string[] = [];
  const addProblem = (fingerprint: string, message: string): void => {
    unusableFingerprints.push(fingerprint);
    problems.push({ place: fileName, message: `${fingerprint.toUpperCase()}: ${message}` });
  };
  for (const block of mergeBlocks(packets.blocks)) {
    try {
      const key = await verifyKey(openpgp, block, packets);
      keys.push(key);
      if (key.unusable !== null) addProblem(key.primary.fingerprint, key.unusable);
    } catch (error) {
      addProblem(fingerprintV4(block.primary), error instanceof Error ? error.message : 'unreadable');
    }
  }
  return { keys, problems, unusableFingerprints, library: openpgp };
}

/** Merges duplicate keys, so that a revocation in either copy applies. */
function mergeBlocks(blocks: readonly KeyBlock[]): KeyBlock[] {
  const merged = new Map<string, KeyBlock>();
  for (const block of blocks) {
    const id = block.primary.toString('latin1');
    const known = merged.get(id);
    merged.set(
      id,
      known
        ? {
            primary: block.primary,
            direct: [...known.direct, ...block.direct],
            users: mergeBy(known.users, block.users, (user) => user.id),
            subkeys: mergeBy(known.subkeys, block.subkeys, (subkey) => subkey.body),
          }
        : {
            ...block,
            users: mergeBy([], block.users, (user) => user.id),
            subkeys: mergeBy([], block.subkeys, (subkey) => subkey.body),
          },
    );
  }
  return [...merged.values()];
}

function mergeBy<T extends { readonly signatures: readonly Buffer[] }>(
  existing: readonly T[],
  added: readonly T[],
  id: (item: T) => Buffer,
): T[] {
  const merged = new Map<string, T>();
  for (const item of [...existing, ...added]) {
    const name = id(item).toString('latin1');
    const known = merged.get(name);
    merged.set(name, known ? { ...item, signatures: [...known.signatures, ...item.signatures] } : item);
  }
  return [...merged.values()];
}

async function readMaterial(openpgp: OpenPgpLibrary, body: Buffer): Promise<KeyMaterial> {
  if (body[0] !== 4) throw new Error(`key version ${body[0] ?? 0} is not supported`);
  const packet = new openpgp.PublicKeyPacket() as unknown as LibraryKey;
  const bytesRead = await packet.read(body);
  const fingerprint = fingerprintV4(body);
  if (bytesRead !== body.length || packet.getFingerprint() !== fingerprint)
    throw new Error('key packet is not canonical');
  return { fingerprint, created: body.readUInt32BE(1), packet, weakness: findKeyWeakness(packet) };
}

function findKeyWeakness(packet: LibraryKey): string | null {
  if (!KEY_ALGORITHMS.has(packet.algorithm)) return packet.algorithm === DSA ? 'dsa' : `algorithm ${packet.algorithm}`;
  const { n, e, oid } = packet.publicParams;
  if (n && e) {
    const bits = bitLength(n);
    if (bits < MIN_RSA_BITS || bits > 16384) return `rsa of ${bits} bits`;
    if (bitLength(e) < 2 || bitLength(e) > 64 || (e.at(-1)! & 1) === 0 || (n.at(-1)! & 1) === 0)
      return 'rsa with an unsound exponent or modulus';
  }
  return oid && oid.getName() === 'secp256k1' ? 'curve secp256k1' : null;
}

/** The result of checking a signature over key data. `foreign` covers other issuers, other types and bad signatures. */
type KeySignatureCheck =
  | { readonly kind: 'valid'; readonly fields: SignatureFields }
  | { readonly kind: 'foreign' | 'unsupported' };

/** Set `allowWeakHash` for revocations: ignoring one for its weak hash would reinstate the key. */
async function checkKeySignature(
  openpgp: OpenPgpLibrary,
  body: Buffer,
  issuer: KeyMaterial,
  types: (type: number) => boolean,
  data: object,
  allowWeakHash: boolean,
): Promise<KeySignatureCheck> {
  let fields: SignatureFields;
  try {
    fields = readSignature(body);
  } catch {
    return { kind: mentionsIssuer(body, issuer) ? 'unsupported' : 'foreign' };
  }
  if (!types(fields.type) || !isIssuedBy(fields, issuer)) return { kind: 'foreign' };
  const outcome = await verifyPacket(openpgp, fields, issuer, data, allowWeakHash);
  if (outcome === 'bad') return { kind: 'foreign' };
  if (outcome === 'unsupported' || fields.created === null || fields.criticalUnknown !== null)
    return { kind: 'unsupported' };
  return { kind: 'valid', fields };
}

/** Searches an unparsable signature, such as version 3, for the issuer's key ID. */
function mentionsIssuer(body: Buffer, issuer: KeyMaterial): boolean {
  return body.includes(Buffer.from(issuer.fingerprint.slice(-16), 'hex'));
}

function isIssuedBy(fields: SignatureFields, issuer: KeyMaterial): boolean {
  if (fields.issuerFingerprints.length > 0) return fields.issuerFingerprints.includes(issuer.fingerprint);
  return fields.issuerIds.includes(issuer.fingerprint.slice(-16));
}

async function verifyPacket(
  openpgp: OpenPgpLibrary,
  fields: SignatureFields,
  key: KeyMaterial,
  data: object,
  allowWeakHash: boolean,
): Promise<'good' | 'bad' | 'unsupported'> {
  const config = allowWeakHash
    ? { ...openpgp.config, rejectHashAlgorithms: new Set(), rejectMessageHashAlgorithms: new Set() }
    : openpgp.config;
  try {
    const packet = new openpgp.SignaturePacket() as unknown as LibrarySignature;
    packet.read(fields.body);
    await packet.verify(key.packet, fields.type, data, null, true, config);
    return 'good';
  } catch (error) {
    const message = error instanceof Error ? error.message : '';
    return /^(Signed digest did not match|Signature verification failed|Signature was not issued)/.test(message)
      ? 'bad'
      : 'unsupported';
  }
}

async function verifyKey(openpgp: OpenPgpLibrary, block: KeyBlock, ring: KeyringPackets): Promise<OpenPgpKey> {
  const primary = await readMaterial(openpgp, block.primary);
  const key = primary.packet;
  const notes = { unusable: null as string | null };

  const revocations = await collectRevocations(openpgp, ring.loose, primary, TYPE.keyRevocation, { key });
  const direct = await collectSelfSignatures(
    openpgp,
    block.direct,
    primary,
    (type) => type === TYPE.direct,
    { key },
    notes,
  );
  const users: UserSignatures[] = [];
  for (const user of block.users) {
    const data = { key, userID: { write: () => user.id } };
    users.push({
      selfSignatures: await collectSelfSignatures(openpgp, user.signatures, primary, isCertification, data, notes),
      revocations: await collectRevocations(openpgp, user.signatures, primary, TYPE.userRevocation, data),
    });
  }
  const subkeys: Subkey[] = [];
  for (const { body, signatures } of block.subkeys) {
    const material = await readMaterial(openpgp, body).catch(() => null);
    if (!material) continue; // A subkey in an unsupported format cannot sign.
    const data = { key, bind: material.packet };
    subkeys.push({
      material,
      bindings: await collectBindings(openpgp, signatures, primary, material, data),
      revocations: await collectRevocations(openpgp, signatures, primary, TYPE.subkeyRevocation, data),
    });
  }
  return { primary, revocations, direct, users, subkeys, unusable: notes.unusable };
}

function isCertification(type: number): boolean {
  return type >= TYPE.certificationFirst && type <= TYPE.certificationLast;
}

function toSelfSignature(fields: SignatureFields, hasBackSignature: boolean): SelfSignature {
  return {
    created: fields.created!,
    expires: fields.expiresAfter === null ? null : fields.created! + fields.expiresAfter,
    keyExpiresAfter: fields.keyExpiresAfter,
    flags: fields.keyFlags,
    hasBackSignature,
    isWeak: !HASH_ALGORITHMS.has(fields.hashAlgorithm),
  };
}

async function collectSelfSignatures(
  openpgp: OpenPgpLibrary,
  bodies: readonly Buffer[],
  primary: KeyMaterial,
  types: (type: number) => boolean,
  data: object,
  notes: { unusable: string | null },
): Promise<SelfSignature[]> {
  const selfSignatures: SelfSignature[] = [];
  for (const body of bodies) {
    if (isDesignatedRevoker(body, primary)) notes.unusable = 'keys with a designated revoker are not supported';
    const checked = await checkKeySignature(openpgp, body, primary, types, data, false);
    if (checked.kind === 'valid' && checked.fields.created! >= primary.created)
      selfSignatures.push(toSelfSignature(checked.fields, false));
  }
  return selfSignatures;
}

function isDesignatedRevoker(body: Buffer, primary: KeyMaterial): boolean {
  try {
    const fields = readSignature(body);
    return fields.namesDesignatedRevoker && isIssuedBy(fields, primary);
  } catch {
    return false;
  }
}

/** Fails closed: a revocation that names the key but cannot be verified counts as a hard revocation. */
async function collectRevocations(
  openpgp: OpenPgpLibrary,
  bodies: readonly Buffer[],
  primary: KeyMaterial,
  type: number,
  data: object,
): Promise<Revocation[]> {
  const revocations: Revocation[] = [];
  for (const body of bodies) {
    const isVersion3 = body[0] === 3;
    if ((isVersion3 ? body[2] : body[1]) !== type) continue;
    const checked = await checkKeySignature(openpgp, body, primary, (found) => found === type, data, true);
    if (checked.kind === 'unsupported') revocations.push({ created: 0, isHard: true });
    if (checked.kind !== 'valid') continue;
    const { created, revocationReason } = checked.fields;
    const isHard = revocationReason === null || !SOFT_REASONS.has(revocationReason);
    revocations.push({ created: created!, isHard });
  }
  return revocations;
}

async function collectBindings(
  openpgp: OpenPgpLibrary,
  bodies: readonly Buffer[],
  primary: KeyMaterial,
  subkey: KeyMaterial,
  data: object,
): Promise<SelfSignature[]> {
  const bindings: SelfSignature[] = [];
  for (const body of bodies) {
    const checked = await checkKeySignature(openpgp, body, primary, (type) => type === TYPE.subkeyBinding, data, false);
    // Like GnuPG, ignore a signature that is older than either key.
    const isOlder = (fields: SignatureFields) => fields.created! < Math.max(primary.created, subkey.created);
    if (checked.kind !== 'valid' || isOlder(checked.fields)) continue;
    let hasBackSignature = false;
    for (const embedded of checked.fields.embedded) {
      const back = await checkKeySignature(openpgp, embedded, subkey, (type) => type === TYPE.keyBinding, data, false);
      hasBackSignature ||=
        back.kind === 'valid' && HASH_ALGORITHMS.has(back.fields.hashAlgorithm) && !isOlder(back.fields);
    }
    bindings.push(toSelfSignature(checked.fields, hasBackSignature));
  }
  return bindings;
}

/** Throws Refusal unless the cryptographic check passes. Later failures are returned with the key's fingerprint. */
export async function judgeOpenPgp(keyring: Keyring, input: OpenPgpQuestion): Promise<OpenPgpAnswer> {
  const fields = readSingleSignature(input.signature);
  checkForm(fields);
  const candidates = findCandidates(keyring, fields);
  if (candidates.length === 0)
    throw new Refusal(isIssuerUnreadable(keyring, fields) ? 'key-unusable' : 'unknown-key', formatIssuer(fields));
  const openpgp = keyring.library!;
  const literal = { text: null, getBytes: () => input.payload };
  const results: OpenPgpAnswer[] = [];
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
    throw new Refusal('malformed-openpgp', error instanceof Error ? error.message : '');
  }
  const [first] = packets;
  if (!first) throw new Refusal('malformed-openpgp', 'empty');
  if (packets.some(({ tag }) => tag !== TAG.signature))
    throw new Refusal('not-detached', `packets ${packets.map(({ tag }) => tag).join(' ')}`);
  if (packets.length > 1) throw new Refusal('several-signature-packets', `${packets.length} packets`);
  if (first.body[0] !== 4) throw new Refusal('signature-version', `version ${first.body[0] ?? 0}`);
  try {
    return readSignature(first.body);
  } catch (error) {
    throw new Refusal('malformed-openpgp', error instanceof Error ? error.message : '');
  }
}

function checkForm(fields: SignatureFields): void {
  if (fields.type !== TYPE.binary) throw new Refusal('not-binary-signature', `type ${fields.type}`);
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
function applyKeyRules(candidate: Candidate, fields: SignatureFields, input: OpenPgpQuestion): Decision {
  const { key, material, subkey } = candidate;
  const { at: now, dated: objectTime, skewSeconds } = input;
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

  if (revocations.length > 0) return { reason: 'key-retired-since', detail: '' };
  if (now >= expires) return { reason: 'key-expired-since', detail: '' };
  if (now >= signatureExpires) return { reason: 'signature-expired-since', detail: '' };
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
