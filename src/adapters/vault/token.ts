// Reads the token for an external vault from a file, which an agent may renew, or from the environment.
import { closeSync, constants, fstatSync, openSync, readFileSync } from 'node:fs';
import { Fault } from '../../core/fault.ts';

const MAX_BYTES = 16 * 1024;

/** Throws VAULT_DENIED if there is no valid token. Errors never quote the content. */
export function readToken(file: string | undefined, env: string | undefined): string {
  const source = file ?? 'WINDLASS_VAULT_TOKEN';
  const tokenFault = (problem: string): Fault =>
    new Fault('VAULT_DENIED', `cannot load the vault token: ${source} ${problem}`, { data: { from: source } });
  const text = file === undefined ? env : readTokenFile(file, tokenFault);
  if (text === undefined || text === '')
    throw tokenFault('is empty or not set; set vault.tokenFile or WINDLASS_VAULT_TOKEN');
  const token = text.trim();
  if (!/^[\x21-\x7e]+$/.test(token)) throw tokenFault('must contain exactly one token');
  return token;
}

function readTokenFile(path: string, tokenFault: (problem: string) => Fault): string {
  let file: number;
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (error) {
    throw tokenFault(`cannot be read: ${(error as NodeJS.ErrnoException).code}`);
  }
  try {
    const stats = fstatSync(file);
    if (!stats.isFile()) throw tokenFault('is not a regular file');
    if (stats.size > MAX_BYTES) throw tokenFault('is too large for a token');
    return readFileSync(file, 'utf8');
  } finally {
    closeSync(file);
  }
}
