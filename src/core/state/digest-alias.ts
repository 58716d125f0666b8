// Digests that stand for the same result. A container's labels cannot change, so when its inputs get a new digest
// although it would come out the same, the model keeps naming them by the old one.

export interface DigestAlias {
  /** What was digested: the source of a mount, a service, or the image of a build. */
  readonly scope: string;
  readonly digest: string;
  /** Takes the place of `digest`. Empty if the containers have no label for these inputs. */
  readonly alias: string;
  /** For a build, what both images contain. The containerd store may have deleted the older one. */
  readonly imageContent?: string;
}

/** Only a revert needs one of the older ones, and without it merely builds again. */
const MAX_ALIASES_PER_SCOPE = 20;

export const getBuildScope = (image: string): string => `build ${image}`;

export const resolveAlias = (aliases: readonly DigestAlias[], scope: string, digest: string): string =>
  aliases.findLast((entry) => entry.scope === scope && entry.digest === digest)?.alias ?? digest;

/** `added.digest` may itself be an alias, so whatever led to it leads to the new one too. */
export function addAlias(aliases: readonly DigestAlias[], added: DigestAlias): DigestAlias[] {
  const own = aliases
    .filter(({ scope, digest }) => scope === added.scope && digest !== added.digest)
    .map((entry) => (entry.alias === added.digest ? { ...added, digest: entry.digest } : entry));
  // The entries that were just redirected are in use, so they are the last to be dropped.
  own.sort((a, b) => Number(a.alias === added.alias) - Number(b.alias === added.alias));
  return [...aliases.filter(({ scope }) => scope !== added.scope), ...[...own, added].slice(-MAX_ALIASES_PER_SCOPE)];
}
