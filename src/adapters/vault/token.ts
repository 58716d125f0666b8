// Reads the token for an external vault from a file, which an agent may renew, or from the environment.

import { Fault } from '../../core/fault.ts';
import { readSmallFile } from '../files/small-file.ts';

const MAX_BYTES = 16 * 1024;

/** Throws VAULT_DENIED if there is no valid token. Errors never quote the content. */
export async function readToken(file: string | undefined, env: string | undefined): Promise<string> {
  const source = file ?? 'WINDLASS_VAULT_TOKEN';
  const tokenFault = (problem: string): Fault =>
    new Fault('VAULT_DENIED', `cannot load the vault token: ${source} ${problem}`, { data: { from: source } });
  const text = file === undefined ? env : await readSmallFile(file, MAX_BYTES, tokenFault);
  if (text === undefined || text === '')
    throw tokenFault('is empty or not set; set vault.tokenFile or WINDLASS_VAULT_TOKEN');
  const token = text.trim();
  if (!/^[\x21-\x7e]+$/.test(token)) throw tokenFault('must contain exactly one token');
  return token;
}
