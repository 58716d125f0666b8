// Creates age keys and encrypted stores for tests.
import { generateX25519Identity, identityToRecipient } from 'age-encryption';
import { EncryptedObjects } from '../../../../src/adapters/archive/encryption/encrypted-objects.ts';
import { deriveNameKey } from '../../../../src/adapters/archive/encryption/key-file.ts';
import { toEncryptedKey } from '../../../../src/adapters/archive/encryption/layout.ts';
import type { RemoteObjects } from '../../../../src/adapters/archive/remote/remote-objects.ts';

export interface AgeKey {
  readonly identity: string;
  readonly recipient: string;
}

export async function generateAgeKey(): Promise<AgeKey> {
  const identity = await generateX25519Identity();
  return { identity, recipient: await identityToRecipient(identity) };
}

/** A null `key` stands for a controller that has no age key yet. */
export const encryptObjects = (objects: RemoteObjects, key: AgeKey | null, recipients: readonly AgeKey[] = []) =>
  new EncryptedObjects(objects, {
    identity: {
      source: 'age.key',
      readConfigured: async () => key?.identity ?? null,
      readOrCreate: async () => key?.identity ?? Promise.reject(new Error('no key may be created')),
    },
    recipients: recipients.map(({ recipient }) => recipient),
    redactor: { add: () => {} },
  });

/** Returns the key of an object in a store that `creator` created. */
export const locateEncrypted = (creator: AgeKey, plainKey: string): string =>
  toEncryptedKey(Buffer.from(deriveNameKey(creator.identity), 'hex'), plainKey);
