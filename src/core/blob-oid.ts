// Computes the object ID that git gives to a file's content.
import { createHash } from 'node:crypto';

export const computeBlobOid = (bytes: Uint8Array): string =>
  createHash('sha1').update(`blob ${bytes.length}\0`).update(bytes).digest('hex');
