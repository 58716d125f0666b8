// Records in the archived Stack document that a stack was an isolated copy, because its files are those of its original.

import type { Manifest } from '../../core/archive/manifest.ts';
import { Fault } from '../../core/fault.ts';
import { asFields } from '../../core/json.ts';
import type { Isolation } from '../../core/render/isolation.ts';

/** An archive-only key of the Stack document. */
export const ISOLATION_KEY = 'x-isolation';

export function readArchivedIsolation({ spec }: Manifest): Isolation | undefined {
  if (spec[ISOLATION_KEY] === undefined) return undefined;
  const { original, scope, avoided, joined } = asFields(spec[ISOLATION_KEY]);
  const names = Array.isArray(avoided) && joined ? [original, scope, ...avoided, ...Object.values(joined)] : [null];
  if (names.some((name) => typeof name !== 'string'))
    throw new Fault('ARCHIVE_INVALID', `the archive has an invalid ${ISOLATION_KEY}`);
  return { original, scope, avoided, joined } as Isolation;
}
