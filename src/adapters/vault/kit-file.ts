// Encrypts and decrypts a recovery kit: an armored age file, which a password manager can hold as text.
import { Fault, getErrorMessage } from '../../core/fault.ts';
import type { KitLock } from '../../ports/installation.ts';
import { decryptWithAge, encryptWithAge } from './age.ts';
import { keepVisible, tryOtherSpellings } from './passphrase-spellings.ts';

export interface KitKeys {
  /** Called only if the kit has a passphrase. */
  askPassphrase(): Promise<string>;
  /** The text of an age key file. */
  readonly identity: string | undefined;
}

export async function encryptKit(text: string, lock: KitLock): Promise<string> {
  if ('recipients' in lock) return encryptWithAge(lock.recipients, text);
  const age = await import('age-encryption');
  const encrypter = new age.Encrypter();
  encrypter.setPassphrase(keepVisible(lock.passphrase));
  return age.armor.encode(await encrypter.encrypt(text));
}

/** Throws KIT_INVALID or KIT_KEY_WRONG. `path` is for messages. */
export async function decryptKit(armored: string, path: string, keys: KitKeys): Promise<string> {
  const age = await import('age-encryption');
  const damaged = (): Fault => new Fault('KIT_INVALID', `${path} is incomplete, damaged or not a recovery kit`);
  const locked = (problem: string): Fault => new Fault('KIT_KEY_WRONG', `cannot decrypt ${path}: ${problem}`);
  let bytes: Uint8Array;
  try {
    bytes = age.armor.decode(armored);
  } catch {
    throw damaged();
  }
  if (Buffer.from(bytes.subarray(0, 40)).includes('\n-> scrypt ')) {
    const decrypter = new age.Decrypter();
    const passphrase = await keys.askPassphrase();
    decrypter.addPassphrase(keepVisible(passphrase));
    decrypter.addIdentity(tryOtherSpellings(passphrase));
    return decrypter.decrypt(bytes, 'text').catch((error: unknown) => {
      throw /no identity matched/.test(getErrorMessage(error)) ? locked('the passphrase is wrong') : damaged();
    });
  }
  if (keys.identity === undefined) throw locked('it is encrypted to an age key; name the key file with --identity');
  const identities = keys.identity.match(/^AGE-SECRET-KEY-[0-9A-Z-]+/gm);
  if (identities === null) throw locked('the file of --identity holds no age key (AGE-SECRET-KEY-1…)');
  try {
    for (const identity of identities) await age.identityToRecipient(identity);
  } catch {
    // Omit the cause, because its message may quote the key.
    throw locked('the key in the file of --identity is invalid; check it for a mistyped character');
  }
  const plain = await decryptWithAge(identities, armored).catch(() => Promise.reject(damaged()));
  if (plain === null) throw locked('it is not encrypted to the key in the file of --identity');
  return Buffer.from(plain).toString('utf8');
}
