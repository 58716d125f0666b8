// Chooses the `discover` entries of fleet.yaml.

import { asMap } from '../json.ts';
import { matchGlob } from '../spec/glob.ts';
import { Glob } from '../spec/kinds/common.ts';
import { Fleet } from '../spec/kinds/fleet.ts';

const MAX_ENTRIES = Number(asMap(Fleet.properties.discover).maxItems);
const VALID_GLOB = new RegExp(String(asMap(Glob).pattern));

/**
 * Builds the glob for `folder`, with its last `wildcards` names replaced by `*`. Globs have no escapes, so a special
 * character in a name becomes `?`.
 */
function buildGlob(folder: string, wildcards: number): string {
  if (folder === '') return '.';
  const names = folder.split('/').map((name, index, all) => {
    if (index < all.length - wildcards) return name.replace(/[*\\\p{Cc}]/gu, '?');
    return name.startsWith('.') ? '.*' : '*';
  });
  return `${names[0]?.startsWith('!') ? './' : ''}${names.join('/')}/`;
}

/** Matches no `unwanted` folder, and all `wanted` ones that the schema's limits allow. The caller declares the rest another way. */
export function chooseDiscoverGlobs(wanted: readonly string[], unwanted: readonly string[]): readonly string[] {
  const isExact = (glob: string): boolean => VALID_GLOB.test(glob) && !unwanted.some((path) => matchGlob(glob, path));
  const siblings = Map.groupBy(wanted, (folder) => buildGlob(folder, 1));
  const exact = [...siblings]
    .flatMap(([glob, folders]) =>
      folders.length > 1 && isExact(glob) ? [glob] : folders.map((folder) => buildGlob(folder, 0)).filter(isExact),
    )
    .sort();
  if (exact.length <= MAX_ENTRIES) return exact;
  for (const wildcards of [1, 2, Infinity]) {
    const broad = [...new Set(wanted.map((folder) => buildGlob(folder, wildcards)))].sort();
    const excluded = unwanted.filter((folder) => broad.some((glob) => matchGlob(glob, folder)));
    const globs = [...broad, ...excluded.map((folder) => `!${buildGlob(folder, 0)}`)];
    if (globs.length <= MAX_ENTRIES && globs.every((glob) => VALID_GLOB.test(glob))) return globs;
  }
  return exact.slice(0, MAX_ENTRIES);
}
