// Chooses where a submodule is fetched from, and with which credential.
import { realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { findPrefix, formatLocation, locateRepository } from '../../../core/submodules/prefixes.ts';
import type { SubmodulePin } from '../../../ports/source.ts';
import { createCredentialReader, type SourceAccess } from '../fetch/credentials.ts';
import type { RemoteOptions } from '../fetch/remote.ts';
import { readNetworkEnvironment } from '../git-command.ts';
import { parseAddress } from '../source-address.ts';

export interface SubmoduleAccess extends SourceAccess {
  readonly prefix: string;
}

export type Origin = Omit<RemoteOptions, 'mirrorDir' | 'run'>;

/** Makes no connection. Throws TREE_REFUSED if the settings do not permit the submodule. */
export async function findOrigin(
  sourceUrl: string,
  prefixes: readonly SubmoduleAccess[],
  { path, url }: SubmodulePin,
): Promise<Origin> {
  const location = locateRepository(url, sourceUrl);
  const match = findPrefix(prefixes, location);
  if (match) {
    const { prefix: _prefix, ...access } = match.entry;
    return {
      address: parseAddress(match.url),
      // The empty environment keeps WINDLASS_SOURCE_PASSWORD, which is meant for the fleet's own repository, from being
      // used for a submodule.
      credentials: createCredentialReader(access, {}),
      network: { ...readNetworkEnvironment(), ...(access.caFile ? { GIT_SSL_CAINFO: access.caFile } : {}) },
      mayRedirectTo: (target) => findPrefix(prefixes, locateRepository(target))?.entry === match.entry,
    };
  }
  const usesCheckout = prefixes.length === 0 && sourceUrl.startsWith('/');
  const folder = usesCheckout ? await findCheckedOut(sourceUrl, path) : null;
  if (folder) return { address: { kind: 'local', path: folder }, credentials: undefined, network: undefined };
  const orCheckOut = usesCheckout ? ', or run `git submodule update --init` in the checkout' : '';
  throw new Fault('TREE_REFUSED', `${location ? formatLocation(location) : 'its URL'} is below no permitted prefix`, {
    data: { cure: `add its prefix to \`sources[].submodules\` in windlass.yaml${orCheckOut}` },
  });
}

/**
 * Returns the submodule's folder if it is checked out. Symlinks are refused, since one could lead to any repository of
 * the host.
 */
async function findCheckedOut(checkout: string, path: string): Promise<string | null> {
  const folder = join(await realpath(checkout).catch(() => checkout), path);
  const dotGit = join(folder, '.git');
  return (await realpath(dotGit).catch(() => null)) === dotGit ? folder : null;
}
