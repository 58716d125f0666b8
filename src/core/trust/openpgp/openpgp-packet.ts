// Parses OpenPGP packets, keyrings and version 4 signature fields (RFC 4880) without verifying them.

import { createHash } from 'node:crypto';
import { getErrorMessage } from '../../fault.ts';
import { decodePgpBody } from '../signature/armor.ts';
import { Refusal } from '../signature/refusal.ts';

export interface OpenPgpPacket {
  readonly tag: number;
  readonly body: Buffer;
}

export const PACKET_TAG = {
  signature: 2,
  secretKey: 5,
  publicKey: 6,
  secretSubkey: 7,
  trust: 12,
  userId: 13,
  publicSubkey: 14,
  userAttribute: 17,
} as const;

/** Splits a sequence of packets with definite lengths; throws Error on anything else. */
export function splitPackets(bytes: Buffer): OpenPgpPacket[] {
  const packets: OpenPgpPacket[] = [];
  let offset = 0;
  while (offset < bytes.length) {
    const head = bytes[offset++]!;
    if ((head & 0x80) === 0) throw new Error('not a packet header');
    const isNew = (head & 0x40) !== 0;
    const tag = isNew ? head & 0x3f : (head >> 2) & 0x0f;
    const [length, next] = isNew ? readNewFormatLength(bytes, offset) : readOldFormatLength(bytes, offset, head & 3);
    if (tag === 0) throw new Error('packet tag 0');
    if (next + length > bytes.length) throw new Error('truncated packet');
    packets.push({ tag, body: bytes.subarray(next, next + length) });
    offset = next + length;
  }
  return packets;
}

function readUint(bytes: Buffer, offset: number, size: number): number {
  if (offset + size > bytes.length) throw new Error('truncated length');
  return bytes.readUIntBE(offset, size);
}

/** Lengths of packets in the new format and of subpackets; partial lengths are refused. */
function readNewFormatLength(bytes: Buffer, offset: number): [length: number, next: number] {
  const first = readUint(bytes, offset, 1);
  if (first < 192) return [first, offset + 1];
  if (first < 224) return [((first - 192) << 8) + readUint(bytes, offset + 1, 1) + 192, offset + 2];
  if (first === 255) return [readUint(bytes, offset + 1, 4), offset + 5];
  throw new Error('partial length');
}

function readOldFormatLength(bytes: Buffer, offset: number, kind: number): [length: number, next: number] {
  if (kind === 3) throw new Error('indeterminate length');
  const size = 1 << kind;
  return [readUint(bytes, offset, size), offset + size];
}

export interface SignatureFields {
  readonly body: Buffer;
  readonly version: number;
  readonly type: number;
  readonly keyAlgorithm: number;
  readonly hashAlgorithm: number;
  /** Seconds since the epoch, from the signed area; null when absent or repeated. */
  readonly created: number | null;
  /** Seconds after `created`; null when the signature does not expire. */
  readonly expiresAfter: number | null;
  /** Seconds after the creation of the key; null when it does not expire. */
  readonly keyExpiresAfter: number | null;
  readonly keyFlags: number | null;
  /** Issuer hints in lower-case hex. They may come from the unsigned area, because they only help to find the key. */
  readonly issuerIds: readonly string[];
  readonly issuerFingerprints: readonly string[];
  /** First octet of the reason of a revocation; null when absent. */
  readonly revocationReason: number | null;
  readonly namesDesignatedRevoker: boolean;
  /** Bodies of embedded signatures (the back-signature of a subkey). */
  readonly embedded: readonly Buffer[];
  /** A critical subpacket or notation that is not understood, in either area. */
  readonly criticalUnknown: string | null;
}

const SUB = {
  created: 2,
  expires: 3,
  keyExpires: 9,
  revoker: 12,
  issuer: 16,
  notation: 20,
  keyFlags: 27,
  reason: 29,
  embedded: 32,
  issuerFingerprint: 33,
} as const;

/** The subpacket types that are either enforced or safe to ignore. */
const KNOWN_SUBPACKETS: ReadonlySet<number> = new Set([
  2, 3, 4, 7, 9, 11, 12, 16, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 32, 33, 34,
]);

/** Reads the fields of a signature packet's body; throws Error unless it is a well-formed version 4 signature. */
export function readSignature(body: Buffer): SignatureFields {
  const version = body[0] ?? 0;
  if (version !== 4) throw new Error(`signature version ${version}`);
  if (body.length < 10) throw new Error('truncated signature');
  const hashedLength = body.readUInt16BE(4);
  const hashed = splitSubpackets(body, 6, hashedLength);
  const unhashedOffset = 6 + hashedLength;
  const unhashedLength = readUint(body, unhashedOffset, 2);
  const unhashed = splitSubpackets(body, unhashedOffset + 2, unhashedLength);
  if (unhashedOffset + 2 + unhashedLength + 2 > body.length) throw new Error('truncated signature');

  const values = (type: number) => hashed.filter((subpacket) => subpacket.type === type).map(({ value }) => value);
  const both = [...hashed, ...unhashed];
  const created = values(SUB.created);
  return {
    body,
    version,
    type: body[1]!,
    keyAlgorithm: body[2]!,
    hashAlgorithm: body[3]!,
    created: created.length === 1 && created[0]!.length === 4 ? created[0]!.readUInt32BE() : null,
    expiresAfter: readDuration(values(SUB.expires)),
    keyExpiresAfter: readDuration(values(SUB.keyExpires)),
    keyFlags: values(SUB.keyFlags)[0]?.[0] ?? null,
    issuerIds: both
      .filter(({ type, value }) => type === SUB.issuer && value.length === 8)
      .map(({ value }) => value.toString('hex')),
    issuerFingerprints: both
      .filter(({ type, value }) => type === SUB.issuerFingerprint && value[0] === 4 && value.length === 21)
      .map(({ value }) => value.toString('hex', 1)),
    revocationReason: values(SUB.reason)[0]?.[0] ?? null,
    namesDesignatedRevoker: values(SUB.revoker).length > 0,
    embedded: both.filter(({ type }) => type === SUB.embedded).map(({ value }) => value),
    criticalUnknown: findCritical(both),
  };
}

interface Subpacket {
  readonly type: number;
  readonly isCritical: boolean;
  readonly value: Buffer;
}

function splitSubpackets(body: Buffer, start: number, length: number): Subpacket[] {
  const end = start + length;
  if (end > body.length) throw new Error('truncated subpackets');
  const area = body.subarray(0, end);
  const subpackets: Subpacket[] = [];
  let offset = start;
  while (offset < end) {
    const [size, next] = readSubpacketLength(area, offset);
    if (size === 0 || next + size > end) throw new Error('malformed subpacket');
    const head = area[next]!;
    subpackets.push({
      type: head & 0x7f,
      isCritical: (head & 0x80) !== 0,
      value: area.subarray(next + 1, next + size),
    });
    offset = next + size;
  }
  return subpackets;
}

/** Subpackets have no partial lengths: 192 to 254 start a two-octet length. */
function readSubpacketLength(bytes: Buffer, offset: number): [length: number, next: number] {
  const first = readUint(bytes, offset, 1);
  if (first < 192) return [first, offset + 1];
  if (first < 255) return [((first - 192) << 8) + readUint(bytes, offset + 1, 1) + 192, offset + 2];
  return [readUint(bytes, offset + 1, 4), offset + 5];
}

/** Returns the shortest duration, or null if there is none. In OpenPGP, zero means no expiry. */
function readDuration(values: readonly Buffer[]): number | null {
  const durations = values
    .filter((value) => value.length === 4)
    .map((value) => value.readUInt32BE())
    .filter((value) => value !== 0);
  return durations.length === 0 ? null : Math.min(...durations);
}

function findCritical(subpackets: readonly Subpacket[]): string | null {
  for (const { type, isCritical } of subpackets) {
    if (isCritical && type === SUB.notation) return 'notation';
    if (isCritical && !KNOWN_SUBPACKETS.has(type)) return `subpacket ${type}`;
  }
  return null;
}

/** Version 4 fingerprint of a key packet's body: 40 lower-case hex. */
export function fingerprintV4(body: Buffer): string {
  const length = Buffer.alloc(2);
  length.writeUInt16BE(body.length & 0xffff);
  return createHash('sha1').update(Buffer.of(0x99)).update(length).update(body).digest('hex');
}

/** One key of a keyring, as packets; nothing is verified yet. */
export interface KeyBlock {
  readonly primary: Buffer;
  readonly direct: readonly Buffer[];
  readonly users: readonly { readonly id: Buffer; readonly signatures: readonly Buffer[] }[];
  readonly subkeys: readonly { readonly body: Buffer; readonly signatures: readonly Buffer[] }[];
}

export interface KeyringPackets {
  readonly blocks: readonly KeyBlock[];
  /** All key revocations in the keyring, and any signatures that precede the first key. */
  readonly loose: readonly Buffer[];
}

/** Reads a keyring: armored (several blocks), binary, or a GnuPG keybox. Throws Refusal `bad-keyring`. */
export function readKeyring(content: Uint8Array): KeyringPackets {
  const bytes = Buffer.from(content.buffer, content.byteOffset, content.byteLength);
  try {
    const blocks: KeyBlock[] = [];
    const loose: Buffer[] = [];
    for (const sequence of splitKeyring(bytes)) groupPackets(splitPackets(sequence), blocks, loose);
    return { blocks, loose };
  } catch (error) {
    throw new Refusal('bad-keyring', getErrorMessage(error));
  }
}

function splitKeyring(bytes: Buffer): Buffer[] {
  if (bytes.length === 0) return [];
  if (bytes.length >= 32 && bytes[4] === 1 && bytes.toString('latin1', 8, 12) === 'KBXf') return splitKeybox(bytes);
  if ((bytes[0]! & 0x80) !== 0 && bytes[0] !== 0xef) return [bytes];
  return splitArmoredKeyring(bytes.toString('latin1'));
}

function splitArmoredKeyring(text: string): Buffer[] {
  const lines = text.split('\n').map((line) => line.replace(/[ \t\r]+$/, ''));
  const sequences: Buffer[] = [];
  let start = -1;
  lines.forEach((line, index) => {
    if (/^-----BEGIN PGP PRIVATE KEY BLOCK-----/.test(line)) throw new Error('the keyring contains a private key');
    if (line === '-----BEGIN PGP PUBLIC KEY BLOCK-----') {
      if (start >= 0) throw new Error('nested armor blocks');
      start = index;
    } else if (line === '-----END PGP PUBLIC KEY BLOCK-----') {
      if (start < 0) throw new Error('END without BEGIN');
      sequences.push(decodePgpBody(withoutHeaders(lines.slice(start + 1, index)), { strict: false }));
      start = -1;
    }
  });
  if (start >= 0) throw new Error('armor without END');
  if (sequences.length === 0 && text.trim() !== '') throw new Error('neither armored nor binary OpenPGP keys');
  return sequences;
}

/** Drops the armor headers. The keyring is a trusted local file, so any header is acceptable. */
function withoutHeaders(lines: readonly string[]): readonly string[] {
  const blank = lines.indexOf('');
  return blank < 0 ? lines : lines.slice(blank);
}

/** Extracts the keys of a GnuPG keybox. Each blob has a length, a type, and the offset and length of its key. */
function splitKeybox(bytes: Buffer): Buffer[] {
  const sequences: Buffer[] = [];
  let offset = 0;
  while (offset < bytes.length) {
    const length = readUint(bytes, offset, 4);
    if (length < 5 || offset + length > bytes.length) throw new Error('truncated keybox');
    const blob = bytes.subarray(offset, offset + length);
    const isKey = blob[4] === 2;
    const isEphemeral = isKey && (readUint(blob, 6, 2) & 2) !== 0;
    if (isKey && !isEphemeral) {
      const keyOffset = readUint(blob, 8, 4);
      const keyLength = readUint(blob, 12, 4);
      if (keyOffset + keyLength > blob.length) throw new Error('truncated keybox');
      sequences.push(blob.subarray(keyOffset, keyOffset + keyLength));
    }
    offset += length;
  }
  return sequences;
}

/** Trust, marker and padding packets. */
const IGNORED_TAGS: ReadonlySet<number> = new Set([PACKET_TAG.trust, 10, 21]);

function isKeyRevocation(body: Buffer): boolean {
  return body[0] === 3 ? body[2] === 0x20 : body[1] === 0x20;
}

function groupPackets(packets: readonly OpenPgpPacket[], blocks: KeyBlock[], loose: Buffer[]): void {
  let block: {
    primary: Buffer;
    direct: Buffer[];
    users: { id: Buffer; signatures: Buffer[] }[];
    subkeys: { body: Buffer; signatures: Buffer[] }[];
  } | null = null;
  let signatures = loose;
  for (const { tag, body } of packets) {
    if (tag === PACKET_TAG.secretKey || tag === PACKET_TAG.secretSubkey)
      throw new Error('the keyring contains a secret key');
    if (tag === PACKET_TAG.publicKey) {
      block = { primary: body, direct: [], users: [], subkeys: [] };
      blocks.push(block);
      signatures = block.direct;
    } else if (tag === PACKET_TAG.signature) {
      signatures.push(body);
      // A revocation certificate applies at any position, even after a subkey or before the first key.
      if (signatures !== loose && isKeyRevocation(body)) loose.push(body);
    } else if (tag === PACKET_TAG.userId && block) {
      block.users.push({ id: body, signatures: [] });
      signatures = block.users.at(-1)!.signatures;
    } else if (tag === PACKET_TAG.publicSubkey && block) {
      block.subkeys.push({ body, signatures: [] });
      signatures = block.subkeys.at(-1)!.signatures;
    } else if (IGNORED_TAGS.has(tag)) {
      // These packets do not affect verification.
    } else if (tag === PACKET_TAG.userAttribute && block) {
      signatures = []; // Signatures on photo IDs are discarded.
    } else {
      throw new Error(`unexpected packet type ${tag} in the keyring`);
    }
  }
}

export const SIGNATURE_TYPE = {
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
