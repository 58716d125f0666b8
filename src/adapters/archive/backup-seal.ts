// Compresses, encrypts and signs the controller's own backups. age does not authenticate the sender, so anyone who knows
// the recipient could encrypt a backup. Only the signature shows that the controller made it.
import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { Fault } from '../../core/fault.ts';
import type { BackupSeal } from '../../ports/installation.ts';
import { decryptWithAge, deriveAgeRecipient, encryptToBytes } from '../vault/age.ts';
import type { AgeIdentitySource } from '../vault/identity.ts';
import { findSigner, type SigningKey } from './signing.ts';

/**
 * Prefixes the bytes that are signed for a controller backup. The same key signs the archives of stacks, whose content
 * anyone who can push decides, so the signature of such an archive must not pass for that of a controller backup.
 */
const withContext = (bytes: Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.from('windlass-controller-backup-v1\0'), bytes]);

export function createBackupSeal(key: () => SigningKey, identity: AgeIdentitySource): BackupSeal {
  return {
    sign: (bytes) => key().sign(withContext(bytes)),
    isAuthentic: (bytes, signature) => findSigner(withContext(bytes), signature, [key().publicKey]) !== null,
    seal: async (text) =>
      encryptToBytes([await deriveAgeRecipient(await identity.readOrCreate())], await promisify(gzip)(text)),
    async open(sealed) {
      const plain = await decryptWithAge([await identity.readOrCreate()], Buffer.from(sealed).toString('latin1'));
      if (plain === null) throw new Fault('ARCHIVE_KEY_WRONG', 'the backup is encrypted to another age key');
      return (await promisify(gunzip)(plain)).toString('utf8');
    },
  };
}
