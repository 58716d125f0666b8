// Decrypts a file that a stack uses, or stops the stack with a diagnostic.

import { basename } from 'node:path';
import { COMPOSE_WORDINGS } from '../../core/compose/compose-wordings.ts';
import { Fault } from '../../core/fault.ts';
import type { Diagnostic } from '../../core/spec/diagnostic.ts';
import { detectEncryption, detectSopsFormat, type Encryption } from '../../core/spec/encrypted-file.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { hasWording } from '../../core/wording.ts';
import type { Resolution } from '../resolve/resolution.ts';
import { decryptFile } from './plaintext.ts';

export interface EncryptedFile {
  /** The path in the repository, or the absolute path of a host file. */
  readonly name: string;
  readonly bytes: Uint8Array;
  readonly encryption: Encryption;
}

const OPT_OUT = '; if the service decrypts the file itself, give it `x-windlass: { decrypt: false }`';

export async function decodeEnvFile(
  resolution: Resolution,
  name: string,
  bytes: Uint8Array,
): Promise<Uint8Array | null> {
  const encryption = detectEncryption(name, bytes);
  if (encryption === null) return null;
  return (await decryptOrBlock(resolution, { name, bytes, encryption }, 'env')) ?? withPlaceholders(name, bytes);
}

/**
 * Replaces each encrypted value of a dotenv file with a placeholder. The names are readable without the key, so a stack
 * whose file cannot be decrypted can still be rendered and validated.
 */
function withPlaceholders(name: string, bytes: Uint8Array): Uint8Array {
  if (detectSopsFormat(name, bytes) !== 'dotenv') return new Uint8Array();
  const variables = Buffer.from(bytes)
    .toString()
    .replace(/^(sops_|#).*/gm, '');
  return Buffer.from(variables.replace(/=ENC\[AES256_GCM,.*/g, '=unknown-encrypted-value'));
}

/** Returns the plaintext. If the file cannot be decrypted, it blocks the stack with a diagnostic and returns null. */
export async function decryptOrBlock(
  resolution: Resolution,
  { name, bytes, encryption }: EncryptedFile,
  use: 'env' | 'mount',
): Promise<Uint8Array | null> {
  const block = (code: string, summary: string, help: string): null => {
    const place = { file: name, line: 0, column: 0 };
    resolution.block({ code, summary, help: use === 'mount' ? help + OPT_OUT : help, place });
    return null;
  };
  const invalid = (summary: string): null =>
    block('SOPS_INVALID', summary, 'encrypt the plaintext again with `sops --encrypt --age RECIPIENT`');
  if (encryption === 'sops-without-metadata') return invalid(`${name} has SOPS values, but no readable SOPS metadata`);
  if (encryption !== 'sops')
    return block(
      'FILE_ENCRYPTED',
      `${name} is encrypted with ${encryption}, which Windlass cannot decrypt`,
      'encrypt it with SOPS and age, or remove it from git and keep the plaintext in the overlay',
    );
  try {
    const plaintext = await decryptFile(resolution.deps, name, bytes, (value, pointer) =>
      resolution.hide(value, `secret ${name}#${pointer}`),
    );
    return detectEncryption(name, plaintext) === null ? plaintext : invalid(`${name} is encrypted twice`);
  } catch (error) {
    if (error instanceof Fault && error.code === 'SECRET_REFUSED') return invalid(error.message);
    if (error instanceof Fault && error.code === 'VAULT_KEY_WRONG')
      return block('SOPS_KEY_MISSING', error.message, 'the stack can be deployed only where that key is available');
    throw error;
  }
}

/**
 * `validate` runs in CI, which should not hold the production key, so a missing key is only a warning there. If Compose
 * interpolates from the file, errors that its unknown values may have caused are warnings too.
 */
export function tolerateMissingKeys(
  { layout }: LoadedStack,
  diagnostics: readonly Diagnostic[],
): readonly Diagnostic[] {
  const envFiles = ['.env', ...(layout.kind === 'compose' ? (layout.envFiles ?? []) : [])].map((path) =>
    basename(path),
  );
  const lacksVariables = diagnostics.some(
    ({ code, place }) => code === 'SOPS_KEY_MISSING' && envFiles.includes(basename(place?.file ?? '')),
  );
  return diagnostics.map((diagnostic) => {
    const { code, summary } = diagnostic;
    if (code === 'SOPS_KEY_MISSING') return { ...diagnostic, severity: 'warning' };
    const isUnknownKey = code === 'COMPOSE_INVALID' && hasWording(COMPOSE_WORDINGS.unknownKey, summary);
    if (!lacksVariables || isUnknownKey || code === 'SOPS_INVALID' || code === 'FILE_ENCRYPTED') return diagnostic;
    return {
      ...diagnostic,
      severity: 'warning',
      help: 'this may depend on encrypted variables: validate with the key',
    };
  });
}
