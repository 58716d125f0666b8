// Finds the paths that windlass.yaml names on the controller's host. A new setting is covered if its key ends in `File`.
import { join, resolve } from 'node:path';
import type { Controller } from '../spec/kinds/controller.ts';

export interface NamedPath {
  readonly keys: readonly (string | number)[];
  /** As it is written, so it may be relative. */
  readonly path: string;
  /** `tls` is a folder with Docker's certificates, and `secrets` one with secrets. A `place` is not saved. */
  readonly kind: 'file' | 'tls' | 'secrets' | 'place';
}

const PLACES = /^(?:state|overlay|nodes\.local\.overlay|envFileDirectories\.\d+|archives\.(?:.+\.)?directory)$/;
const LOCAL_ADDRESSES = /^(?:sources\.\d+\.url|archives\.(?:.+\.)?restic\.repository)$/;

function classify(keys: NamedPath['keys'], text: string): NamedPath['kind'] | null {
  const name = keys.join('.');
  if (/File$|\.file$/.test(name)) return 'file';
  if (name.endsWith('.tlsDirectory')) return 'tls';
  if (name === 'secrets.directory') return 'secrets';
  if (PLACES.test(name)) return text === 'none' ? null : 'place';
  return LOCAL_ADDRESSES.test(name) && !text.includes(':') ? 'place' : null;
}

function* walkTexts(value: unknown, keys: NamedPath['keys'] = []): Generator<[NamedPath['keys'], string]> {
  if (typeof value === 'string') yield [keys, value];
  else if (typeof value === 'object' && value !== null)
    for (const [key, item] of Object.entries(value))
      yield* walkTexts(item, [...keys, Array.isArray(value) ? Number(key) : key]);
}

export const listNamedPaths = (config: Controller | null): readonly NamedPath[] =>
  [...walkTexts(config)].flatMap(([keys, path]) => {
    const kind = classify(keys, path);
    return kind === null ? [] : { keys, path, kind };
  });

export const listTlsFiles = (folder: string): readonly string[] =>
  ['ca.pem', 'cert.pem', 'key.pem'].map((name) => join(folder, name));

/** Lists the single files among `paths`, as absolute paths. */
export const listNamedFiles = (paths: readonly NamedPath[], workDir: string): readonly string[] =>
  paths.flatMap(({ kind, path }) =>
    kind === 'file' ? resolve(workDir, path) : kind === 'tls' ? listTlsFiles(resolve(workDir, path)) : [],
  );

/**
 * Whether the path is the API's TLS files or the vault's token. Other programs renew those regularly, and none is
 * needed to reach an archive store.
 */
export const isRenewed = ({ keys }: NamedPath): boolean => /^(?:api\.tls\.|vault\.tokenFile$)/.test(keys.join('.'));

export const listStoreReferences = (config: Controller | null): readonly string[] =>
  [...walkTexts(config?.archives)].flatMap(([, text]) => (text.startsWith('ref+') ? text : []));

/** Describes what the settings leave to the user's home folder or to other programs, which no backup covers. */
export function listUnsavedAccess(config: Controller | null): readonly string[] {
  const nodes = Object.entries(config?.nodes ?? {}).flatMap(([name, { host, context, sshKeyFile, knownHostsFile }]) => {
    if (context !== undefined) return `the Docker context of node ${name}`;
    const usesHome = host?.startsWith('ssh://') && (sshKeyFile === undefined || knownHostsFile === undefined);
    return usesHome ? `the SSH key or host key of node ${name}; set its sshKeyFile and knownHostsFile` : [];
  });
  const stores = Object.keys(config?.secrets?.stores ?? {}).map((scheme) => `the login of the secret store ${scheme}`);
  return [...nodes, ...stores];
}
