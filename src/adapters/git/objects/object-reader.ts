// The interface for reading git objects. Every reader verifies the hash, which detects corruption and tampering.
import { createHash } from 'node:crypto';
import { Fault } from '../../../core/fault.ts';

export interface GitObject {
  readonly type: 'commit' | 'tree' | 'blob' | 'tag';
  readonly bytes: Uint8Array;
}

export interface UnverifiedObject {
  readonly type: string;
  readonly bytes: Uint8Array;
}

/** The cause of a Fault for an object with a wrong hash or an unknown type. It keeps the content for diagnosis. */
export class InvalidObjectError extends Error {
  readonly object: UnverifiedObject;

  constructor(message: string, object: UnverifiedObject) {
    super(message);
    this.object = object;
  }
}

export interface ObjectReader {
  /** Throws GIT_OBJECT_MISSING, GIT_TOO_LARGE above `maxBytes`, or GIT_UNREACHABLE for a transient read failure. */
  read(oid: string, maxBytes: number): Promise<GitObject>;
  close(): Promise<void>;
}

const OID = /^[0-9a-f]{40}$/;

export function isOid(text: string): boolean {
  return OID.test(text);
}

/** Accepts only a full object ID, because a prefix could be ambiguous and other text could name a ref. */
export function requireOid(text: string): string {
  if (!isOid(text)) throw new Fault('GIT_OBJECT_MISSING', `${JSON.stringify(text.slice(0, 80))} is not an object id`);
  return text;
}

/** Throws GIT_REFUSED for an object of another type. */
export async function readBlob(reader: ObjectReader, oid: string, maxBytes: number): Promise<Uint8Array> {
  const { type, bytes } = await reader.read(oid, maxBytes);
  if (type !== 'blob') throw new Fault('GIT_REFUSED', `${oid} is a ${type}, not a file`, { data: { oid } });
  return bytes;
}

export function createMissingObjectFault(oid: string): Fault {
  return new Fault('GIT_OBJECT_MISSING', `the mirror has no object ${oid}`, { data: { oid } });
}

/** The data has no `oid` field, which is how callers tell a damaged object from an absent one. */
export function createDamagedObjectFault(oid: string, cause?: unknown): Fault {
  return new Fault('GIT_OBJECT_MISSING', `object ${oid} is damaged in the mirror`, { data: { damaged: oid }, cause });
}

export function createOversizedObjectFault(oid: string, sizeBytes: number, maxBytes: number): Fault {
  return new Fault('GIT_TOO_LARGE', `object ${oid} has ${sizeBytes} bytes; the limit is ${maxBytes}`, {
    data: { oid, sizeBytes, maxBytes },
  });
}

/** Throws GIT_OBJECT_MISSING if the content does not hash to `oid`. */
export function verifyObjectHash(oid: string, type: string, bytes: Uint8Array): GitObject {
  if (type !== 'commit' && type !== 'tree' && type !== 'blob' && type !== 'tag') {
    throw createDamagedObjectFault(oid, new InvalidObjectError('unknown object type', { type, bytes }));
  }
  const actual = createHash('sha1').update(`${type} ${bytes.length}\0`).update(bytes).digest('hex');
  if (actual !== oid) throw createDamagedObjectFault(oid, new InvalidObjectError('hash mismatch', { type, bytes }));
  return { type, bytes };
}
