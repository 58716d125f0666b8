// Names configs and secrets after their content. Swarm cannot change their content, so new content needs a new name.
import { createHash, createHmac } from 'node:crypto';

/** Marks a config or secret that Windlass created, and therefore may remove. The value is its key. */
export const FILE_LABEL = 'dev.windlass.file';

const MAX_NAME_LENGTH = 64;
const DIGEST_LENGTH = 16;

export interface FileIdentity {
  /** The name that `docker stack deploy` would give the config or secret. */
  readonly plainName: string;
  /** Everything besides the content that tells two files apart, such as the namespace and the labels. */
  readonly definition: unknown;
  readonly bytes: Uint8Array;
  /** Keys the digest, so that a guess at the content cannot be checked against the name. Null if git shows `bytes`. */
  readonly salt: string | null;
}

/** The digest also covers the full plain name, so that shortening it cannot make two names equal. */
export function buildFileName({ plainName, definition, bytes, salt }: FileIdentity): string {
  const digest = (salt === null ? createHash('sha256') : createHmac('sha256', salt))
    .update(`${JSON.stringify([plainName, definition])}\0`)
    .update(bytes)
    .digest('hex');
  const prefix = plainName.replace(/[^\w.-]+/g, '-').replace(/^[^a-z0-9]+/i, '') || 'file';
  return `${prefix.slice(0, MAX_NAME_LENGTH - DIGEST_LENGTH - 1)}-${digest.slice(0, DIGEST_LENGTH)}`;
}
