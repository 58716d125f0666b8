// Validates the archive store settings of windlass.yaml. It reads no files and resolves no secret references.

/** The settings of the primary store or of a replica, as written in windlass.yaml. */
export interface ArchiveStoreConfig {
  readonly kind?: 'dir' | 's3' | 'sftp';
  readonly directory?: string;
  readonly url?: string;
  readonly encrypt?: boolean;
  readonly bucket?: string;
  readonly prefix?: string;
  readonly region?: string;
  readonly pathStyle?: boolean;
  readonly caFile?: string;
  readonly credentialsFile?: string;
  readonly accessKey?: string;
  readonly secretKey?: string;
  readonly instanceRole?: boolean;
  readonly sshKeyFile?: string;
  readonly passphrase?: string;
  readonly password?: string;
  readonly knownHostsFile?: string;
  readonly hostKey?: string;
}

export interface S3StoreLocation {
  readonly kind: 's3';
  /** Null if the settings do not say, so that the store's content decides. */
  readonly encrypt: boolean | null;
  /** The server's URL, or null for the AWS endpoint of `region`. */
  readonly endpoint: string | null;
  readonly bucket: string;
  readonly region: string;
  /** The key prefix without leading or trailing slashes. It is empty for the root of the bucket. */
  readonly prefix: string;
  /** Whether the bucket goes in the URL's path instead of its host name. */
  readonly pathStyle: boolean;
  readonly caFile: string | null;
  /** `env` uses the keys or the role that the AWS_* variables name. `instance` uses the role of the EC2 instance. */
  readonly credentials:
    | { readonly kind: 'file'; readonly path: string }
    | { readonly kind: 'refs'; readonly accessKey: string; readonly secretKey: string }
    | { readonly kind: 'env' | 'instance' };
}

export interface SftpStoreLocation {
  readonly kind: 'sftp';
  /** Null if the settings do not say, so that the store's content decides. */
  readonly encrypt: boolean | null;
  readonly host: string;
  readonly port: number;
  readonly username: string;
  /** The store's root directory. A relative path starts at the user's home directory. */
  readonly path: string;
  readonly sshKeyFile: string | null;
  readonly passphrase: string | null;
  readonly password: string | null;
  readonly hostKey:
    | { readonly kind: 'pinned'; readonly fingerprint: string }
    | { readonly kind: 'file'; readonly path: string };
}

export type StoreLocation =
  { readonly kind: 'dir'; readonly directory: string | null } | S3StoreLocation | SftpStoreLocation;

const KEYS_BY_KIND = {
  dir: ['directory'],
  s3: [
    'url',
    'bucket',
    'prefix',
    'region',
    'pathStyle',
    'caFile',
    'credentialsFile',
    'accessKey',
    'secretKey',
    'instanceRole',
  ],
  sftp: ['url', 'sshKeyFile', 'passphrase', 'password', 'knownHostsFile', 'hostKey'],
} as const satisfies Record<NonNullable<ArchiveStoreConfig['kind']>, readonly (keyof ArchiveStoreConfig)[]>;

const ALL_KEYS = [...new Set(Object.values(KEYS_BY_KIND).flat())];

/** `field` is the settings path used in error messages. Errors never include a URL, which may contain a password. */
export function parseStoreLocation(
  config: ArchiveStoreConfig,
  field: string,
): StoreLocation | { readonly error: string } {
  const kind = config.kind ?? 'dir';
  const known: readonly string[] = KEYS_BY_KIND[kind];
  const unsupported = ALL_KEYS.find((key) => config[key] !== undefined && !known.includes(key));
  if (unsupported !== undefined) return { error: `${field}.${unsupported} does not apply to a store of kind ${kind}` };
  if (kind === 'dir' && config.encrypt === true)
    return {
      error: `${field}.encrypt needs a store of kind s3 or sftp: a folder cannot be encrypted, so encrypt its disk instead`,
    };
  switch (kind) {
    case 'dir':
      return { kind, directory: config.directory ?? null };
    case 's3':
      return parseS3Config(config, field);
    case 'sftp':
      return parseSftpConfig(config, field);
  }
}

function parseS3Config(config: ArchiveStoreConfig, field: string): S3StoreLocation | { readonly error: string } {
  const { url, bucket, region, prefix = '', credentialsFile, accessKey, secretKey } = config;
  if (prefix.split('/').some((part) => part === '.' || part === '..'))
    return { error: `${field}.prefix must not contain "." or ".." segments` };
  if (bucket === undefined) return { error: `${field}.bucket is required` };
  if (url === undefined && region === undefined)
    return { error: `${field} needs either url (for an S3-compatible server) or region (for AWS)` };
  if (url !== undefined) {
    const parsed = parseUrl(url, ['http:', 'https:']);
    if (parsed === null)
      return { error: `${field}.url must be an http or https URL without credentials, query or fragment` };
  }
  if ((accessKey === undefined) !== (secretKey === undefined))
    return { error: `${field}.accessKey and ${field}.secretKey must be set together` };
  if (accessKey !== undefined && credentialsFile !== undefined)
    return { error: `${field} sets both credentialsFile and accessKey: remove one` };
  if (config.instanceRole === true && (accessKey ?? credentialsFile) !== undefined)
    return { error: `${field} sets both instanceRole and fixed credentials: remove one` };
  return {
    kind: 's3',
    encrypt: config.encrypt ?? null,
    endpoint: url ?? null,
    bucket,
    region: region ?? 'us-east-1',
    prefix: prefix.replace(/^\/+|\/+$/g, ''),
    // In the host name, a bucket with dots would not match the server's wildcard certificate.
    pathStyle: config.pathStyle ?? (url !== undefined || bucket.includes('.')),
    caFile: config.caFile ?? null,
    credentials:
      credentialsFile !== undefined
        ? { kind: 'file', path: credentialsFile }
        : accessKey !== undefined && secretKey !== undefined
          ? { kind: 'refs', accessKey, secretKey }
          : { kind: config.instanceRole === true ? 'instance' : 'env' },
  };
}

function parseSftpConfig(config: ArchiveStoreConfig, field: string): SftpStoreLocation | { readonly error: string } {
  const parsed = config.url === undefined ? null : parseUrl(config.url, ['sftp:'], true);
  if (parsed === null || parsed.hostname === '' || parsed.username === '')
    return { error: `${field}.url must have the form sftp://USER@HOST[:PORT]/PATH, without a password` };
  // A leading `/~/` makes the path relative to the user's home directory.
  const path = decodeURIComponent(parsed.pathname)
    .replace(/^\/~\//, '')
    .replace(/(?<=.)\/+$/, '');
  if (path === '' || path === '/' || path === '/~' || /[\u0000-\u001f]/.test(path) || path.split('/').includes('..'))
    return { error: `${field}.url must name a directory below / or /~, without ".." or control characters` };
  const { hostKey, knownHostsFile, sshKeyFile, passphrase, password } = config;
  if (hostKey === undefined && knownHostsFile === undefined)
    return { error: `${field} has no host key for the server: set hostKey (SHA256:…) or knownHostsFile` };
  if (sshKeyFile === undefined && password === undefined)
    return { error: `${field} has no credentials: set sshKeyFile or password` };
  return {
    kind: 'sftp',
    encrypt: config.encrypt ?? null,
    host: parsed.hostname.replace(/^\[|\]$/g, ''),
    port: parsed.port === '' ? 22 : Number(parsed.port),
    username: decodeURIComponent(parsed.username),
    path,
    sshKeyFile: sshKeyFile ?? null,
    passphrase: passphrase ?? null,
    password: password ?? null,
    hostKey:
      hostKey !== undefined ? { kind: 'pinned', fingerprint: hostKey } : { kind: 'file', path: knownHostsFile ?? '' },
  };
}

function parseUrl(text: string, protocols: readonly string[], allowUsername = false): URL | null {
  let url: URL;
  try {
    url = new URL(text);
    decodeURIComponent(url.pathname + url.username);
  } catch {
    return null;
  }
  const isPlain = url.password === '' && url.search === '' && url.hash === '' && (allowUsername || url.username === '');
  return isPlain && protocols.includes(url.protocol) ? url : null;
}

/** Identifies a remote store whatever its credentials. The state records stores by this text, so it must not change. */
export function formatRemoteLocation(place: S3StoreLocation | SftpStoreLocation): string {
  switch (place.kind) {
    case 'sftp':
      return `sftp://${place.username}@${place.host}:${place.port}/${place.path.startsWith('/') ? place.path.slice(1) : `~/${place.path}`}`;
    case 's3':
      return `${place.endpoint?.replace(/\/+$/, '') ?? 's3:/'}/${place.bucket}/${place.prefix}`;
  }
}
