// Loads an OpenPGP keyring and verifies each key's self-signatures, subkey bindings and revocations once.
import { getErrorMessage } from '../../fault.ts';
import type { TrustProblem } from '../ssh/allowed-signers.ts';
import {
  HASH_ALGORITHMS,
  isIssuedBy,
  type KeyMaterial,
  loadOpenPgp,
  type OpenPgpLibrary,
  readMaterial,
  verifyPacket,
} from './openpgp-crypto.ts';
import {
  fingerprintV4,
  type KeyBlock,
  type KeyringPackets,
  readKeyring,
  readSignature,
  SIGNATURE_TYPE,
  type SignatureFields,
} from './openpgp-packet.ts';

/** These revocation reasons (superseded, retired) leave earlier signatures valid as history. */
const SOFT_REASONS: ReadonlySet<number> = new Set([1, 3]);

interface Revocation {
  readonly created: number;
  readonly isHard: boolean;
}

/** The contents of a verified self-signature. */
export interface SelfSignature {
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

export interface Subkey {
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
      addProblem(fingerprintV4(block.primary), getErrorMessage(error));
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

/** The result of checking a signature over key data. `foreign` covers other issuers, other types and bad signatures. */
type KeySignatureCheck =
  { readonly kind: 'valid'; readonly fields: SignatureFields } | { readonly kind: 'foreign' | 'unsupported' };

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

async function verifyKey(openpgp: OpenPgpLibrary, block: KeyBlock, ring: KeyringPackets): Promise<OpenPgpKey> {
  const primary = await readMaterial(openpgp, block.primary);
  const key = primary.packet;
  const notes = { unusable: null as string | null };

  const revocations = await collectRevocations(openpgp, ring.loose, primary, SIGNATURE_TYPE.keyRevocation, { key });
  const direct = await collectSelfSignatures(
    openpgp,
    block.direct,
    primary,
    (type) => type === SIGNATURE_TYPE.direct,
    { key },
    notes,
  );
  const users: UserSignatures[] = [];
  for (const user of block.users) {
    const data = { key, userID: { write: () => user.id } };
    users.push({
      selfSignatures: await collectSelfSignatures(openpgp, user.signatures, primary, isCertification, data, notes),
      revocations: await collectRevocations(openpgp, user.signatures, primary, SIGNATURE_TYPE.userRevocation, data),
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
      revocations: await collectRevocations(openpgp, signatures, primary, SIGNATURE_TYPE.subkeyRevocation, data),
    });
  }
  return { primary, revocations, direct, users, subkeys, unusable: notes.unusable };
}

function isCertification(type: number): boolean {
  return type >= SIGNATURE_TYPE.certificationFirst && type <= SIGNATURE_TYPE.certificationLast;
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
    const checked = await checkKeySignature(
      openpgp,
      body,
      primary,
      (type) => type === SIGNATURE_TYPE.subkeyBinding,
      data,
      false,
    );
    // Like GnuPG, ignore a signature that is older than either key.
    const isOlder = (fields: SignatureFields) => fields.created! < Math.max(primary.created, subkey.created);
    if (checked.kind !== 'valid' || isOlder(checked.fields)) continue;
    let hasBackSignature = false;
    for (const embedded of checked.fields.embedded) {
      const back = await checkKeySignature(
        openpgp,
        embedded,
        subkey,
        (type) => type === SIGNATURE_TYPE.keyBinding,
        data,
        false,
      );
      hasBackSignature ||=
        back.kind === 'valid' && HASH_ALGORITHMS.has(back.fields.hashAlgorithm) && !isOlder(back.fields);
    }
    bindings.push(toSelfSignature(checked.fields, hasBackSignature));
  }
  return bindings;
}
