// Where an archive keeps host files. They are ordinary file records below a reserved folder, so the manifest format is unchanged.

import { join } from 'node:path';
import type { TreeEntry } from '../state/listing.ts';

/** Marks a manifest file whose blob is age ciphertext. The rest of its path is a repository path. */
export const SEALED_PREFIX = '.windlass-sealed/';

/** The repository path that a restored stack has in place of an absolute host path. */
export const archivedHostPath = (absolutePath: string): string => join('.windlass-host', join('/', absolutePath));

/**
 * Reverses `archivedHostPath`: returns the original host path for a path below any `.windlass-host` folder, and null
 * for any other path.
 */
export const findHostPathOf = (path: string): string | null => /(?:^|\/)\.windlass-host(\/.*)$/.exec(path)?.[1] ?? null;

const REFERENCES = '.windlass-secrets/';

/** The sealed file with the value of a secret reference outside the vault. A long name is split into folders. */
export const archivedRefPath = (ref: string): string =>
  REFERENCES +
  Buffer.from(ref)
    .toString('base64url')
    .replace(/.{200}(?=.)/g, '$&./');

/** Reverses `archivedRefPath`, and returns null for any other path. */
export const findRefOf = (path: string): string | null =>
  path.startsWith(REFERENCES)
    ? Buffer.from(path.slice(REFERENCES.length).replaceAll('./', ''), 'base64url').toString()
    : null;

/** Holds the newer versions of sealed files, which waited to be deployed. No restored stack reads them. */
export const WAITING_PREFIX = '.windlass-waiting/';

/** Such an entry is no file of its stack, or a mount or build of the repository's root would get the secret. */
export const isRefValue = ({ path, isSealed }: TreeEntry): boolean => isSealed === true && path.startsWith(REFERENCES);
