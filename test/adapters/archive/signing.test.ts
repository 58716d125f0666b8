import { execFileSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { chmod, mkdtemp, readdir, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { computeSigningKeyId, openSigningKey, verifyManifestSignature } from '../../../src/adapters/archive/signing.ts';
import { Fault } from '../../../src/core/fault.ts';

let directory = '';
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'wl-signing-'));
});
afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

const describeFailure = (work: () => unknown): string => {
  try {
    work();
  } catch (error) {
    return error instanceof Fault ? `${error.code} ${error.message}` : String(error);
  }
  return 'nothing';
};
const BYTES = Buffer.from('{"format":"windlass-archive"}');

describe('the signing key', () => {
  it('is created once with mode 600 and then reused', async () => {
    const state = join(directory, 'state');
    const first = openSigningKey(state);
    expect(await readdir(state)).toEqual(['archive-signing.pem']);
    expect((await stat(join(state, 'archive-signing.pem'))).mode & 0o777).toBe(0o600);
    expect(openSigningKey(state).publicKey).toBe(first.publicKey);
    expect(openSigningKey(state).sign(BYTES)).toBe(first.sign(BYTES));
    expect(openSigningKey(join(directory, 'other')).publicKey).not.toBe(first.publicKey);
  });

  it('signs in a way that other tools can check', async () => {
    const signature = openSigningKey(directory).sign(BYTES).split(' ');
    await writeFile(join(directory, 'bytes'), BYTES);
    await writeFile(join(directory, 'sig'), Buffer.from(signature[3]!, 'base64'));
    const spki = Buffer.concat([Buffer.from('302a300506032b6570032100', 'hex'), Buffer.from(signature[2]!, 'base64')]);
    await writeFile(join(directory, 'key.der'), spki);
    const args = [
      'pkeyutl',
      '-verify',
      '-pubin',
      '-keyform',
      'DER',
      '-inkey',
      'key.der',
      '-rawin',
      '-in',
      'bytes',
      '-sigfile',
      'sig',
    ];
    expect(execFileSync('openssl', args, { cwd: directory, encoding: 'utf8' })).toContain('Verified Successfully');
  });

  it.each([
    ['others may read', async (path: string) => chmod(path, 0o640), 'mode 640'],
    ['is not a key', async (path: string) => writeFile(path, 'text'), 'private key'],
    [
      'is of another kind',
      async (path: string) =>
        writeFile(
          path,
          generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ format: 'pem', type: 'pkcs8' }),
        ),
      'an ed25519',
    ],
    ['is a folder', async (path: string) => rm(path).then(() => execFileSync('mkdir', [path])), 'regular file'],
  ])('that %s is rejected and not replaced', async (_, corrupt, phrase) => {
    openSigningKey(directory);
    await corrupt(join(directory, 'archive-signing.pem'));
    const failure = describeFailure(() => openSigningKey(directory));
    expect(failure).toMatch(/^SIGNING_KEY_WRONG/);
    expect(failure).toContain(phrase);
  });
});

describe('a signature', () => {
  it('identifies its signer, and is rejected if that key is not trusted', () => {
    const [ours, theirs] = [openSigningKey(join(directory, 'a')), openSigningKey(join(directory, 'b'))];
    const signature = theirs.sign(BYTES);
    expect(verifyManifestSignature(BYTES, signature, [ours.publicKey, theirs.publicKey])).toBe(theirs.publicKey);
    expect(verifyManifestSignature(BYTES, signature, null)).toBe(theirs.publicKey);
    expect(describeFailure(() => verifyManifestSignature(BYTES, signature, [ours.publicKey]))).toContain(
      computeSigningKeyId(theirs.publicKey),
    );
    expect(describeFailure(() => verifyManifestSignature(BYTES, signature, []))).toMatch(/^ARCHIVE_UNTRUSTED/);
    expect(describeFailure(() => verifyManifestSignature(BYTES, signature, []))).toContain(signature.split(' ')[2]);
  });

  it.each<[string, (line: string) => string]>([
    ['is empty', () => ''],
    ['has no final newline', (line) => line.trimEnd()],
    ['has trailing data', (line) => `${line}x`],
    ['names another kind', (line) => line.replace('ed25519', 'rsa')],
    ['is truncated', (line) => `${line.slice(0, -5)}\n`],
    [
      'has another key',
      (line) => line.replace(/ed25519 ./, (head) => (head.endsWith('A') ? 'ed25519 B' : 'ed25519 A')),
    ],
    ['has another letter', (line) => line.replace(/(.)(?====\n|==\n)/, (last) => (last === 'A' ? 'Q' : 'A'))],
    ['has a key of zeros', (line) => line.replace(/ed25519 \S+/, `ed25519 ${Buffer.alloc(32).toString('base64')}`)],
  ])('that %s is refused', (_, change) => {
    const signature = openSigningKey(directory).sign(BYTES);
    expect(change(signature)).not.toBe(signature);
    expect(describeFailure(() => verifyManifestSignature(BYTES, change(signature), null))).toMatch(
      /^ARCHIVE_UNTRUSTED/,
    );
  });

  it('of other bytes is refused', () => {
    const signature = openSigningKey(directory).sign(BYTES);
    expect(describeFailure(() => verifyManifestSignature(Buffer.from(`${BYTES} `), signature, null))).toMatch(
      /does not match/,
    );
  });
});
