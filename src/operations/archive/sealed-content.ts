// Encrypts and decrypts one host file of an archive, to the same recipients as its vault values.

import { Fault } from '../../core/fault.ts';
import { MIN_FILE_SECRET_LENGTH } from '../../core/render/secrets/secret-values.ts';
import type { Dependencies } from '../dependencies.ts';

interface SealedContent {
  readonly base64: string;
  /** The whole file is one secret, to be redacted. */
  readonly isSecret: boolean;
  /** Marks a secret or config that a Compose stack mounts by its absolute path. */
  readonly isMounted?: true | undefined;
  /**
   * A random value that goes into the commit that a restore builds from the archive. Without it, that commit's public
   * ID could confirm a guess of the file's content.
   */
  readonly salt: string;
}

export async function sealContent(
  { envelope, archives }: Dependencies,
  bytes: Uint8Array,
  isSecret: boolean,
  isMounted?: true,
): Promise<Uint8Array> {
  if (!envelope) throw new Fault('USAGE', 'cannot seal host files: there is no age identity');
  const recipients = [...new Set([await envelope.recipient(), ...(archives?.recipients ?? [])])];
  const content: SealedContent = {
    base64: Buffer.from(bytes).toString('base64'),
    isSecret,
    isMounted,
    salt: crypto.randomUUID(),
  };
  return Buffer.from(await envelope.seal(recipients, JSON.stringify(content)));
}

/** Throws VAULT_KEY_WRONG if this controller is not a recipient. */
export async function openContent(
  { envelope, hide }: Pick<Dependencies, 'envelope' | 'hide'>,
  path: string,
  ciphertext: Buffer,
): Promise<{ readonly bytes: Buffer; readonly salt: string; readonly isMounted: boolean }> {
  if (!envelope) throw new Fault('VAULT_KEY_WRONG', `cannot open the archived ${path}: there is no age identity`);
  let content: Partial<SealedContent> | null = null;
  try {
    content = JSON.parse(await envelope.open(ciphertext.toString()));
  } catch (cause) {
    if (cause instanceof Fault)
      throw new Fault(cause.code, `cannot open the archived ${path}: ${cause.message}`, { cause });
    if (!(cause instanceof SyntaxError)) throw cause;
  }
  if (typeof content?.base64 !== 'string' || typeof content.salt !== 'string')
    throw new Fault('ARCHIVE_INVALID', `the sealed file ${path} is malformed`);
  const bytes = Buffer.from(content.base64, 'base64');
  const secret = content.isSecret ? bytes.toString().trim() : '';
  if (secret.length >= MIN_FILE_SECRET_LENGTH) hide(secret);
  return { bytes, salt: content.salt, isMounted: content.isMounted === true };
}
