// Maps a new digest to an older one whose inputs give the same result. A container's labels cannot change, so when its
// inputs get a new digest although the container would come out the same, the resolved project keeps the old digest.

export interface DigestAlias {
  /** What was digested: the source of a mount, a service, or the image of a build. */
  readonly scope: string;
  readonly digest: string;
  /** The older digest that is used in place of `digest`. Empty if the containers have no label for these inputs. */
  readonly alias: string;
  /**
   * For a build, identifies the content that the old and new image share. The containerd store may have deleted the old
   * image.
   */
  readonly imageContent?: string;
}

/**
 * Limits the aliases of one mount, service or build. Only a revert needs an older alias, and without it the revert
 * merely builds again.
 */
const MAX_ALIASES_PER_SCOPE = 20;

export const getBuildScope = (image: string): string => `build ${image}`;

export const resolveAlias = (aliases: readonly DigestAlias[], scope: string, digest: string): string =>
  aliases.findLast((entry) => entry.scope === scope && entry.digest === digest)?.alias ?? digest;

/** Adds an alias. Entries that pointed to `added.digest` are redirected to `added.alias`, so that no chain forms. */
export function addAlias(aliases: readonly DigestAlias[], added: DigestAlias): DigestAlias[] {
  const own = aliases
    .filter(({ scope, digest }) => scope === added.scope && digest !== added.digest)
    .map((entry) => (entry.alias === added.digest ? { ...added, digest: entry.digest } : entry));
  // The entries that were just redirected are in use, so they are the last to be dropped.
  own.sort((a, b) => Number(a.alias === added.alias) - Number(b.alias === added.alias));
  return [...aliases.filter(({ scope }) => scope !== added.scope), ...[...own, added].slice(-MAX_ALIASES_PER_SCOPE)];
}
