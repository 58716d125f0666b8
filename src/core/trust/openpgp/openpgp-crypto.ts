// Loads openpgp.js lazily and uses it only for the cryptography of single packets. It is asynchronous but does no I/O.

import { getErrorMessage } from '../../fault.ts';
import { bitLength } from '../ssh/ssh-key.ts';
import { fingerprintV4, type SignatureFields } from './openpgp-packet.ts';

/** RSA, RSA sign-only, ECDSA, EdDSA (legacy), Ed25519, Ed448. */
export const KEY_ALGORITHMS: ReadonlySet<number> = new Set([1, 3, 19, 22, 27, 28]);
export const DSA = 17;
/** SHA-256, SHA-384, SHA-512. */
export const HASH_ALGORITHMS: ReadonlySet<number> = new Set([8, 9, 10]);
const MIN_RSA_BITS = 2048;

export type OpenPgpLibrary = typeof import('openpgp');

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

export interface KeyMaterial {
  readonly fingerprint: string;
  readonly created: number;
  readonly packet: LibraryKey;
  /** Why the key is too weak to use, or null if it is strong enough. */
  readonly weakness: string | null;
}

let library: Promise<OpenPgpLibrary> | undefined;

export function loadOpenPgp(): Promise<OpenPgpLibrary> {
  library ??= import('openpgp');
  return library;
}

export async function readMaterial(openpgp: OpenPgpLibrary, body: Buffer): Promise<KeyMaterial> {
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

export function isIssuedBy(fields: SignatureFields, issuer: KeyMaterial): boolean {
  if (fields.issuerFingerprints.length > 0) return fields.issuerFingerprints.includes(issuer.fingerprint);
  return fields.issuerIds.includes(issuer.fingerprint.slice(-16));
}

export async function verifyPacket(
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
    const message = getErrorMessage(error);
    return /^(Signed digest did not match|Signature verification failed|Signature was not issued)/.test(message)
      ? 'bad'
      : 'unsupported';
  }
}
