// The schema of windlass.yaml, the controller configuration that is kept on the host, outside the repository.

import { type Static, Type } from 'typebox';
import { BUDGET_PATTERN } from '../../archive/check-budget.ts';
import { UPLOAD_RATE_PATTERN } from '../../archive/upload-rate.ts';
import { FORGE_KINDS } from '../../forge/address.ts';
import { Duration, documentHeader, mapOf, Name, oneOf, scheduleOf, strict, Timeout, Url, Window } from './common.ts';
import { Heartbeat, Receiver } from './receiver.ts';
import { BackupSettings, HostPath, StackReference } from './stack.ts';

const Path = Type.String({ pattern: '^[^\\u0000]{1,4096}$', description: 'a path on the host of the controller' });
const Sha256 = Type.String({ pattern: '^[0-9a-f]{64}$', description: 'a SHA-256 of 64 lower-case hex digits' });

const Forge = Type.Object(
  {
    kind: oneOf(FORGE_KINDS, { description: '`github`, `gitlab`, `gitea` or `forgejo`' }),
    tokenFile: Path,
    url: Type.Optional(Url),
    repository: Type.Optional(Type.String({ minLength: 1, maxLength: 1000 })),
    forks: Type.Optional(Type.Boolean({ default: false })),
  },
  { ...strict, description: 'the server on whose pull requests the controller reports' },
);

const Status = Type.Object(
  {
    username: Type.Optional(Type.String({ minLength: 1 })),
    passwordFile: Type.Optional(Path),
    sshKeyFile: Type.Optional(Path),
  },
  { ...strict, description: 'a map with the credential that pushes the status document; `{}` uses that of the source' },
);

const gitAccess = {
  username: Type.Optional(Type.String({ minLength: 1 })),
  passwordFile: Type.Optional(Path),
  sshKeyFile: Type.Optional(Path),
  knownHostsFile: Type.Optional(Path),
  caFile: Type.Optional(Path),
};

const SubmodulePrefix = Type.Object(
  {
    prefix: Type.String({
      pattern: '^(?:/|[^\\s/:]+:)\\S{0,2000}$',
      description: 'the start of a repository URL, or an absolute path',
    }),
    ...gitAccess,
  },
  { ...strict, description: 'a map with `prefix`, and the credential that is sent there' },
);

const Source = Type.Object(
  {
    name: Type.Optional(Name),
    url: Type.String({
      pattern:
        '^(?:(?:https?|ssh|git|git\\+ssh|ssh\\+git|file)://|[/.\\[]|[\\w.+@-]+(?:@\\[|:(?!:|//)))[^\\s]{0,2000}$|^[^:\\n]{1,2000}$',
      description: 'an http, https, ssh or git URL or the path of a local repository',
    }),
    ref: Type.Optional(
      Type.String({
        pattern: '^[^\\s~^:?*\\[\\\\-][^\\s~^:?*\\[\\\\]{0,250}$',
        description: 'a branch, a tag or a full ref',
      }),
    ),
    poll: Type.Optional(Duration),
    ...gitAccess,
    submodules: Type.Optional(
      Type.Array(SubmodulePrefix, { maxItems: 100, description: 'the places from which submodules may be fetched' }),
    ),
    forge: Type.Optional(Forge),
    status: Type.Optional(Status),
  },
  { ...strict, description: 'a repository to watch' },
);

const Trust = Type.Object(
  {
    deploy: Type.Optional(oneOf(['none', 'head', 'all'], { description: '`none`, `head` or `all`', default: 'none' })),
    allowedSignersFile: Type.Optional(Path),
    keyringFile: Type.Optional(Path),
    revokedFile: Type.Optional(Path),
    clockSkew: Type.Optional(Duration),
    maxLifetime: Type.Optional(Duration),
    minPolicyVersion: Type.Optional(
      Type.Integer({ minimum: 1, maximum: 999_999, description: 'the oldest policy version to accept, from 1' }),
    ),
    anchor: Type.Optional(
      Type.Object(
        {
          fleet: Type.String({ pattern: '^[0-9a-zA-Z-]{8,64}$', description: 'the id of the fleet' }),
          ref: Type.String({ pattern: '^refs/[^\\s]{1,250}$', description: 'a full ref' }),
          genesis: Type.String({ pattern: '^[0-9a-f]{40}$', description: 'a commit of 40 hex digits' }),
          policy: Sha256,
          environment: Type.String({ minLength: 1, maxLength: 100 }),
        },
        { ...strict, description: 'the trust anchor that `windlass trust init` writes' },
      ),
    ),
  },
  { ...strict, description: 'signature verification for commits and requests' },
);

const Node = Type.Object(
  {
    host: Type.Optional(
      Type.String({
        pattern: '^(?:unix:///|ssh://|tcp://|https?://)[^\\s]{1,500}$',
        description: 'the address of an engine such as unix:///var/run/docker.sock or ssh://user@host',
      }),
    ),
    context: Type.Optional(
      Type.String({ pattern: '^[a-zA-Z0-9][a-zA-Z0-9_.+-]{0,254}$', description: 'the name of a Docker context' }),
    ),
    sshKeyFile: Type.Optional(Path),
    knownHostsFile: Type.Optional(Path),
    managers: Type.Optional(
      Type.Array(
        Type.String({ pattern: '^[^\\s]{1,500}$', description: 'the name of a node, or the address of an engine' }),
        {
          maxItems: 16,
          description: "the other managers of this node's Swarm, which stand in for it for Swarm stacks only",
        },
      ),
    ),
    helperImage: Type.Optional(
      Type.String({ pattern: '^[a-zA-Z0-9][^\\s]{0,499}$', description: 'an image reference' }),
    ),
    overlay: Type.Optional(
      Type.String({
        pattern: '^/+[^/\\u0000][^\\u0000]{0,4094}$',
        description: "the absolute path of the checkout on this node's host that holds its untracked files and data",
      }),
    ),
    id: Type.Optional(Type.String({ minLength: 1 })),
    ip: Type.Optional(Type.String({ minLength: 1 })),
    meshIp: Type.Optional(Type.String({ minLength: 1 })),
    internalIp: Type.Optional(Type.String({ minLength: 1 })),
    hostname: Type.Optional(Type.String({ minLength: 1 })),
    tlsDirectory: Type.Optional(Path),
  },
  { ...strict, description: 'a Docker engine' },
);

const Reconcile = Type.Object(
  {
    interval: Type.Optional(Duration),
    schedule: Type.Optional(scheduleOf('fetch and reconcile')),
    concurrency: Type.Optional(
      Type.Integer({
        minimum: 1,
        maximum: 256,
        description: 'the number of stacks to reconcile in parallel',
        default: 4,
      }),
    ),
    timeout: Type.Optional(Duration),
    settle: Type.Optional(Duration),
    windows: Type.Optional(Type.Array(Window)),
    pruneLimit: Type.Optional(
      Type.Integer({
        minimum: 0,
        maximum: 100,
        description: 'the percentage of stacks that may be pruned at once without confirmation',
        default: 30,
      }),
    ),
  },
  { ...strict, description: 'reconcile intervals, timeouts and limits' },
);

const Vault = Type.Object(
  {
    kind: Type.Optional(
      oneOf(['embedded', 'openbao', 'sops'], { description: '`embedded`, `openbao` or `sops`', default: 'embedded' }),
    ),
    identityFile: Type.Optional(Path),
    address: Type.Optional(Url),
    mount: Type.Optional(Type.String({ minLength: 1 })),
    prefix: Type.Optional(
      Type.String({
        pattern: '^[A-Za-z0-9_-]+(?:/[A-Za-z0-9_-]+)*$',
        maxLength: 200,
        description: 'the path in the KV v2 mount under which secrets are stored',
        default: 'windlass',
      }),
    ),
    tokenFile: Type.Optional(Path),
    namespace: Type.Optional(
      Type.String({
        pattern: '^[A-Za-z0-9_][A-Za-z0-9_.-]*(?:/[A-Za-z0-9_][A-Za-z0-9_.-]*)*/?$',
        maxLength: 500,
        description: 'the namespace that contains the mount, such as `admin/team`',
      }),
    ),
    caFile: Type.Optional(Path),
  },
  { ...strict, description: 'the secret store' },
);

const SecretStore = Type.Object(
  {
    command: Type.Array(Type.String({ pattern: '^[^\\u0000]{1,4096}$', description: 'a program or an argument' }), {
      minItems: 2,
      maxItems: 100,
      description: 'the program and its arguments, where `{ref}` is the reference and `{path}` its part after `://`',
    }),
    field: Type.Optional(
      Type.String({ minLength: 1, description: 'the field with the value, if the command prints JSON' }),
    ),
  },
  { ...strict, description: 'a command that prints one secret' },
);
export type SecretStore = Static<typeof SecretStore>;

const Secrets = Type.Object(
  {
    environment: Type.Optional(
      Type.Array(Type.String({ pattern: '^[A-Za-z_][A-Za-z0-9_]*$', description: 'the name of a variable' }), {
        description: 'the variables that `ref+env` may read in addition to WINDLASS_SECRET_*',
      }),
    ),
    directory: Type.Optional(Path),
    stores: Type.Optional(
      mapOf(
        Type.String({ pattern: '^(?!https?$)[a-z][a-z0-9-]{0,30}$', description: 'a scheme such as `op`' }),
        SecretStore,
        'the external secret stores, by the scheme of their references',
      ),
    ),
  },
  {
    ...strict,
    description: 'the variables, files and commands on the controller host that secret references may read',
  },
);

const Restic = Type.Object(
  {
    repository: Type.String({
      // A password in the URL would show up in listings and logs.
      pattern: '^(?!.*://[^/]*:[^/]*@)[^\\s\\u0000-\\u001f]{1,1000}$',
      description: 'a folder or a restic location such as sftp:user@host:/path, without a password',
    }),
    passwordFile: Path,
    environmentFile: Type.Optional(
      Type.String({
        pattern: '^[^\\u0000]{1,4096}$',
        description:
          'a file of NAME=value lines for the backend, such as AWS_ACCESS_KEY_ID, on the host of the controller',
      }),
    ),
    retired: Type.Optional(
      Type.Boolean({
        description: 'keeps this repository for its old archives, while new backups go to the main store',
      }),
    ),
  },
  { ...strict, description: 'a restic repository to use instead of those inside the main store' },
);

const SecretRef = Type.String({
  pattern: '^ref\\+(?:vault|env|file)://[^\\s]{1,500}$',
  description: 'a reference such as ref+file://s3-secret-key, ref+env://NAME or ref+vault://KEY (fleet scope)',
});

const storeFields = {
  kind: Type.Optional(oneOf(['dir', 's3', 'sftp'], { description: '`dir`, `s3` or `sftp`', default: 'dir' })),
  directory: Type.Optional(Path),
  url: Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: 1000,
      description: 'the URL of an S3 server, or sftp://USER@HOST[:PORT]/PATH, without a password',
    }),
  ),
  encrypt: Type.Optional(
    Type.Boolean({
      description:
        "whether to encrypt an S3 or SFTP store to the controller's age key and `archives.recipients`; by default, it is encrypted unless it already has plaintext archives",
    }),
  ),
  bucket: Type.Optional(
    Type.String({ pattern: '^[A-Za-z0-9][A-Za-z0-9._-]{1,254}$', description: 'the name of a bucket' }),
  ),
  prefix: Type.Optional(
    Type.String({
      pattern: '^[A-Za-z0-9._/-]{1,200}$',
      description: 'the key prefix of the store in the bucket',
    }),
  ),
  region: Type.Optional(Type.String({ pattern: '^[A-Za-z0-9-]{1,64}$', description: 'the region of the bucket' })),
  pathStyle: Type.Optional(
    Type.Boolean({
      description:
        'whether to use path-style bucket addressing; the default is true if `url` is set or `bucket` contains a dot',
    }),
  ),
  caFile: Type.Optional(Path),
  credentialsFile: Type.Optional(Path),
  accessKey: Type.Optional(SecretRef),
  secretKey: Type.Optional(SecretRef),
  instanceRole: Type.Optional(
    Type.Boolean({
      description: 'whether to get the S3 credentials from the role of the EC2 instance',
      default: false,
    }),
  ),
  sshKeyFile: Type.Optional(Path),
  passphrase: Type.Optional(SecretRef),
  password: Type.Optional(SecretRef),
  knownHostsFile: Type.Optional(Path),
  hostKey: Type.Optional(
    Type.String({
      pattern: '^SHA256:[A-Za-z0-9+/]{43}=?$',
      description: 'the fingerprint of a host key such as SHA256:…, as ssh-keygen -l prints it',
    }),
  ),
};

const StoreCheck = Type.Object(
  {
    interval: Type.Optional(Duration),
    budget: Type.Optional(
      Type.Union([Type.Literal(0), Type.String({ pattern: BUDGET_PATTERN })], {
        description: 'a size such as "500MiB" or "20GiB", or 0',
      }),
    ),
  },
  { ...strict, description: 'how often a store is checked for damage, and how much of it each check reads' },
);

const Replica = Type.Object(
  {
    name: Name,
    ...storeFields,
    keep: Type.Optional(
      Type.Object(BackupSettings.properties.keep.properties, {
        ...strict,
        minProperties: 1,
        description: 'how many archives of each stack the replica keeps; without it, the replica keeps all',
      }),
    ),
    check: Type.Optional(StoreCheck),
    uploadLimit: Type.Optional(
      Type.String({ pattern: UPLOAD_RATE_PATTERN, description: 'a rate such as "500KiB/s", "2MiB/s" or "20Mbit/s"' }),
    ),
  },
  { ...strict, description: 'another store that gets a copy of each archive' },
);

const Archives = Type.Object(
  {
    ...storeFields,
    replicas: Type.Optional(
      Type.Array(Replica, { maxItems: 16, description: 'other stores that get a copy of each archive' }),
    ),
    trustedKeys: Type.Optional(
      Type.Array(Type.String({ pattern: '^[A-Za-z0-9+/]{43}=$', description: 'a signing key, 32 bytes in base64' }), {
        description:
          'the signing keys of other controllers whose archives are trusted; `backups show` prints the key of an archive',
      }),
    ),
    recipients: Type.Optional(
      Type.Array(Type.String({ pattern: '^age1[0-9a-z]{20,}$', description: 'an age recipient' }), {
        description: "the age keys, besides the controller's, that decrypt archived secrets and encrypted stores",
      }),
    ),
    check: Type.Optional(StoreCheck),
    restic: Type.Optional(Restic),
    hostRoots: Type.Optional(
      Type.Array(HostPath, {
        maxItems: 2_000,
        description: 'the host folders at or below which the `backup.hostPaths` of a stack may be read and restored',
      }),
    ),
    helperImage: Type.Optional(
      Type.String({
        pattern: '^[A-Za-z0-9][A-Za-z0-9._:/@-]{0,400}$',
        description: 'a local image with GNU tar, which reads and writes data in place of the built-in helper image',
      }),
    ),
  },
  { ...strict, description: 'the archive store' },
);

const StackPatterns = Type.Array(
  Type.String({
    pattern: '^[a-z0-9_*?-]{1,100}(?:@[a-z0-9_*?-]{1,100})?$',
    description: 'NAME or NAME@NODE in lower case, where `*` and `?` are wildcards',
  }),
  { minItems: 1, maxItems: 100, description: 'a list of 1 to 100 names or patterns of stacks' },
);

const ApiToken = Type.Object(
  {
    name: Name,
    role: Type.Optional(
      oneOf(['read-only', 'reconciler', 'operator'], {
        description: '`read-only`, `reconciler` or `operator`',
        default: 'read-only',
      }),
    ),
    stacks: Type.Optional(StackPatterns),
    file: Path,
  },
  { ...strict, description: 'a named API token' },
);

const Claim = Type.String({ minLength: 1, maxLength: 500, description: 'text of up to 500 characters' });

const RoleMembers = Type.Object(
  {
    groups: Type.Optional(Type.Array(Claim, { maxItems: 200, description: 'a list of up to 200 groups' })),
    emails: Type.Optional(
      Type.Array(
        Type.String({ pattern: '^[^\\s@*]+@[^\\s@*]+$', description: 'an email address, without wildcards' }),
        {
          maxItems: 1000,
          description: 'a list of up to 1,000 email addresses',
        },
      ),
    ),
  },
  { ...strict, description: 'the people who have this role' },
);

const Operators = Type.Object(
  { ...RoleMembers.properties, stacks: Type.Optional(StackPatterns) },
  { ...strict, description: 'the people who have this role' },
);

const Team = Type.Object(
  { ...RoleMembers.properties, stacks: StackPatterns },
  { ...strict, description: 'the people who are operators of some stacks' },
);

const PlainHttpUrl = Type.String({
  pattern: '^https?://[^\\s?#@/][^\\s?#@]{0,1000}$',
  description: 'an http or https URL without a query',
});

const Oidc = Type.Object(
  {
    issuer: PlainHttpUrl,
    clientId: Claim,
    clientSecretFile: Type.Optional(Path),
    caFile: Type.Optional(Path),
    scopes: Type.Optional(
      Type.Array(Type.String({ pattern: '^[!-~]{1,200}$', description: 'a scope, without spaces' }), {
        maxItems: 20,
        description: 'a list of up to 20 scopes',
      }),
    ),
    groupsClaim: Type.Optional(Claim),
    operator: Type.Optional(Operators),
    teams: Type.Optional(Type.Array(Team, { maxItems: 100, description: 'a list of up to 100 teams' })),
    readOnly: Type.Optional(RoleMembers),
  },
  { ...strict, description: 'the OpenID Connect provider' },
);

const Api = Type.Object(
  {
    listen: Type.Optional(
      Type.String({
        pattern: '^(?:(?:\\[[0-9a-fA-F:.]+\\]|[A-Za-z0-9.-]*):)?[0-9]{1,5}$|^unix:/[^\\s]{1,200}$',
        description: 'PORT, HOST:PORT or unix:/PATH',
      }),
    ),
    tokenFile: Type.Optional(Path),
    readOnlyTokenFile: Type.Optional(Path),
    tokens: Type.Optional(Type.Array(ApiToken, { maxItems: 32, description: 'a list of up to 32 named tokens' })),
    webhookSecretFile: Type.Optional(Path),
    tls: Type.Optional(
      Type.Object({ certFile: Path, keyFile: Path }, { ...strict, description: 'the certificate and key for HTTPS' }),
    ),
    publicUrl: Type.Optional(PlainHttpUrl),
    trustedProxies: Type.Optional(
      Type.Array(
        Type.String({
          pattern: '^(?:unix|[0-9a-fA-F:.]{2,45}(?:/[0-9]{1,3})?)$',
          description: 'an IP address, a network such as 172.18.0.0/16, or `unix`',
        }),
        { maxItems: 100, description: 'a list of up to 100 addresses or networks' },
      ),
    ),
    sessionLifetime: Type.Optional(Duration),
    oidc: Type.Optional(Oidc),
  },
  { ...strict, description: 'the HTTP interface' },
);

const grantList = (pattern: string, item: string, description: string) =>
  Type.Optional(
    Type.Array(Type.String({ pattern, maxLength: 4096, description: item }), { maxItems: 100, description }),
  );
const PLAIN_PATH = '(?!.*/\\.\\.(?:[/:]|$))/[^:*\\u0000-\\u001f]*';

const Grants = Type.Object(
  {
    paths: grantList(
      `^${PLAIN_PATH}(?::r[ow])?$`,
      'an absolute path without `..` or `*`, which may end with `:ro` or `:rw`',
      'the exact host paths that it may mount, such as `/etc/localtime:ro`',
    ),
    devices: grantList(
      `^(?:${PLAIN_PATH}(?::[rwm]{1,3})?|[\\w.-]+/[\\w.-]+=[\\w.:-]+|gpus)$`,
      'a path that may end with permissions such as `:r`, a CDI name, or `gpus`',
      'the devices that it may use, such as `/dev/dri` or `gpus`',
    ),
    capabilities: grantList(
      '^[A-Za-z_]+$',
      'the name of a capability',
      'the capabilities that it may add, such as `NET_ADMIN`',
    ),
    namespaces: grantList(
      '^(?:network|pid|ipc|uts)$',
      '`network`, `pid`, `ipc` or `uts`',
      "the host's namespaces that it may join: `network`, `pid`, `ipc` or `uts`",
    ),
    volumes: grantList(
      '^[A-Za-z0-9][\\w.-]*$',
      'the name of a volume on the engine',
      'the volumes that it may use although they are not its own',
    ),
  },
  { ...strict, description: 'a map of `paths`, `devices`, `capabilities`, `namespaces` and `volumes`' },
);

const HostAccess = Type.Object(
  {
    allow: Type.Optional(
      Type.Array(StackReference, {
        description: 'the stacks that may reach the host in every way, as NAME on any node or NAME@NODE',
      }),
    ),
    grants: Type.Optional(
      mapOf(StackReference, Grants, 'a map of stacks, as NAME or NAME@NODE, to the single things that each may use'),
    ),
  },
  { ...strict, description: 'a map that refuses privileges, host paths and the like in all other stacks' },
);

const Rehearsals = Type.Object(
  {
    timeout: Type.Optional({
      ...Timeout,
      description: 'the time limit of one rehearsal, such as "30m"',
      default: '1h',
    }),
    memory: Type.Optional(
      Type.String({
        pattern: '^(?:[1-9][0-9]{1,6}[mM]|[1-9][0-9]{0,3}[gG])(?:[bB]|iB?)?$',
        description: 'the memory limit of each container of a rehearsal, such as "512m" or "4g"',
        default: '2g',
      }),
    ),
    pullRequests: Type.Optional(
      Type.Boolean({
        description: 'whether to rehearse pull requests that change only image tags or digests; needs a `forge`',
        default: false,
      }),
    ),
  },
  { ...strict, description: 'a map with the settings of rehearsals' },
);

const Images = Type.Object(
  {
    removePulled: Type.Optional(
      Type.Boolean({
        description: 'whether to remove the images that Windlass pulled once nothing needs them',
        default: false,
      }),
    ),
  },
  { ...strict, description: 'a map with the settings of the image clean-up' },
);

export const Controller = Type.Object(
  {
    ...documentHeader('Controller'),
    state: Type.Optional(Path),
    overlay: Type.Optional(Path),
    envFileDirectories: Type.Optional(
      Type.Array(Path, { description: 'the directories in which an absolute `env_file` may be' }),
    ),
    sources: Type.Optional(Type.Array(Source, { minItems: 1, description: 'the repositories to watch' })),
    trust: Type.Optional(Trust),
    hostAccess: Type.Optional(HostAccess),
    nodes: Type.Optional(mapOf(Name, Node, 'the engines; `local` is the default one')),
    reconcile: Type.Optional(Reconcile),
    vault: Type.Optional(Vault),
    secrets: Type.Optional(Secrets),
    archives: Type.Optional(Archives),
    images: Type.Optional(Images),
    rehearsals: Type.Optional(Rehearsals),
    api: Type.Optional(Api),
    notify: Type.Optional(Type.Array(Receiver, { description: 'the receivers of notifications' })),
    heartbeat: Type.Optional(Heartbeat),
  },
  { ...strict, title: 'Windlass Controller', description: 'The configuration of a controller (windlass.yaml).' },
);
export type Controller = Static<typeof Controller>;
