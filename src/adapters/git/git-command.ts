// Builds git's arguments and environment for the mirror, isolated from host configuration, hooks, prompts and helpers.
import { randomBytes } from 'node:crypto';
import { readFile, realpath, rename, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { unescape as decodePercents } from 'node:querystring';
import { Fault } from '../../core/fault.ts';
import { addExemptHost } from '../http/proxy.ts';
import { redactor } from '../process/redact.ts';
import type { ProgramInput } from '../process/run.ts';
import type { SourceAddress } from './source-address.ts';

/** Credentials reach git through its environment, never through arguments, URLs or configuration files. */
export interface Credentials {
  /** The HTTP(S) user name that goes with `password`. */
  readonly username?: string;
  /** The token or password for HTTP(S). */
  readonly password?: string;
  /** The SSH private key. Without it, ssh tries the user's default keys and the agent. */
  readonly sshKeyFile?: string;
  /** SSH host keys are checked strictly against this file. It defaults to `known_hosts` next to the mirror. */
  readonly knownHostsFile?: string;
}

/** The user name that git hosting services accept with a token. */
const TOKEN_USER = 'x-access-token';

/**
 * The fsck errors that a fetch ignores because they are harmless. Old tools produce them, and a malformed date must not
 * block a fleet.
 */
const HARMLESS_FSCK_ERRORS = [
  'badDate',
  'badDateOverflow',
  'badEmail',
  'badName',
  'badTimezone',
  'missingAuthor',
  'missingCommitter',
  'missingEmail',
  'missingNameBeforeEmail',
  'missingSpaceBeforeDate',
  'missingSpaceBeforeEmail',
  'multipleAuthors',
  'nulInCommit',
  'zeroPaddedDate',
  'zeroPaddedFilemode',
];

/**
 * These fsck errors only endanger a checkout, and the mirror is bare. TreeReader validates the trees that are used,
 * including the tip's before it is accepted, so a bad tree elsewhere in history or under a tag blocks nothing.
 */
const CHECKOUT_FSCK_ERRORS = [
  ...['hasDot', 'hasDotdot', 'hasDotgit', 'fullPathname', 'duplicateEntries', 'treeNotSorted', 'badFilemode'],
  ...['gitmodulesName', 'gitmodulesPath', 'gitmodulesUrl', 'gitmodulesUpdate', 'gitmodulesSymlink', 'gitmodulesBlob'],
];

const MIB = 1024 * 1024;
/** Limits a single allocation in git, so that a pack with a larger decompressed object is rejected. */
const ALLOCATION_LIMIT = '512m';

/** Git inherits these variables so that it works behind a proxy or with a private CA. */
const NETWORK_VARIABLES = [
  'http_proxy',
  'https_proxy',
  'no_proxy',
  'all_proxy',
  'HTTPS_PROXY',
  'NO_PROXY',
  'ALL_PROXY',
  'SSL_CERT_FILE',
  'SSL_CERT_DIR',
  'GIT_SSL_CAINFO',
];

export function readNetworkEnvironment(from: NodeJS.ProcessEnv = process.env): Record<string, string> {
  const found: Record<string, string> = {};
  for (const name of NETWORK_VARIABLES) {
    const value = from[name];
    if (value === undefined) continue;
    found[name] = value;
    const password = URL.parse(value)?.password;
    if (password) redactor.add(decodePercents(password));
  }
  return found;
}

/** Builds the base environment of every git command. Git's helper programs inherit it. */
export function buildGitEnvironment(mirrorDir: string): Record<string, string> {
  return {
    PATH: process.env['PATH'] ?? '/usr/local/bin:/usr/bin:/bin',
    // The user's home is avoided because it may contain .netrc and .gitconfig.
    HOME: mirrorDir,
    LC_ALL: 'C',
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_CONFIG_GLOBAL: globalConfigPath(mirrorDir),
    GIT_ATTR_NOSYSTEM: '1',
    GIT_TERMINAL_PROMPT: '0',
    GIT_ASKPASS: 'true',
    SSH_ASKPASS: 'true',
    GIT_NO_REPLACE_OBJECTS: '1',
    GIT_NO_LAZY_FETCH: '1',
    GIT_OPTIONAL_LOCKS: '0',
    GIT_ALLOC_LIMIT: ALLOCATION_LIMIT,
  };
}

/** Adds transport settings and credentials to the base environment. */
export function buildFetchEnvironment(
  mirrorDir: string,
  address: SourceAddress,
  credentials: Credentials,
  network: Readonly<Record<string, string>>,
): Record<string, string> {
  const environment = buildGitEnvironment(mirrorDir);
  if (address.kind === 'http')
    return {
      ...environment,
      ...addExemptHost(new URL(address.url), network),
      ...buildHeaderVariables(address.url, credentials),
    };
  if (address.kind === 'ssh') return { ...environment, ...buildSshVariables(mirrorDir, credentials) };
  return environment;
}

export function buildHeaderVariables(url: string, credentials: Credentials): Record<string, string> {
  const header = buildAuthorizationHeader(credentials);
  if (header === null) return {};
  return {
    GIT_CONFIG_COUNT: '2',
    // Scope the header to the origin and disable redirects, so that only the configured host receives it.
    GIT_CONFIG_KEY_0: `http.${new URL(url).origin}/.extraHeader`,
    GIT_CONFIG_VALUE_0: `Authorization: ${header}`,
    GIT_CONFIG_KEY_1: 'http.followRedirects',
    GIT_CONFIG_VALUE_1: 'false',
  };
}

/** Returns the Authorization header, or null without credentials, and registers it with the redactor. */
export function buildAuthorizationHeader(credentials: Credentials): string | null {
  const { password } = credentials;
  if (password === undefined || (password === '' && !credentials.username)) return null;
  if (/[\r\n\0]/.test(password)) throw new Fault('USAGE', "the source's token contains a line break");
  const basic = Buffer.from(`${credentials.username ?? TOKEN_USER}:${password}`).toString('base64');
  redactor.add(password);
  redactor.add(basic);
  return `Basic ${basic}`;
}

function buildSshVariables(mirrorDir: string, credentials: Credentials): Record<string, string> {
  const knownHosts = credentials.knownHostsFile ?? join(dirname(mirrorDir), 'known_hosts');
  const options = [
    '-F',
    '/dev/null',
    ...['BatchMode=yes', 'StrictHostKeyChecking=yes', 'GlobalKnownHostsFile=/dev/null'].flatMap(asOption),
    ...[`UserKnownHostsFile="${requireSshSafePath(knownHosts)}"`, 'ForwardAgent=no', 'ForwardX11=no'].flatMap(asOption),
    ...['ClearAllForwardings=yes', 'PermitLocalCommand=no', 'ControlMaster=no', 'ControlPath=none'].flatMap(asOption),
    ...['ConnectTimeout=20', 'ServerAliveInterval=15', 'ServerAliveCountMax=4', 'UpdateHostKeys=no'].flatMap(asOption),
  ];
  if (credentials.sshKeyFile !== undefined) {
    options.push('-i', requireSshSafePath(credentials.sshKeyFile), '-o', 'IdentitiesOnly=yes');
  }
  const agent = credentials.sshKeyFile === undefined ? process.env['SSH_AUTH_SOCK'] : undefined;
  return {
    GIT_SSH_COMMAND: ['ssh', ...options.map(quoteForShell)].join(' '),
    GIT_SSH_VARIANT: 'ssh',
    ...(agent === undefined ? {} : { SSH_AUTH_SOCK: agent }),
  };
}

function asOption(setting: string): readonly string[] {
  return ['-o', setting];
}

function requireSshSafePath(path: string): string {
  if (/["'%\\$`\x00-\x1f]/.test(path)) {
    throw new Fault(
      'USAGE',
      `cannot pass ${JSON.stringify(path)} to ssh; use a path without quotes, backslashes, % or $`,
    );
  }
  return path;
}

/** Git parses GIT_SSH_COMMAND with shell rules, so each argument is single-quoted. */
export function quoteForShell(argument: string): string {
  return `'${argument.replaceAll("'", "'\\''")}'`;
}

/** Builds the global options of every git command on the mirror. */
export function buildMirrorArguments(mirrorDir: string): readonly string[] {
  const settings = [
    'core.hooksPath=/dev/null',
    'core.fsmonitor=false',
    // By default, git does not flush refs and loose objects, so a power cut would leave empty files.
    'core.fsync=objects,reference,derived-metadata',
    'core.askPass=true',
    'credential.helper=',
    'gc.auto=0',
    // Writing the commit graph never finishes if an ancestor has the maximum possible date.
    'gc.writeCommitGraph=false',
    'maintenance.auto=false',
    'pack.threads=1',
    `core.bigFileThreshold=${16 * MIB}`,
    'core.packedGitLimit=128m',
    'pack.windowMemory=64m',
  ];
  return ['--no-pager', `--git-dir=${mirrorDir}`, ...settings.flatMap((setting) => ['-c', setting])];
}

/** Builds a git command that works on the mirror alone, without the network. */
export function buildMirrorCommand(mirrorDir: string, args: readonly string[]): ProgramInput {
  const env = buildGitEnvironment(mirrorDir);
  return { program: 'git', args: [...buildMirrorArguments(mirrorDir), ...args], cwd: mirrorDir, env };
}

export interface FetchExtras {
  /** Additional refspecs to fetch. */
  readonly refspecs?: readonly string[];
  /** A file that lists the IDs of objects that fsck skips. */
  readonly fsckSkipList?: string | null;
  readonly allowShallow?: boolean;
  readonly depth?: number;
}

export function buildFetchArguments(
  mirrorDir: string,
  address: SourceAddress,
  ref: string,
  localRef: string,
  { refspecs = [], fsckSkipList = null, allowShallow = false, depth }: FetchExtras = {},
): readonly string[] {
  return [
    ...buildNetworkArguments(mirrorDir, address),
    '-c',
    'transfer.fsckObjects=true',
    ...(fsckSkipList === null ? [] : ['-c', `fetch.fsck.skipList=${fsckSkipList}`]),
    ...[...HARMLESS_FSCK_ERRORS, ...CHECKOUT_FSCK_ERRORS].flatMap((id) => ['-c', `fetch.fsck.${id}=ignore`]),
    // Always keep the download as one pack, so that its size can be monitored as it arrives.
    '-c',
    'fetch.unpackLimit=1',
    '-c',
    'fetch.writeCommitGraph=false',
    'fetch',
    '--quiet',
    '--no-tags',
    '--no-recurse-submodules',
    '--no-write-fetch-head',
    '--no-auto-maintenance',
    '--no-show-forced-updates',
    '--atomic',
    ...(allowShallow ? ['--update-shallow'] : []),
    ...(depth === undefined ? [] : [`--depth=${depth}`]),
    '--end-of-options',
    addressArgument(address),
    `+${ref}:${localRef}`,
    ...refspecs,
  ];
}

/** Lists the remote's refs that match `patterns`. */
export function buildListRefsArguments(
  mirrorDir: string,
  address: SourceAddress,
  patterns: readonly string[],
): readonly string[] {
  return [
    ...buildNetworkArguments(mirrorDir, address),
    'ls-remote',
    '--symref',
    // The patterns are matched by the client, so without this flag the server would also send every pull request.
    ...(patterns.every((pattern) => pattern.startsWith('refs/tags/')) ? ['--tags'] : []),
    '--end-of-options',
    addressArgument(address),
    ...patterns,
  ];
}

/** Replaces one ref of the remote with the local ref of the same name. */
export function buildPushArguments(
  gitDir: string,
  address: SourceAddress,
  ref: string,
  dryRun: boolean,
): readonly string[] {
  return [
    ...buildNetworkArguments(gitDir, address),
    'push',
    '--quiet',
    ...(dryRun ? ['--dry-run'] : []),
    '--end-of-options',
    addressArgument(address),
    `+${ref}:${ref}`,
  ];
}

function buildNetworkArguments(mirrorDir: string, address: SourceAddress): readonly string[] {
  const protocol = address.kind === 'local' ? 'file' : address.kind === 'http' ? address.scheme : address.kind;
  return [
    ...buildMirrorArguments(mirrorDir),
    '-c',
    'protocol.allow=never',
    '-c',
    `protocol.${protocol}.allow=always`,
    // Servers commonly redirect http to https.
    ...(protocol === 'http' ? ['-c', 'protocol.https.allow=always'] : []),
    '-c',
    'protocol.version=2',
    '-c',
    'submodule.recurse=false',
    '-c',
    'http.lowSpeedLimit=1',
    '-c',
    'http.lowSpeedTime=60',
  ];
}

function addressArgument(address: SourceAddress): string {
  return address.kind === 'local' ? address.path : address.url;
}

function globalConfigPath(mirrorDir: string): string {
  return join(mirrorDir, 'windlass-gitconfig');
}

/**
 * Writes the only global configuration that git reads here. It marks a local source as a `safe.directory`, which git
 * does not accept from the command line for a local fetch. Configuring the source is the operator's consent.
 */
export async function writeGlobalConfig(mirrorDir: string, address: SourceAddress): Promise<void> {
  let text = '[safe]\n';
  if (address.kind === 'local') {
    const real = await realpath(address.path).catch(() => address.path);
    for (const path of new Set([address.path, real])) {
      for (const folder of [path, join(path, '.git'), `${path}.git`])
        text += `\tdirectory = ${quoteConfigValue(folder)}\n`;
    }
  }
  const path = globalConfigPath(mirrorDir);
  if ((await readFile(path, 'utf8').catch(() => null)) === text) return;
  const temporary = `${path}.${randomBytes(6).toString('hex')}`;
  await writeFile(temporary, text);
  await rename(temporary, path);
}

function quoteConfigValue(text: string): string {
  return `"${text.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\t', '\\t')}"`;
}
