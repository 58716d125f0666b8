// Predicts which key git will sign with in the operator's clone, using only public key data.
import { readFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { isAbsolute, join } from 'node:path';
import { parseKeyLine } from '../../../core/trust/ssh/allowed-signers.ts';
import type { SigningConfig } from '../../../ports/clone.ts';
import { buildOperatorEnvironment, type CloneGit, type CloneOptions } from './run-git.ts';

const GPG_MS = 20_000;
const MAX_KEY_BYTES = 64 * 1024;

export async function readSigningSetup(git: CloneGit, system: CloneOptions): Promise<SigningConfig> {
  const { stdout } = await git.tryRun(['config', '-z', '--get-regexp', '^(gpg|user|commit)\\.']);
  const settings = new Map<string, string>();
  // In git config, the last value wins and a key without a value means true.
  for (const line of stdout.split('\0')) {
    const separator = line.indexOf('\n');
    if (line !== '')
      settings.set(separator < 0 ? line : line.slice(0, separator), separator < 0 ? 'true' : line.slice(separator + 1));
  }
  const setting = (name: string): string => settings.get(name) ?? '';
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

/** `key` is a literal public key or the path of a key file. For a private key, git reads the `.pub` file next to it. */
async function readSshFingerprint(key: string, { env, folder }: CloneOptions): Promise<string | null> {
  if (key === '') return null;
  const line = key.startsWith('key::') ? key.slice('key::'.length) : key;
  if (/^(?:ssh|ecdsa|sk)-\S+ \S/.test(line)) return parseFingerprint(line);
  const expanded = expandHome(key, { env });
  const path = isAbsolute(expanded) ? expanded : join(folder, expanded);
  for (const file of path.endsWith('.pub') ? [path] : [`${path}.pub`, path]) {
    const text = await readFile(file, 'utf8').catch(() => '');
    const found = text.length <= MAX_KEY_BYTES ? parseFingerprint(text.split('\n')[0] ?? '') : null;
    if (found !== null) return found;
  }
  return null;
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
    deadlineMs: GPG_MS,
  }).catch(() => null);
  if (listing === null || listing.exitCode !== 0) return null;
  return /^fpr:(?:[^:]*:){8}([0-9A-F]{40}):/m.exec(listing.stdout)?.[1] ?? null;
}
