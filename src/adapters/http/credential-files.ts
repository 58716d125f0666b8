// Reads tokens and CA certificates from files, which can be replaced while the controller runs.

import { X509Certificate } from 'node:crypto';
import { Fault } from '../../core/fault.ts';
import { readSmallFile } from '../files/small-file.ts';

const MAX_TOKEN_BYTES = 16 * 1024;
const MAX_CA_BYTES = 1024 * 1024;

/** Throws FORGE_DENIED, whose message never includes the content. */
export async function readTokenFile(path: string): Promise<string> {
  const createFault = (reason: string): Fault => new Fault('FORGE_DENIED', `the forge's token file ${path} ${reason}`);
  const token = (await readSmallFile(path, MAX_TOKEN_BYTES, createFault)).trim();
  if (token === '') throw createFault('is empty');
  return token;
}

/** Reads a file of CA certificates. `createError` gets a reason that is worded to follow the file's name. */
export async function readCaFile(path: string, createError: (reason: string) => Error): Promise<string> {
  const pem = await readSmallFile(path, MAX_CA_BYTES, createError);
  if (!hasCertificate(pem)) throw createError('contains no PEM certificate');
  return pem;
}

/**
 * Whether the text contains a PEM certificate. Node.js would silently ignore other content in a CA file, and then
 * report an unknown issuer.
 */
export function hasCertificate(pem: string): boolean {
  try {
    new X509Certificate(pem);
    return true;
  } catch {
    return false;
  }
}
