// Checks a configured SSH key before ssh starts, which would only warn and then try other keys.
import { access, constants, readFile, stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { cleanEnvironment, run } from './run.ts';

const LOAD_MS = 20_000;
const MAX_KEY_BYTES = 64 * 1024;
const OPENSSH_KEY = /-----BEGIN OPENSSH PRIVATE KEY-----\s+([A-Za-z0-9+/\s]{44})/;
/** The start of an unencrypted key in OpenSSH's format: its magic, and the cipher `none` after its length. */
const UNENCRYPTED_START = 'openssh-key-v1\0\0\0\0\x04none';

/** Returns why ssh cannot load a private key with this text by itself, or null. */
export function findKeyObstacle(text: string): 'crlf' | 'passphrase' | null {
  // OpenSSL, which reads the older PEM formats, accepts CRLF.
  if (text.includes('-----BEGIN OPENSSH PRIVATE KEY-----\r\n')) return 'crlf';
  const start = Buffer.from(OPENSSH_KEY.exec(text)?.[1] ?? '', 'base64').toString('latin1');
  if (start.startsWith('openssh-key-v1\0')) return start.startsWith(UNENCRYPTED_START) ? null : 'passphrase';
  return /^(?:Proc-Type: 4,ENCRYPTED|-----BEGIN ENCRYPTED PRIVATE KEY-----)/m.test(text) ? 'passphrase' : null;
}

/** Returns the public half that a private key in OpenSSH's format holds unencrypted, or null for any other text. */
export function extractPublicKey(text: string): Buffer | null {
  const bytes = Buffer.from(/-----BEGIN OPENSSH PRIVATE KEY-----([^-]+)/.exec(text)?.[1] ?? '', 'base64');
  const skipField = (offset: number): number =>
    offset + 4 + (offset + 4 <= bytes.length ? bytes.readUInt32BE(offset) : 0);
  // The cipher, the key derivation, its options and the number of keys come first.
  const start = skipField(skipField(skipField('openssh-key-v1\0'.length))) + 4;
  return skipField(start) <= bytes.length ? bytes.subarray(start + 4, skipField(start)) : null;
}

/** Returns what to do about a key with CRLF, or null if the installed version of OpenSSH loads it all the same. */
export async function explainCrlf(path: string): Promise<string | null> {
  const input = {
    program: 'ssh-keygen',
    args: ['-y', '-P', '', '-f', resolve(path)],
    cwd: '/',
    env: cleanEnvironment(),
  };
  if ((await run({ ...input, deadlineMs: LOAD_MS }).catch(() => null))?.exitCode === 0) return null;
  return `has Windows line endings (CRLF), which ssh cannot read; convert it with \`sed -i 's/\\r$//' ${path}\``;
}

/** Returns why the file cannot be a key, or null. With `hasAgent`, an agent may hold the unlocked key. */
export async function findKeyFileProblem(path: string, { hasAgent = false } = {}): Promise<string | null> {
  try {
    await access(path, constants.R_OK);
    const stats = await stat(path);
    if (!stats.isFile()) return 'is not a file';
    const obstacle = stats.size > MAX_KEY_BYTES ? null : findKeyObstacle(await readFile(path, 'utf8'));
    if (obstacle === 'crlf') return await explainCrlf(path);
    if (obstacle === null || hasAgent) return null;
    return `has a passphrase, which a service cannot enter; use a key without one, or remove it with \`ssh-keygen -p -f ${path}\``;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === 'ENOENT' ? 'does not exist' : `cannot be read: ${code}`;
  }
}
