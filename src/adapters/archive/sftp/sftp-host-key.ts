// Verifies an SFTP server's host key against a pinned fingerprint or a known_hosts file. There is no trust on first
// use, and a revoked key is never accepted.
import { createHmac } from 'node:crypto';
import { matchesSshPatternList } from '../../../core/trust/ssh/pattern.ts';
import { computeSshFingerprint } from '../../../core/trust/ssh/ssh-key.ts';

export interface HostKeys {
  /** The SSH host key algorithms to negotiate, or null if the key's type is unknown. */
  readonly types: readonly string[] | null;
  isKnown(key: Uint8Array): boolean;
}

export function pinHostKey(fingerprint: string): HostKeys {
  const expected = fingerprint.replace(/=+$/, '');
  return { types: null, isKnown: (key) => computeSshFingerprint(key) === expected };
}

/**
 * Reads a server's keys from a known_hosts file, or returns null if it has none. `@cert-authority` lines are ignored.
 */
export function parseKnownHosts(text: string, host: string, port: number): HostKeys | null {
  const names = port === 22 ? [host.toLowerCase()] : [`[${host.toLowerCase()}]:${port}`];
  const known = new Map<string, string>();
  const revoked = new Set<string>();
  for (const line of text.split('\n')) {
    const fields = line.trim().split(/\s+/);
    const marker = fields[0]?.startsWith('@') ? fields.shift() : undefined;
    const [patterns = '', type = '', key = ''] = fields;
    if (patterns === '' || patterns.startsWith('#') || key === '' || !names.some((name) => matchesHost(patterns, name)))
      continue;
    const bytes = Buffer.from(key, 'base64').toString('base64');
    if (marker === '@revoked') revoked.add(bytes);
    else if (marker === undefined) known.set(bytes, type);
  }
  for (const key of revoked) known.delete(key);
  if (known.size === 0) return null;
  return {
    types: [...new Set([...known.values()].flatMap(listSignatureAlgorithms))],
    isKnown: (key) => known.has(Buffer.from(key).toString('base64')),
  };
}

/** RSA keys must sign with SHA-2. The `ssh-rsa` algorithm uses SHA-1 and is not accepted. */
const listSignatureAlgorithms = (type: string): readonly string[] =>
  type === 'ssh-rsa' ? ['rsa-sha2-512', 'rsa-sha2-256'] : [type];

function matchesHost(patterns: string, name: string): boolean {
  if (patterns.startsWith('|1|')) {
    const [, , salt = '', hash = ''] = patterns.split('|');
    return createHmac('sha1', Buffer.from(salt, 'base64')).update(name).digest('base64') === hash;
  }
  return matchesSshPatternList(name, patterns.toLowerCase().split(','));
}
