// Opens the S3 or SFTP archive store that windlass.yaml configures. Credentials, certificates and known hosts are read
// on first use, and credentials are re-read later. Secrets are registered with the redactor before they are used.
import { constants } from 'node:fs';
import { open } from 'node:fs/promises';
import type { ResticLocation } from '../../core/archive/payload.ts';
import type { S3StoreLocation, SftpStoreLocation } from '../../core/archive/store-config.ts';
import { Fault } from '../../core/fault.ts';
import type { StoreEncryption } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { FileCache, ListingFreshness } from '../../ports/file-cache.ts';
import type { ChangeSignal } from '../../ports/installation.ts';
import { getErrnoCode } from '../files/errno.ts';
import { type OpenRepositoryFiles, openRemoteFiles, type RepositoryFiles } from '../restic/repository-files.ts';
import { DefaultEncryption } from './encryption/default-encryption.ts';
import { EncryptedObjects } from './encryption/encrypted-objects.ts';
import type { KeyringOptions } from './encryption/keyring.ts';
import { ENCRYPTED_MANIFESTS, PLAIN_MANIFESTS, toEncryptedFolder } from './encryption/layout.ts';
import { refuseEncrypted } from './encryption/refuse-encrypted.ts';
import { signalByFileSize, signalByListing } from './remote/change-signal.ts';
import { NO_CACHE } from './remote/disk-cache.ts';
import type { RemoteObjects } from './remote/remote-objects.ts';
import { RemoteStore } from './remote/remote-store.ts';
import type { S3Credentials } from './s3/s3-credentials.ts';
import { S3Objects } from './s3/s3-objects.ts';
import { loadRoleCredentials, selectRole } from './s3/s3-role.ts';
import type { SftpLogin } from './sftp/sftp-connection.ts';
import { type HostKeys, parseKnownHosts, pinHostKey } from './sftp/sftp-host-key.ts';
import { SftpObjects } from './sftp/sftp-objects.ts';
import type { UploadLimit } from './upload-limit.ts';

const MAX_FILE_BYTES = 1024 * 1024;

export interface RemoteStoreDependencies extends KeyringOptions {
  /** Resolves a `ref+...` secret reference. Throws a Fault if it has no value. */
  readonly secret: (ref: string) => Promise<string>;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly holdsElsewhere?: (place: ResticLocation) => Promise<boolean>;
  readonly uploadLimit?: UploadLimit | undefined;
  readonly cache?: FileCache;
}

/** Whether a store is encrypted. */
export interface StoreMode {
  /** Whether the store was in plaintext at the last look. It does not contact the store. */
  readonly wasPlain: boolean;
  isEncrypted(freshness: ListingFreshness): Promise<boolean>;
}

export interface OpenRemoteStore {
  readonly store: ArchiveStore;
  /** Null with `encrypt: false`. */
  readonly encryption: StoreEncryption | null;
  readonly mode: StoreMode;
  readonly changes: ChangeSignal;
  /** Opens a folder of the store's blobs or manifests. */
  readonly openFiles: OpenRepositoryFiles;
  /** Open the files of the restic repositories. An encrypted store may still have plaintext ones from earlier. */
  readonly repositories: { readonly encrypted: OpenRepositoryFiles | null; readonly plain: OpenRepositoryFiles };
}

/** Reads no file and opens no connection until the store is first used. */
export function openRemoteStore(
  config: S3StoreLocation | SftpStoreLocation,
  deps: RemoteStoreDependencies,
  encryptsIfEmpty?: () => Promise<boolean>,
): OpenRemoteStore {
  const { holdsElsewhere, identity, recipients, redactor, cache = NO_CACHE } = deps;
  const { encrypt } = config;
  const objects = openObjects(config, deps);
  const encrypted = new EncryptedObjects(objects, { identity, recipients, redactor });
  const chosen = encrypt === null ? new DefaultEncryption(objects, encrypted, encryptsIfEmpty) : null;
  const mode: StoreMode = chosen ?? { wasPlain: !encrypt, isEncrypted: async () => encrypt === true };
  const current = chosen ?? (encrypt ? encrypted : refuseEncrypted(objects));
  const store = new RemoteStore({ ...(holdsElsewhere ? { holdsElsewhere } : {}), objects: current, cache });
  const locateManifests = async (): Promise<string> =>
    (await mode.isEncrypted('cached')) ? ENCRYPTED_MANIFESTS : PLAIN_MANIFESTS;
  const changes = config.kind === 'sftp' ? signalByFileSize(objects) : signalByListing(objects, locateManifests);
  const openFiles: OpenRepositoryFiles = (folder) =>
    openRemoteFiles(current, folder, cache, encrypt ? toEncryptedFolder(folder) : folder);
  if (encrypt === false)
    return { store, encryption: null, mode, changes, openFiles, repositories: { encrypted: null, plain: openFiles } };
  const encryption: StoreEncryption = {
    inspect: async () => ((await mode.isEncrypted('fresh')) ? await encrypted.inspect() : null),
    shareKeys: async () => ((await mode.isEncrypted('cached')) ? await encrypted.shareKeys() : undefined),
    repairKeys: async () => ((await mode.isEncrypted('cached')) ? await encrypted.repairKeys() : []),
  };
  const repositories: OpenRemoteStore['repositories'] = {
    encrypted: (folder) => hideWhilePlain(openRemoteFiles(encrypted, folder, cache, toEncryptedFolder(folder)), mode),
    plain: (folder) => openRemoteFiles(objects, folder, cache),
  };
  return { store, encryption, mode, changes, openFiles, repositories };
}

/** Spares a plaintext store the search for keys, which each look for an encrypted repository would start with. */
const hideWhilePlain = (files: RepositoryFiles, mode: StoreMode): RepositoryFiles => ({
  ...files,
  getSize: async (path) => ((await mode.isEncrypted('cached')) ? await files.getSize(path) : null),
  read: async (...request) => ((await mode.isEncrypted('cached')) ? await files.read(...request) : null),
  list: async (folder) => ((await mode.isEncrypted('cached')) ? await files.list(folder) : []),
});

/** Looks once whether the store is encrypted, or would be by its first copy. */
export async function isStoreEncrypted(
  config: S3StoreLocation | SftpStoreLocation,
  deps: RemoteStoreDependencies,
): Promise<boolean> {
  const { store, mode } = openRemoteStore(config, deps);
  return await mode.isEncrypted('fresh').finally(() => store.close());
}

export function openObjects(config: S3StoreLocation | SftpStoreLocation, deps: RemoteStoreDependencies): RemoteObjects {
  switch (config.kind) {
    case 's3':
      return openS3Objects(config, deps);
    case 'sftp':
      return openSftpObjects(config, deps);
  }
}

function openSftpObjects(config: SftpStoreLocation, deps: RemoteStoreDependencies): SftpObjects {
  const { host, port, username, path } = config;
  const [hostKeys, login] = [() => loadHostKeys(config), () => loadSftpLogin(config, deps)];
  return new SftpObjects({
    config: { host, port, username, path, hostKeys, login },
    uploadLimit: deps.uploadLimit,
    cache: deps.cache,
  });
}

function openS3Objects(config: S3StoreLocation, deps: RemoteStoreDependencies): S3Objects {
  const { endpoint, bucket, region, prefix, pathStyle, caFile } = config;
  return new S3Objects({
    config: {
      endpoint,
      bucket,
      region,
      prefix,
      pathStyle,
      ca: caFile === null ? null : () => readConfigFile(caFile, 'the S3 CA certificate'),
      credentials: () => loadS3Credentials(config, deps),
      env: deps.env,
      uploadLimit: deps.uploadLimit,
    },
  });
}

async function loadS3Credentials(config: S3StoreLocation, deps: RemoteStoreDependencies): Promise<S3Credentials> {
  const credentials = await findS3Credentials(config, deps);
  if (credentials === null) {
    const needed = 'must set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY';
    throw new Fault(
      'ARCHIVE_DENIED',
      config.credentials.kind === 'file'
        ? `no credentials for the S3 store: ${config.credentials.path} ${needed}`
        : `no credentials for the S3 store: the environment ${needed} or name a role; on EC2, set \`instanceRole: true\``,
    );
  }
  deps.redactor.add(credentials.secretAccessKey);
  if (credentials.sessionToken !== undefined) deps.redactor.add(credentials.sessionToken);
  return credentials;
}

async function findS3Credentials(
  { credentials, region }: S3StoreLocation,
  { secret, env }: RemoteStoreDependencies,
): Promise<S3Credentials | null> {
  if (credentials.kind === 'refs')
    return { accessKeyId: await secret(credentials.accessKey), secretAccessKey: await secret(credentials.secretKey) };
  if (credentials.kind === 'file')
    return readS3Variables(parseAssignments(await readConfigFile(credentials.path, 'the S3 credentials file', true)));
  const fixed = credentials.kind === 'env' ? readS3Variables(new Map(Object.entries(env))) : null;
  if (fixed !== null) return fixed;
  const role = selectRole(process.env, credentials.kind === 'instance');
  return role === null ? null : await loadRoleCredentials(role, region);
}

function readS3Variables(variables: ReadonlyMap<string, string | undefined>): S3Credentials | null {
  const getVariable = (name: string): string | undefined =>
    variables.get(name) || variables.get(name.toLowerCase()) || undefined;
  const accessKeyId = getVariable('AWS_ACCESS_KEY_ID');
  const secretAccessKey = getVariable('AWS_SECRET_ACCESS_KEY');
  const sessionToken = getVariable('AWS_SESSION_TOKEN');
  if (accessKeyId === undefined || secretAccessKey === undefined) return null;
  return { accessKeyId, secretAccessKey, ...(sessionToken === undefined ? {} : { sessionToken }) };
}

/** Parses `NAME=value` lines. An AWS shared credentials file with a single section is accepted too. */
function parseAssignments(text: string): ReadonlyMap<string, string> {
  const variables = new Map<string, string>();
  let sections = 0;
  for (const line of text.split('\n')) {
    if (/^\s*\[/.test(line) && ++sections > 1)
      throw new Fault('ARCHIVE_DENIED', 'the S3 credentials file has several sections; keep only one');
    const [, name, value] = /^\s*(?:export\s+)?([A-Za-z_]+)\s*=\s*(.*?)\s*$/.exec(line) ?? [];
    if (name !== undefined && value !== undefined) variables.set(name, value.replace(/^(["'])(.*)\1$/, '$2'));
  }
  return variables;
}

async function loadSftpLogin(
  config: SftpStoreLocation,
  { secret, redactor }: RemoteStoreDependencies,
): Promise<SftpLogin> {
  const { sshKeyFile, passphrase, password } = config;
  const privateKey = sshKeyFile === null ? null : await readConfigFile(sshKeyFile, 'the SSH key file', true);
  if (privateKey !== null) redactor.add(privateKey);
  return {
    ...(privateKey === null ? {} : { privateKey }),
    ...(passphrase === null ? {} : { passphrase: await secret(passphrase) }),
    ...(password === null ? {} : { password: await secret(password) }),
  };
}

async function loadHostKeys({ hostKey, host, port }: SftpStoreLocation): Promise<HostKeys> {
  if (hostKey.kind === 'pinned') return pinHostKey(hostKey.fingerprint);
  const keys = parseKnownHosts(await readConfigFile(hostKey.path, 'the known hosts file'), host, port);
  if (keys !== null) return keys;
  throw new Fault(
    'ARCHIVE_DENIED',
    `${hostKey.path} has no host key for ${host}${port === 22 ? '' : ` port ${port}`}; verify the server's key, then add it with ssh-keyscan`,
  );
}

async function readConfigFile(path: string, description: string, isSecret = false): Promise<string> {
  const fileFault = (problem: string): Fault =>
    new Fault('ARCHIVE_DENIED', `${description} ${path} ${problem}`, { data: { path } });
  try {
    await using file = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
    const stats = await file.stat();
    if (!stats.isFile() || stats.size > MAX_FILE_BYTES) throw fileFault('is not a regular file of at most 1 MiB');
    if (isSecret && (stats.mode & 0o077) !== 0) throw fileFault('is accessible to other users; run chmod 600 on it');
    return (await file.readFile('utf8')).slice(0, MAX_FILE_BYTES);
  } catch (error) {
    if (error instanceof Fault) throw error;
    throw fileFault(`cannot be read: ${getErrnoCode(error)}`);
  }
}
