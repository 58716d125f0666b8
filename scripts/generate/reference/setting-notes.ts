// Explains the keys whose schema describes only the form of the value, as validation errors need it to.
import type { Kind } from '../../../src/core/spec/kinds/registry.ts';

/** Marks a key that only groups others, and so needs no row. */
export const SECTION = Symbol('section');

/** By key: its description, or its description and a default that the schema does not declare. */
export type Notes = Readonly<
  Record<string, string | readonly [description: string, fallback: string] | typeof SECTION>
>;

const FREE_TEXT = 'free text';
const HOOKS = 'a map of [phases](#hook-actions) to lists of actions';
const OWN_CAS = "the server's CA certificates in PEM format, instead of the default ones";
const ARCHIVE = "an archive's [full ID](#request-keys)";

const under = (parent: string, notes: Notes): Notes =>
  Object.fromEntries(Object.entries(notes).map(([key, note]) => [`${parent}.${key}`, note]));

const each = (keys: readonly string[], note: Notes[string]): Notes =>
  Object.fromEntries(keys.map((key) => [key, note]));

const STACK_SETTINGS: Notes = {
  node: ['the target node; for a Swarm stack, a manager', 'local'],
  nodes: 'the nodes that each run a copy, in the order of deployment',
  runtime: '`compose` or [`swarm`](swarm.md)',
  drift: '`heal` repairs drift, `warn` reports it, `off` ignores it',
  healStoppedAfter:
    'how long a deliberately stopped or paused container is left alone; without it, only [while another container works on its data](healing.md#a-grace-period-for-backup-tools)',
  firstBackupAfter: [
    'how long after its deploy a scheduled stack gets its [first backup](backups.md#the-first-backup)',
    '5m',
  ],
  onDataLeft:
    'by default, a change is held if a service would [go on without its data](start-check.md#data); `refuse` holds every commit that leaves data behind, `warn` none, and `allow` also lets Swarm delete anonymous volumes',
  onFailure:
    '`hold` leaves a failed deploy in place, `rollback` rolls it back, and `rollback-if-safe` does so only if the update cannot have changed data',
  safeUpdates:
    'rehearses each update, and backs up before it; `when-possible` goes on after an inconclusive rehearsal; as a default, it applies to the stacks that have backups',
  imageUpdates: 'checks the registry for tags that point to a new image',
  'imageUpdates.schedule': 'when to check, or `never` to override a default',
  timeout: 'overrides `reconcile.timeout`',
  ...under('windows[]', {
    ...each(['allow', 'deny'], 'when the window opens, or a freeze begins; give one of the two'),
    duration: 'how long it lasts',
    timezone: ['such as Europe/Berlin', 'UTC'],
  }),
};

const BACKUP: Notes = {
  quiesce:
    'a map of services to `stop`, `pause` or `none` during a backup; an unlisted service is stopped if it can write backed-up data',
  ...each(
    ['volumes.include', 'volumes.exclude'],
    'globs of volume keys or bind mount sources as written in the Compose file, such as ./data',
  ),
  schedule: 'when to back up',
  ...each(['keep', 'drill'], SECTION),
  'drill.schedule': 'when to run a restore drill',
  'keep.last': 'the number of most recent archives to keep',
  ...each(
    ['keep.hourly', 'keep.daily', 'keep.weekly', 'keep.monthly'],
    'the number of hours, days, weeks or months for which one archive each is kept',
  ),
};

const REQUEST: Notes = {
  reason: FREE_TEXT,
  notBefore: 'the earliest time to run, in UTC, such as 2026-12-01T00:00:00Z',
  expires: 'the latest time, in UTC',
};

/** The keys whose children get no rows, because their note covers them. */
export const COLLAPSED_KEYS: readonly string[] = ['hooks', 'archives.replicas', 'reconcile.windows'];

export const ACTION_NOTES: Notes = {
  ...each(['exec', 'if'], SECTION),
  halt: 'skips the remaining actions; a string gives the reason',
  'wait-healthy': 'the services to wait for; `true` means all',
  'exec.service': 'the service to run a command in',
  'exec.command': 'as in a [Job](#job)',
  'exec.user': 'the user that runs it',
  http: 'a request, with the keys of `http` in a [Job](#job)',
  backup: 'backs up the stack',
  'backup.reason': FREE_TEXT,
  sleep: 'how long to wait',
  'if.value': 'the value to test with one of the next four keys, such as "ref+hook://outputs/NAME"',
  ...each(['if.equals', 'if.not_equals'], 'the value to compare with'),
  'if.in': 'matches any of these values',
  'if.empty': 'whether the value must be empty',
  ...each(['then', 'else'], 'what runs if the test matches, and otherwise; `if` requires `then`'),
};

export const ACTION_OPTION_NOTES: Notes = {
  timeout: ["a job's own timeout replaces the default", '5m'],
  on_failure: '`abort` the phase or `continue`',
};

export const NOTES: Readonly<Record<Kind, Notes>> = {
  Controller: {
    ...each(
      ['trust', 'reconcile', 'vault', 'secrets', 'archives', 'images', 'rehearsals', 'api', 'api.tls', 'api.oidc'],
      SECTION,
    ),
    state: 'the state directory; default: `/var/lib/windlass` for root, otherwise `~/.local/state/windlass`',
    overlay: 'a directory of untracked files and data, laid out like the repository; `none` stops using one',
    sources: 'the repository to watch; entries after the first are ignored, and `doctor` fails on them',
    ...under('sources[]', {
      name: ['identifies the source', 'main'],
      poll: ['how often to fetch', '60s'],
      ...each(['username', 'passwordFile'], 'the HTTP user, and the password or token, which is read at each fetch'),
      ...each(['sshKeyFile', 'knownHostsFile'], 'the private key and the host keys for SSH'),
      caFile: 'the CA certificates for HTTPS',
      status: 'publishes the [status document](status-document.md); `{}` pushes with the credential of the source',
      ...under('status', each(['username', 'passwordFile', 'sshKeyFile'], 'a credential that may push')),
      ...under('submodules[]', {
        ...each(['username', 'passwordFile', 'sshKeyFile'], 'the credential for this prefix'),
        ...each(['knownHostsFile', 'caFile'], "default: the source's"),
      }),
      ...under('forge', {
        kind: 'its API',
        tokenFile: 'the API token, read for each request',
        ...each(
          ['url', 'repository'],
          "its web address, and a path such as `acme/fleet`; default: derived from the source's `url`",
        ),
        forks: 'whether to preview pull requests from forks',
      }),
    }),
    ...under('trust', {
      deploy: 'which commits must be signed: `none`, the tip (`head`), or `all` new ones',
      ...each(['allowedSignersFile', 'keyringFile'], 'the trusted keys, as SSH allowed signers or an OpenPGP keyring'),
      revokedFile: 'the revoked keys; changes take effect immediately',
      clockSkew: ["how far a signer's clock may differ from the controller's", '5m'],
      maxLifetime: ['the longest validity of a request or approval', '30d'],
      'anchor.policy': 'the SHA-256 of the anchored policy file',
      'anchor.environment': 'the environment that requests and approvals must name',
    }),
    hostAccess: 'if present, refuses privileges, host paths and the like, except as allowed here',
    ...under('hostAccess.grants.*', {
      paths: 'exact host paths, such as `/etc/localtime:ro`',
      devices: 'such as `/dev/dri` or `gpus`',
      capabilities: 'such as `NET_ADMIN`',
      namespaces: "the host's `network`, `pid`, `ipc` or `uts`",
      volumes: 'volumes that are not its own',
    }),
    nodes: 'the Docker engines by name',
    ...under('nodes.*', {
      host: '`ssh://[USER@]HOST[:PORT][/SOCKET]`, `tcp://HOST:PORT` or `unix:///SOCKET`',
      context: 'a Docker context to take the address and the certificates from, instead of `host`',
      ...each(['sshKeyFile', 'knownHostsFile'], 'the private key and the host keys, instead of those that `ssh` finds'),
      helperImage:
        'an image on the node with GNU tar, coreutils and findutils, for a node with another CPU architecture',
      ...each(
        ['id', 'ip', 'meshIp', 'internalIp', 'hostname'],
        'the values of `ref+node://id`, `ip`, `mesh-ip`, `internal-ip` and `hostname`',
      ),
      tlsDirectory: 'holds `ca.pem`, `cert.pem` and `key.pem`',
    }),
    ...under('reconcile', {
      interval: ['how often to resync all stacks', '5m'],
      schedule: 'when to fetch and reconcile',
      timeout: ['the time limit of a deploy', '10m'],
      settle: ['how long a stack must stay healthy for a deploy to succeed', '10s'],
      windows:
        'the `allow` windows of stacks that declare none, and `deny` windows for all, written as in a [Stack](#stack)',
    }),
    ...under('vault', {
      kind: 'where secrets are stored: `embedded` or `openbao`; `sops` is ignored and fails `doctor`, since `ref+sops` works with both',
      identityFile: 'the age key; default: `age.key` in the state directory',
      address: 'the URL of the OpenBao or Vault server',
      mount: ['the KV v2 mount', 'secret'],
      prefix: 'the path of the secrets in the mount',
      tokenFile: 'the token for the server',
      caFile: OWN_CAS,
    }),
    'secrets.directory': "the directory on the controller's host that `ref+file` reads from",
    ...under('archives', {
      kind: 'the type of the store',
      directory: 'the folder of a `dir` store; default: `archives` in the state directory',
      ...each(['bucket', 'prefix', 'region'], 'the location of an S3 store'),
      caFile: 'the CA certificates of the S3 server',
      credentialsFile: 'sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
      ...each(['accessKey', 'secretKey'], 'secret references (`ref+file`, `ref+env` or `ref+vault`) to the S3 keys'),
      sshKeyFile: 'the private key for SFTP',
      ...each(['passphrase', 'password'], "secret references to that key's passphrase, or to the SFTP password"),
      knownHostsFile: 'the host keys for SFTP',
      replicas:
        'other stores that get a copy of each archive; each takes a `name` and the keys from `kind` to `hostKey`',
      recipients: 'age recipients that can decrypt the secrets in an archive',
      'check.interval': 'how often each store is [checked for damage](archive-stores.md#damage); default: `24h`',
      'check.budget': 'how much of each store a check reads, such as `20GiB`, or 0 for no sample; default: `1GiB`',
      'restic.passwordFile': "the repository's password",
    }),
    ...under('api', {
      listen: 'turns on the [HTTP server](api.md); a bare port means loopback',
      ...each(['tokenFile', 'readOnlyTokenFile'], 'the operator token, and one that can only read'),
      'tokens[].name': 'identifies the token in events',
      'tokens[].role': 'what the token [may do](api.md#tokens)',
      'tokens[].stacks': 'limits its actions to [these stacks](api.md#limits-by-stack)',
      'tokens[].file': 'holds the token',
      ...each(
        ['tls.certFile', 'tls.keyFile'],
        'the certificate chain for HTTPS in PEM format, and its unencrypted key',
      ),
      webhookSecretFile: 'the secret with which the forge signs webhooks',
      publicUrl: "the dashboard's address, for links in notifications and behind a reverse proxy",
      trustedProxies: 'the reverse proxies whose `X-Forwarded-For` [names the client](api.md#tls-and-reverse-proxies)',
      sessionLifetime: ['how long a browser [stays signed in](api.md#sessions), up to 365d', '7d'],
    }),
    ...under('api.oidc', {
      ...each(['operator', 'readOnly'], SECTION),
      issuer: 'the address of the [OpenID Connect provider](api.md#openid-connect)',
      clientId: 'the ID under which Windlass is registered there',
      clientSecretFile: 'its secret; a public client has none',
      caFile: "the certificate authority of the provider, instead of the system's",
      scopes: 'requested besides `openid`; default: `email`, `profile`, and `groups` if the provider offers it',
      groupsClaim: ["the claim that lists a person's groups", 'groups'],
      ...each(['operator.groups', 'operator.emails'], 'the operators, by group or verified address'),
      'operator.stacks': 'limits their actions to [these stacks](api.md#limits-by-stack)',
      ...each(['teams[].groups', 'teams[].emails'], "the team's members, likewise"),
      'teams[].stacks': 'the [stacks](api.md#limits-by-stack) of which they are operators',
      ...each(['readOnly.groups', 'readOnly.emails'], 'the people who may read, likewise'),
    }),
    notify: 'the [receivers of notifications](notifications.md)',
    ...under('notify[]', {
      name: 'for logs and `notify test`; default: the kind',
      kind: 'the protocol',
      urlFile: 'the http or https URL, instead of `url`',
      caFile: OWN_CAS,
      secretFile: 'the key that signs the messages of a `webhook`',
      tokenFile: 'an access token for `ntfy`',
      ...each(['username', 'passwordFile'], 'the login for `ntfy`, `apprise` or `email`'),
      priority: SECTION,
      'priority.info': 'the `ntfy` priority of this level, from 1 to 5',
      ...each(['priority.warning', 'priority.error'], 'likewise'),
    }),
    heartbeat: SECTION,
    ...under('heartbeat', {
      ...each(
        ['url', 'urlFile'],
        'an http or https URL that the controller requests for as long as reconciling works; give one of the two',
      ),
      caFile: 'as for `notify`',
      interval: ['the time between two [requests](notifications.md#heartbeat), from 1s to 24h', '30s'],
    }),
  },
  Fleet: { name: 'identifies the fleet', description: FREE_TEXT, nodes: SECTION, ...under('defaults', STACK_SETTINGS) },
  Stack: {
    ...each(['suspend', 'backup'], SECTION),
    'suspend.until': 'when that ends, such as 2026-12-01T00:00:00Z',
    name: 'identifies the stack',
    description: FREE_TEXT,
    app: 'the app to instantiate; omit it for a plain Compose project',
    group: "the stack's group",
    ...each(
      ['files', 'profiles', 'envFiles'],
      'as for `docker compose -f`, `--profile` and `--env-file`, which replaces `.env`',
    ),
    hooks: HOOKS,
    ...STACK_SETTINGS,
    ...under('backup', BACKUP),
  },
  App: {
    name: "must equal the folder's name",
    description: FREE_TEXT,
    hooks: HOOKS,
    vars: SECTION,
    ...under('vars.*', {
      type: "the variable's type",
      required: 'whether a stack must set it',
      description: FREE_TEXT,
      ...each(['minimum', 'maximum'], 'the lowest and highest allowed value'),
    }),
    ...under('plugs.*', {
      interface: 'what the provider must offer',
      optional: 'whether the plug may stay unconnected',
      description: FREE_TEXT,
    }),
  },
  Job: {
    name: "must match the file's name",
    description: FREE_TEXT,
    context: 'where it runs',
    service: 'the service whose image, environment, networks and volumes the job uses',
    image: 'default: that of `service`',
    entrypoint: 'written like `command`',
    command: 'what to run, without NUL characters',
    working_dir: 'a path in the container',
    schedule: 'when to run the job',
    timeout: 'the time limit',
    retries: 'the number of retries after a failure',
    delete_policy: 'when its container is removed; `before-creation` always applies',
    ttl: 'how long a finished container is kept',
  },
  Backup: { description: FREE_TEXT, ...BACKUP },
  Policy: under('rules[]', {
    operation: 'what the rule covers',
    maxLifetime: 'the longest validity of a request or approval',
    minDelay: 'the shortest wait before a request may run',
  }),
  Restore: {
    node: 'the node to restore onto',
    stack: 'the archived stack',
    target: 'another name to restore it under',
    archive: ARCHIVE,
    ...REQUEST,
  },
  Recover: {
    node: 'the node to recover onto; a stack that keeps its name replaces its copy on the old node',
    'from.*.stack': 'NAME on the local node, or NAME@NODE',
    ...each(['archive', 'from.*.archive'], ARCHIVE),
    ...REQUEST,
  },
  Clone: {
    stack: 'the stack to copy',
    target: 'the name of the copy',
    node: 'the node of the copy',
    archive: ARCHIVE,
    ...REQUEST,
  },
  Move: { stack: 'the stack to move', target: 'its new name', node: 'its new node', archive: ARCHIVE, ...REQUEST },
  Upgrade: { stack: 'the stack of the database', service: 'the database, as named in `databases`', ...REQUEST },
  Purge: { stack: 'the stack that owns the volumes', ...REQUEST },
};
