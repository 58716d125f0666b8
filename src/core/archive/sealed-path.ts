// Where an archive keeps host files. They are ordinary file records below a reserved folder, so the manifest format is unchanged.
import { join } from 'node:path';

/** Marks a manifest file whose blob is age ciphertext. The rest of its path is a repository path. */
export const SEALED_PREFIX = '.windlass-sealed/';

/** The repository path that a restored stack has in place of an absolute host path. */
export const archivedHostPath = (absolutePath: string): string => join('.windlass-host', join('/', absolutePath));

/**
 * Reverses `archivedHostPath`: returns the original host path for a path below any `.windlass-host` folder, and null
 * for any other path.
 */
export const findHostPathOf = (path: string): string | null => /(?:^|\/)\.windlass-host(\/.*)$/.exec(path)?.[1] ?? null;
