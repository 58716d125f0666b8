// Encrypts and decrypts armored age files. The library takes about 100 ms to load, so it is imported on first use.
import { Fault } from '../../core/fault.ts';
import type { Envelope } from '../../ports/vault.ts';
import type { AgeIdentitySource } from './identity.ts';

const ARMOR = '-----BEGIN AGE ENCRYPTED FILE-----';

/** Throws SECRET_REFUSED if a recipient is invalid. */
export async function encryptWithAge(recipients: readonly string[], text: string): Promise<string> {
  return (await import('age-encryption')).armor.encode(await encryptToBytes(recipients, text));
}

/** Like `encryptWithAge`, without the armor. */
export async function encryptToBytes(recipients: readonly string[], content: string | Uint8Array): Promise<Uint8Array> {
  const age = await import('age-encryption');
  const encrypter = new age.Encrypter();
  for (const recipient of recipients)
    try {
      encrypter.addRecipient(recipient);
    } catch (cause) {
      throw new Fault(
        'SECRET_REFUSED',
        `${JSON.stringify(recipient.slice(0, 80))} is not a valid age recipient (age1…)`,
        {
          cause,
        },
      );
    }
  return encrypter.encrypt(content);
}

/** Returns null if no identity matches. Throws a plain Error if the input is not a valid age file. */
export async function decryptWithAge(identities: readonly string[], ciphertext: string): Promise<Uint8Array | null> {
  const age = await import('age-encryption');
  const decrypter = new age.Decrypter();
  for (const identity of identities) decrypter.addIdentity(identity);
  const bytes = ciphertext.trimStart().startsWith(ARMOR)
    ? age.armor.decode(ciphertext)
    : Buffer.from(ciphertext, 'latin1');
  try {
    return await decrypter.decrypt(bytes);
  } catch (error) {
    if (error instanceof Error && /no identity matched/.test(error.message)) return null;
    throw error;
  }
}

export const generateAgeIdentity = async (): Promise<string> =>
  (await import('age-encryption')).generateX25519Identity();

/** Throws FILES_FAILED if the identity is invalid. The cause is omitted, because its message may quote the key. */
export async function deriveAgeRecipient(identity: string): Promise<string> {
  const age = await import('age-encryption');
  try {
    return await age.identityToRecipient(identity);
  } catch {
    throw new Fault('FILES_FAILED', 'the age key of this controller is invalid; check it for a mistyped character', {
      data: { cure: 'check WINDLASS_AGE_KEY or the key file of the vault' },
    });
  }
}

export function createAgeEnvelope(vaultIdentity: AgeIdentitySource): Envelope {
  return {
    recipient: async () => deriveAgeRecipient(await vaultIdentity.readOrCreate()),
    seal: encryptWithAge,
    async open(ciphertext, identity) {
      const key = identity === undefined ? await vaultIdentity.read() : vaultIdentity.parse(identity);
      if (key === null)
        throw new Fault(
          'VAULT_KEY_WRONG',
          `cannot decrypt the input: the vault has no key yet at ${vaultIdentity.source}`,
        );
      let bytes: Uint8Array | null;
      try {
        bytes = await decryptWithAge([key], ciphertext);
      } catch (cause) {
        throw new Fault('SECRET_REFUSED', 'the input is not a complete age file', { cause });
      }
      if (bytes === null)
        throw new Fault(
          'VAULT_KEY_WRONG',
          `cannot decrypt the input: it is not encrypted to ${await deriveAgeRecipient(key)}, the recipient of the given key`,
        );
      return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
    },
  };
}
