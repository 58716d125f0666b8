// Chooses the key that signs in the operator's clone, and predicts whether git can use it.
import { readdir, readFile, stat } from 'node:fs/promises';
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { parseKeyLine } from '../../../core/trust/ssh/allowed-signers.ts';
import { computeSshFingerprint } from '../../../core/trust/ssh/ssh-key.ts';
import type { SigningConfig, WantedKeys } from '../../../ports/clone.ts';
import { explainCrlf, extractPublicKey, findKeyObstacle } from '../../process/ssh-key.ts';
import { buildOperatorEnvironment, type CloneGit, type CloneOptions } from './run-git.ts';

const AGENT_MS = 20_000;
const MAX_KEY_BYTES = 64 * 1024;
const LITERAL_KEY = /^(?:key::|(?:ssh|ecdsa|sk)-\S+ \S)/;

/** Returns the value of a git setting by its lower-case name, or ''. */
type Setting = (name: string) => string;

export async function chooseSigningKey(
  git: CloneGit,
  system: CloneOptions,
  wanted?: WantedKeys,
): Promise<SigningConfig> {
  const setting = await readSettings(git);
  const configured = await describeConfiguredKey(setting, system);
  if (wanted === undefined) return configured;
  const { hasKey, fingerprint, format } = configured;
  const isUnlisted = fingerprint !== null && !wanted.principals.has(fingerprint);
  const needsOther =
    !hasKey || (!wanted.keepsConfiguredKey && (isUnlisted || (format !== 'ssh' && format !== 'openpgp')));
  const other = needsOther ? await findWantedKey(setting, system, wanted) : null;
  if (other === null)
    return format === 'ssh'
      ? { ...configured, ...(await checkSshKey(setting('user.signingkey'), setting, system)) }
      : configured;
  // A checkout on a server is often only pulled, and has no identity. The key alone says who signed.
  const hasIdentity = (await git.tryRun(['var', 'GIT_COMMITTER_IDENT'])).exitCode === 0;
  const identity = [
    `user.name=${setting('user.name') || other.principal}`,
    `user.email=${setting('user.email') || `${other.principal}@localhost`}`,
  ];
  git.configureSigning(['gpg.format=ssh', `user.signingkey=${other.key}`, ...(hasIdentity ? [] : identity)]);
  const check = await checkSshKey(other.key, setting, system);
  return { format: 'ssh', isWanted: true, hasKey: true, fingerprint: other.fingerprint, ...check };
}

async function readSettings(git: CloneGit): Promise<Setting> {
  const { stdout } = await git.tryRun(['config', '-z', '--get-regexp', '^(gpg|user|commit|windlass)\\.']);
  const settings = new Map<string, string>();
  // In git config, the last value wins and a key without a value means true.
  for (const line of stdout.split('\0')) {
    const separator = line.indexOf('\n');
    if (line !== '')
      settings.set(separator < 0 ? line : line.slice(0, separator), separator < 0 ? 'true' : line.slice(separator + 1));
  }
  return (name) => settings.get(name) ?? '';
}

async function describeConfiguredKey(setting: Setting, system: CloneOptions): Promise<SigningConfig> {
  const format = setting('gpg.format') || 'openpgp';
  const key = setting('user.signingkey');
  const isWanted = key !== '' || /^(?:true|yes|on|1)$/i.test(setting('commit.gpgsign'));
  if (format === 'ssh') {
    const hasKey = key !== '' || setting('gpg.ssh.defaultkeycommand') !== '';
    return { format: 'ssh', isWanted, hasKey, fingerprint: await readSshFingerprint(key, system) };
  }
  if (format !== 'openpgp')
    return { format: format === 'x509' ? 'x509' : 'unknown', isWanted, hasKey: key !== '', fingerprint: null };
  const program = expandHome(setting('gpg.openpgp.program') || setting('gpg.program') || 'gpg', system);
  const keyQuery = key || setting('user.email');
  const fingerprint = keyQuery === '' ? null : await readOpenPgpFingerprint(program, keyQuery, system);
  // Without `user.signingkey` gpg looks for a secret key of the committer's address.
  return { format: 'openpgp', isWanted, hasKey: key !== '' || fingerprint !== null, fingerprint };
}

const expandHome = (path: string, { env }: Pick<CloneOptions, 'env'>): string =>
  path.startsWith('~/') ? join(env['HOME'] ?? homedir(), path.slice(2)) : path;

/**
 * Tries the key that `windlass setup` recorded, the keys in ~/.ssh and those of the agent. A key that can sign goes
 * before one that is locked, and a public key without its private half is passed over.
 */
async function findWantedKey(setting: Setting, system: CloneOptions, { principals }: WantedKeys) {
  const folder = expandHome('~/.ssh', system);
  const files = (await readdir(folder).catch(() => [])).filter((name) => name.endsWith('.pub')).sort();
  const inAgent = await listAgentKeys(system);
  const keys = [setting('windlass.signingkey'), ...files.map((name) => join(folder, name))];
  const recorded = await identifyKey(setting('windlass.signingkey'), system);
  let locked = null;
  for (const key of [...keys, ...inAgent.map((line) => `key::${line}`)]) {
    const fingerprint = await identifyKey(key, system);
    const principal = fingerprint === null ? undefined : principals.get(fingerprint);
    // If the user who ran sudo is not the checkout's owner, only the key that `windlass setup` recorded may be used.
    // That user must not come to sign with a colleague's key that was merely found there.
    if (principal === undefined || (system.owner?.isCaller === false && fingerprint !== recorded)) continue;
    const found = { key: LITERAL_KEY.test(key) ? key : locateKey(key, system), fingerprint, principal };
    if (inAgent.some((line) => parseFingerprint(line) === fingerprint)) return found;
    const { text } = await readPrivateKey(key, system);
    if (text !== '' && findKeyObstacle(text) === null) return found;
    if (text !== '') locked ??= found;
  }
  return locked;
}

/**
 * Returns a `problem` if git will not be able to sign with the SSH key. Git runs without a terminal here, so only an
 * agent or a graphical prompt can unlock a key that has a passphrase.
 */
async function checkSshKey(
  key: string,
  setting: Setting,
  system: CloneOptions,
): Promise<Pick<SigningConfig, 'problem'>> {
  const { path, text } = await readPrivateKey(key, system);
  const obstacle = findKeyObstacle(text);
  if (obstacle === null || setting('gpg.ssh.program') !== '') return {};
  const fingerprint = await identifyKey(key, system);
  const inAgent = (await listAgentKeys(system)).map(parseFingerprint);
  if (fingerprint === null ? inAgent.length > 0 : inAgent.includes(fingerprint)) return {};
  if (obstacle === 'crlf') {
    const problem = await explainCrlf(path);
    return problem === null ? {} : { problem: `the signing key ${path} ${problem}` };
  }
  if (['SSH_ASKPASS', 'DISPLAY', 'WAYLAND_DISPLAY'].some((name) => system.env[name])) return {};
  const start = system.env['SSH_AUTH_SOCK'] ? '' : 'start one with `eval "$(ssh-agent)"`, and ';
  return {
    problem: `the signing key ${path} has a passphrase, and no agent holds it; ${start}run \`ssh-add ${path}\`${system.owner ? ' without sudo' : ''}`,
  };
}

async function listAgentKeys({ run, env, folder }: CloneOptions): Promise<readonly string[]> {
  if (!env['SSH_AUTH_SOCK']) return [];
  const input = { program: 'ssh-add', args: ['-L'], cwd: folder, env: buildOperatorEnvironment(env) };
  const listing = await run({ ...input, deadlineMs: AGENT_MS }).catch(() => null);
  return listing?.exitCode === 0 ? listing.stdout.trimEnd().split('\n') : [];
}

function locateKey(key: string, system: CloneOptions): string {
  const expanded = expandHome(key, system);
  return isAbsolute(expanded) ? expanded : join(system.folder, expanded);
}

/** Returns '' for anything but a small, readable file. */
async function readKeyFile(path: string): Promise<string> {
  const stats = await stat(path).catch(() => null);
  return stats?.isFile() && stats.size <= MAX_KEY_BYTES ? readFile(path, 'utf8').catch(() => '') : '';
}

/** For the path of a public key, ssh-keygen loads the private key beside it. A literal key has no file. */
async function readPrivateKey(key: string, system: CloneOptions): Promise<{ path: string; text: string }> {
  const path = locateKey(key, system).replace(/\.pub$/, '');
  const text = LITERAL_KEY.test(key) ? '' : await readKeyFile(path);
  return { path, text: text.includes('PRIVATE KEY-----') ? text : '' };
}

/** `key` is a literal public key or the path of a key file. For a private key, git reads the `.pub` file next to it. */
async function readSshFingerprint(key: string, system: CloneOptions): Promise<string | null> {
  if (key === '') return null;
  if (LITERAL_KEY.test(key)) return parseFingerprint(key.replace(/^key::/, ''));
  const path = locateKey(key, system);
  for (const file of path.endsWith('.pub') ? [path] : [`${path}.pub`, path]) {
    const found = parseFingerprint((await readKeyFile(file)).split('\n')[0] ?? '');
    if (found !== null) return found;
  }
  return null;
}

/** Also identifies a private key that was copied without its `.pub` file, as from a password manager. */
async function identifyKey(key: string, system: CloneOptions): Promise<string | null> {
  const fingerprint = await readSshFingerprint(key, system);
  if (fingerprint !== null) return fingerprint;
  const blob = extractPublicKey((await readPrivateKey(key, system)).text);
  return blob && computeSshFingerprint(blob);
}

function parseFingerprint(line: string): string | null {
  try {
    return parseKeyLine(line.trim()).fingerprint;
  } catch {
    return null;
  }
}

/** Returns the fingerprint of the primary key as 40 upper-case hex digits. */
async function readOpenPgpFingerprint(
  program: string,
  key: string,
  { run, env, folder }: CloneOptions,
): Promise<string | null> {
  const listing = await run({
    program,
    args: ['--batch', '--no-tty', '--with-colons', '--list-secret-keys', '--', key.replace(/!$/, '')],
    cwd: folder,
    env: buildOperatorEnvironment(env),
    deadlineMs: AGENT_MS,
  }).catch(() => null);
  if (listing === null || listing.exitCode !== 0) return null;
  return /^fpr:(?:[^:]*:){8}([0-9A-F]{40}):/m.exec(listing.stdout)?.[1] ?? null;
}
