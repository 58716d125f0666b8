// Explains the keys whose schema describes only the form of the value, as validation errors need it to.
import type { Kind } from '../../../src/core/spec/kinds/registry.ts';

/** By key: its description, or its description and a default that the schema does not declare. */
export type Notes = Readonly<Record<string, string | readonly [description: string, fallback: string]>>;

const FREE_TEXT = 'free text';
const HOOKS = 'a map of [phases](#hook-actions) to lists of actions';
const NODE = 'the target node; for a Swarm stack, a manager';

const under = (parent: string, notes: Notes): Notes =>
  Object.fromEntries(Object.entries(notes).map(([key, note]) => [`${parent}.${key}`, note]));

const WINDOW: Notes = {
  allow: 'when the window opens',
  deny: 'when a freeze begins; a window has either this or `allow`',
  duration: 'how long it stays open',
  timezone: ['a time zone such as Europe/Berlin', 'UTC'],
};

const STACK_SETTINGS: Notes = {
  node: [NODE, 'local'],
  runtime: 'whether the stack runs as a Compose project or on [Swarm](swarm.md)',
  drift: 'whether the controller repairs, reports or ignores drift',
  healStoppedAfter: ['how long the controller leaves a deliberately stopped or paused container alone', '0s'],
  onDataLeft:
    'whether a commit that [leaves data behind](deploys.md#changes-to-storage) is refused or only warned about; `allow` also lets Swarm delete anonymous volumes',
  onFailure: 'whether a failed deploy stays in place or is rolled back',
  timeout: 'the time limit of a deploy; overrides `reconcile.timeout`',
  ...under('windows[]', WINDOW),
};

const BACKUP: Notes = {
  schedule: 'when the controller makes a backup',
  'drill.schedule': 'when the controller runs a drill',
  'keep.last': 'the number of most recent archives to keep',
  'keep.daily': 'the number of days for which one archive each is kept',
  'keep.weekly': 'the same for weeks',
  'keep.monthly': 'the same for months',
};

const REQUEST: Notes = {
  notBefore: 'the earliest time to run, in UTC, such as 2026-12-01T00:00:00Z',
  expires: 'when the request expires, in UTC',
};

/** The keys whose children get no rows, because their note covers them. */
export const COLLAPSED_KEYS: readonly string[] = ['hooks', 'archives.replicas'];

export const ACTION_NOTES: Notes = {
  sleep: 'how long to wait',
  'exec.user': 'the user that runs the command',
  'backup.reason': 'the reason for the backup',
  'if.equals': 'matches this value',
  'if.not_equals': 'matches any other value',
  'if.in': 'matches any of these values',
  'if.empty': 'whether the value must be empty',
  // biome-ignore lint/suspicious/noThenProperty: it is the name of a key in the document
  then: 'the actions to run if the condition matches; required with `if`',
  else: 'the actions to run otherwise',
};

export const ACTION_OPTION_NOTES: Notes = {
  timeout: ["the time limit; a job's own timeout replaces the default", '5m'],
  on_failure: 'whether a failure ends the phase',
};

export const NOTES: Readonly<Record<Kind, Notes>> = {
  Controller: {
    state: 'the state directory; default: `/var/lib/windlass` for root, otherwise `~/.local/state/windlass`',
    overlay: 'a directory of untracked files and data, laid out like the repository; `none` stops using one',
    sources: 'the repository to watch; entries after the first are ignored with a warning',
    ...under('sources[].forge', {
      kind: 'which API the server has',
      tokenFile: 'a file with the API token; it is read for each request',
      url: "the forge's web address; by default it is derived from the source's `url`",
      repository: "the repository's path, such as `acme/fleet`; by default it is derived from the source's `url`",
      forks: 'also preview pull requests from forks',
    }),
    ...under('sources[].status', {
      username: 'the user that goes with `passwordFile`',
      passwordFile: 'a file with an HTTP password or token that may push',
      sshKeyFile: 'a private SSH key that may push',
    }),
    ...under('sources[].submodules[]', {
      username: 'the user that goes with `passwordFile`',
      passwordFile: 'a file with the HTTP password or token for this prefix',
      sshKeyFile: 'the private SSH key for this prefix',
      knownHostsFile: "the known SSH host keys, if they are not the source's",
      caFile: "the CA certificates, if they are not the source's",
    }),
    ...under('sources[]', {
      status: 'publishes the [status document](status-document.md); `{}` pushes with the credential of the source',
      name: ['the name of the source', 'main'],
      poll: ['how often to fetch', '60s'],
      username: 'the user for HTTP authentication',
      passwordFile: 'a file with the HTTP password or token, read at each fetch',
      sshKeyFile: 'the private SSH key',
      knownHostsFile: 'the known SSH host keys',
      caFile: 'the CA certificates for HTTPS',
    }),
    ...under('trust', {
      deploy: 'which commits must be signed: none, the tip, or all new ones',
      allowedSignersFile: 'an SSH allowed signers file of trusted keys',
      keyringFile: 'an OpenPGP keyring of trusted keys',
      revokedFile: 'a file of revoked keys; changes take effect immediately',
      clockSkew: ["how far a signer's clock may differ from the controller's", '5m'],
      maxLifetime: ['the longest validity of a request or approval', '30d'],
      'anchor.policy': 'the SHA-256 of the anchored policy file',
      'anchor.environment': 'the environment that requests and approvals must name',
    }),
    nodes: 'the Docker engines by name; a stack without `node` runs on `local`',
    ...under('nodes.*', {
      host: 'the address of the engine: `ssh://[USER@]HOST[:PORT][/SOCKET]`, `tcp://HOST:PORT` or `unix:///SOCKET`',
      context: 'a Docker context to take the address and the certificates from, instead of `host`',
      sshKeyFile: 'the private key for an `ssh://` address, instead of those that `ssh` finds',
      knownHostsFile: 'the host keys for an `ssh://` address, instead of those that `ssh` finds',
      helperImage:
        'an image on the node with GNU tar, coreutils and findutils, for a node with another CPU architecture',
      id: 'the value of `ref+node://id`',
      ip: 'the value of `ref+node://ip`',
      meshIp: 'the value of `ref+node://mesh-ip`',
      internalIp: 'the value of `ref+node://internal-ip`',
      hostname: 'the value of `ref+node://hostname`',
      tlsDirectory: 'the directory with `ca.pem`, `cert.pem` and `key.pem` for TLS',
    }),
    ...under('reconcile', {
      interval: ['how often to resync all stacks', '5m'],
      timeout: ['the time limit of a deploy', '10m'],
      settle: ['how long a stack must stay healthy for a deploy to succeed', '10s'],
      windows: 'the `allow` windows of stacks that declare none, and `deny` windows for all stacks',
      ...under('windows[]', WINDOW),
    }),
    ...under('vault', {
      kind: 'where secrets are stored; `sops` is ignored with a warning, since `ref+sops` works with either other kind',
      identityFile: 'the age key; default: `age.key` in the state directory',
      address: 'the URL of the OpenBao or Vault server',
      mount: ['the KV v2 mount', 'secret'],
      tokenFile: 'a file with the token for the server',
      caFile: 'a PEM file with the CA certificates of the server; it replaces the default CAs',
    }),
    'secrets.directory': 'the directory that `ref+file` reads from',
    ...under('archives', {
      kind: 'the type of the store',
      directory: 'the folder of a `dir` store; default: `archives` in the state directory',
      caFile: 'the CA certificates of the S3 server',
      credentialsFile: 'a file that sets AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
      accessKey: 'a secret reference (`ref+file`, `ref+env` or `ref+vault`) to the S3 access key',
      secretKey: 'a secret reference to the S3 secret key',
      sshKeyFile: 'the private key for SFTP',
      passphrase: 'a secret reference to the passphrase of that key',
      password: 'a secret reference to the SFTP password',
      knownHostsFile: 'the known host keys for SFTP',
      replicas:
        'other stores that get a copy of each archive; each takes a `name` and the keys from `kind` to `hostKey`',
      recipients: 'age recipients that can decrypt the secrets in an archive',
      'restic.passwordFile': 'a file with the password of the repository',
    }),
    'api.listen': 'turns on the [HTTP server](api.md); a bare port means loopback',
    'api.tokenFile': 'holds the operator token',
    'api.readOnlyTokenFile': 'holds a token that can only read',
    'api.tokens[].name': 'identifies the token in the events of its actions',
    'api.tokens[].role': 'what the token [may do](api.md#tokens)',
    'api.tokens[].stacks': 'limits its actions to [these stacks](api.md#limits-by-stack)',
    'api.tokens[].file': 'holds the token',
    'api.tls.certFile': 'the certificate chain in PEM format',
    'api.tls.keyFile': 'its private key, not encrypted',
    'api.webhookSecretFile': 'holds the secret with which the forge signs webhooks',
    'api.publicUrl': "the dashboard's address, for links in notifications and behind a reverse proxy",
    'api.trustedProxies':
      'the reverse proxies whose `X-Forwarded-For` [names the client](api.md#tls-and-reverse-proxies)',
    'api.sessionLifetime': ['how long a browser [stays signed in](api.md#sessions), up to 365d', '7d'],
    'heartbeat.interval': ['the time between two [requests](notifications.md#heartbeat), from 1s to 24h', '30s'],
    ...under('api.oidc', {
      issuer: 'the address of the [OpenID Connect provider](api.md#openid-connect)',
      clientId: 'the ID under which Windlass is registered there',
      clientSecretFile: 'holds the client secret; a public client has none',
      caFile: "the certificate authority of the provider, instead of the system's",
      scopes: 'requested besides `openid`; default: `email`, `profile`, and `groups` if the provider offers it',
      groupsClaim: ["the claim that lists a person's groups", 'groups'],
      'operator.groups': 'their members are operators',
      'operator.emails': 'the verified addresses of operators',
      'operator.stacks': 'limits their actions to [these stacks](api.md#limits-by-stack)',
      'teams[].groups': "their members are operators of the team's stacks",
      'teams[].emails': 'the verified addresses of further members',
      'teams[].stacks': 'the [stacks](api.md#limits-by-stack) on which the team may act',
      'readOnly.groups': 'their members may read',
      'readOnly.emails': 'the verified addresses of people who may read',
    }),
    notify: 'the [receivers of notifications](notifications.md)',
    'notify[].name': 'the name in logs and for `notify test`; default: the kind',
    'notify[].kind': 'the format and protocol',
  },
  Fleet: { name: 'the name of the fleet', description: FREE_TEXT, ...under('defaults', STACK_SETTINGS) },
  Stack: {
    name: 'the name of the stack',
    description: FREE_TEXT,
    app: 'the app to instantiate; omit it for a plain Compose project',
    group: 'the group that the stack belongs to',
    hooks: HOOKS,
    ...STACK_SETTINGS,
    ...under('backup', BACKUP),
  },
  App: {
    name: 'must match the name of the folder',
    description: FREE_TEXT,
    hooks: HOOKS,
    ...under('vars.*', {
      required: 'whether a stack must set the variable',
      description: FREE_TEXT,
      minimum: 'the lowest allowed value',
      maximum: 'the highest allowed value',
    }),
    ...under('plugs.*', {
      interface: 'the interface that the provider must offer',
      optional: 'whether the plug may stay unconnected',
      description: FREE_TEXT,
    }),
  },
  Job: {
    name: 'must match the name of the file',
    description: FREE_TEXT,
    service: 'the service whose image, environment, networks and volumes the job uses',
    working_dir: 'the working directory in the container',
    timeout: 'the time limit',
    retries: 'the number of retries after a failure',
    ttl: 'how long a finished container is kept',
  },
  Backup: { description: FREE_TEXT, ...BACKUP },
  Policy: under('rules[]', {
    operation: 'the operation that the rule covers',
    maxLifetime: 'the longest validity of a request or approval',
    minDelay: 'the shortest wait before a request may run',
  }),
  Restore: {
    node: 'the node to restore onto',
    stack: 'the archived stack',
    target: 'another name to restore it under',
    ...REQUEST,
  },
  Recover: {
    node: 'the node to recover onto; a stack that keeps its name replaces its copy on the old node',
    ...REQUEST,
  },
  Clone: { stack: 'the stack to copy', target: 'the name of the copy', node: 'the node of the copy', ...REQUEST },
  Move: { stack: 'the stack to move', target: 'its new name', node: 'its new node', ...REQUEST },
  Upgrade: { stack: 'the stack of the database', service: 'the database, as named in `databases`', ...REQUEST },
  Purge: { stack: 'the stack that owns the volumes', ...REQUEST },
};
