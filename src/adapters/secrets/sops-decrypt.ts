// Decrypts whole SOPS files with the available age keys, and reports failures as Faults.
import { isUtf8 } from 'node:buffer';
import { Fault } from '../../core/fault.ts';
import { isSecretValue } from '../../core/render/secrets/secret-values.ts';
import type { SopsFiles } from '../../ports/secret-providers.ts';
import { decryptWithAge } from '../vault/age.ts';
import { SopsError } from './sops-document.ts';
import { type DecryptedSops, readSops, type SealedKey } from './sops-file.ts';
import { loadSopsKeys, type SopsKeysInput } from './sops-keys.ts';

const MAX_REDACTED_BYTES = 16 * 1024;

export function sopsFiles(input: SopsKeysInput): SopsFiles {
  return {
    async decrypt(path, bytes, onSecret) {
      const { content, values } = await decryptSops(input, path, bytes);
      for (const [pointer, value] of values) {
        if (value === null || value.length > MAX_REDACTED_BYTES || !isUtf8(value)) continue;
        const text = value.toString().trim();
        // Only values that look like secrets are registered for redaction. sops encrypts `true` and `postgres` too, and
        // redacting such words everywhere would make all output unreadable.
        const looksRandom = text.length >= 12 && /\d/.test(text) && /[a-z]/i.test(text) && !text.startsWith('/');
        if (value !== content && !looksRandom && !isSecretValue(pointer, text)) continue;
        input.redactor.add(text);
        onSecret?.(text, pointer);
      }
      return content;
    },
  };
}

/** Throws VAULT_KEY_WRONG when no key fits, and SECRET_REFUSED when the file is damaged or unsupported. */
export async function decryptSops(input: SopsKeysInput, path: string, bytes: Uint8Array): Promise<DecryptedSops> {
  try {
    const file = readSops(path, bytes);
    return file.decrypt(await decryptDataKey(input, path, file.keys));
  } catch (error) {
    if (!(error instanceof SopsError)) throw error;
    throw new Fault('SECRET_REFUSED', `cannot decrypt the SOPS file ${path}: ${error.message}`, { data: { path } });
  }
}

async function decryptDataKey(input: SopsKeysInput, path: string, keys: readonly SealedKey[]): Promise<Uint8Array> {
  const { identities, problems } = await loadSopsKeys(input);
  let isDamaged = false;
  // The recipient beside an entry is only a label, so every entry is tried.
  for (const { sealed } of identities.size === 0 ? [] : keys) {
    try {
      const dataKey = await decryptWithAge([...identities.values()], sealed);
      if (dataKey !== null) return dataKey;
    } catch {
      isDamaged = true;
    }
  }
  if (isDamaged) throw new SopsError('the data key for one of its age recipients is damaged');
  const recipients = keys.map(({ recipient }) => recipient);
  const found =
    identities.size === 0 ? 'no age key was found' : `the keys here are for ${[...identities.keys()].join(', ')}`;
  const reasons = [`it is encrypted to ${recipients.join(', ')}, but ${found}`, ...problems];
  throw new Fault(
    'VAULT_KEY_WRONG',
    `cannot decrypt the SOPS file ${path}: ${reasons.join('; ')}. Set SOPS_AGE_KEY_FILE, or add the recipient from \`windlass vault key\` with \`sops updatekeys\``,
    { data: { path, recipients } },
  );
}
