// Opens the recovery kits whose passphrase has invisible characters. Versions up to 0.3.0 encrypted a kit with the
// whole content of the passphrase file, except for its last line break.
import { createDecipheriv, scrypt } from 'node:crypto';
import type { Identity } from 'age-encryption';

const BYTE_ORDER_MARK = '\ufeff';
const FILE_KEY_BYTES = 16;

/**
 * Removes a byte-order mark and white space around a passphrase. An editor does not show them, so nobody would type
 * them.
 */
export const keepVisible = (passphrase: string): string => passphrase.trim() || passphrase;

/** Lists the passphrase with the invisible characters that editors commonly add to a file, the most likely first. */
function listOtherSpellings(given: string): ReadonlySet<string> {
  const visible = keepVisible(given);
  const endings = ['', '\n', '\r\n', '\n\n', '\r\n\r\n'];
  const spellings = new Set([
    given,
    ...endings.flatMap((ending) => [visible + ending, BYTE_ORDER_MARK + visible + ending]),
    ...[' ', '\r'].map((ending) => visible + ending),
    ...['\n', '\r\n'].map((start) => start + visible),
    // Windows PowerShell writes UTF-16, which those versions read as UTF-8.
    Buffer.from(`${BYTE_ORDER_MARK}${visible}\r\n`, 'utf16le').toString('utf8'),
  ]);
  spellings.delete(visible);
  return spellings;
}

/**
 * Returns an age identity that tries each other spelling with Node's scrypt, which is three times as fast as that of the
 * age library. Add it after the visible passphrase, so that the library has checked the stanza and its work factor.
 */
export const tryOtherSpellings = (given: string): Identity => ({
  async unwrapFileKey([stanza]): Promise<Uint8Array | null> {
    if (stanza?.args[0] !== 'scrypt') return null;
    const [, encodedSalt = '', workFactor] = stanza.args;
    const salt = Buffer.concat([Buffer.from('age-encryption.org/v1/scrypt'), Buffer.from(encodedSalt, 'base64')]);
    for (const spelling of listOtherSpellings(given)) {
      const fileKey = openFileKey(stanza.body, await deriveKey(spelling, salt, 2 ** Number(workFactor)));
      if (fileKey) return fileKey;
    }
    return null;
  },
});

const deriveKey = (passphrase: string, salt: Buffer, cost: number): Promise<Buffer> =>
  new Promise((resolve, reject) =>
    scrypt(passphrase, salt, 32, { N: cost, r: 8, p: 1, maxmem: 2_048 * cost }, (error, key) =>
      error ? reject(error) : resolve(key),
    ),
  );

/** Returns null if the key is wrong. */
function openFileKey(body: Uint8Array, key: Buffer): Uint8Array | null {
  const decipher = createDecipheriv('chacha20-poly1305', key, Buffer.alloc(12), { authTagLength: 16 });
  decipher.setAuthTag(body.subarray(FILE_KEY_BYTES));
  try {
    return Buffer.concat([decipher.update(body.subarray(0, FILE_KEY_BYTES)), decipher.final()]);
  } catch {
    return null;
  }
}
