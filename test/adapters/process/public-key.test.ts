// Compares the public key that is read from a private key file with the one that ssh-keygen writes.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { extractPublicKey } from '../../../src/adapters/process/ssh-key.ts';

it.each([
  ['ed25519', ''],
  ['ecdsa', 'a passphrase'],
])('extracts the public half of an %s key, unless the file is cut short', (type, passphrase) => {
  const folder = mkdtempSync(join(tmpdir(), 'wlt-key-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'key');
  execFileSync('ssh-keygen', ['-q', '-a', '1', '-t', type, '-N', passphrase, '-f', path]);
  const text = readFileSync(path, 'utf8');
  expect(extractPublicKey(text)?.toString('base64')).toBe(readFileSync(`${path}.pub`, 'utf8').split(' ')[1]);
  expect(extractPublicKey(text.slice(0, 110))).toBeNull();
  expect(extractPublicKey('')).toBeNull();
});
