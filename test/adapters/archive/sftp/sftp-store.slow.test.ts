// Tests the SFTP store against injected server failures. The behaviour common to all stores is in the contract suite.

import { createHmac, randomBytes } from 'node:crypto';
import { readdir, utimes, writeFile } from 'node:fs/promises';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { RemoteStore } from '../../../../src/adapters/archive/remote/remote-store.ts';
import type { SftpConfig } from '../../../../src/adapters/archive/sftp/sftp-connection.ts';
import { SftpConnection } from '../../../../src/adapters/archive/sftp/sftp-connection.ts';
import { parseKnownHosts, pinHostKey } from '../../../../src/adapters/archive/sftp/sftp-host-key.ts';
import { SftpObjects } from '../../../../src/adapters/archive/sftp/sftp-objects.ts';
import { encodeManifest } from '../../../../src/core/archive/manifest.ts';
import { Fault } from '../../../../src/core/fault.ts';
import { computeSshFingerprint } from '../../../../src/core/trust/ssh/ssh-key.ts';
import { SAMPLE_TEXTS, sampleManifest } from '../../../core/archive/sample.ts';
import {
  catchFault,
  chunksOf,
  createSftpConfig,
  listReadOperations,
  putArchives,
  readAll,
  useServerDouble,
} from '../store-fixture.ts';
import { PASSWORD, SftpDouble } from './sftp-double.ts';

const RETRY = { tries: 3, deadlineMs: 700, pauseMs: 2 };

describe('the sftp store', () => {
  const fixture = useServerDouble(SftpDouble.start);
  let double: SftpDouble;
  beforeEach(() => {
    double = fixture.double;
  });

  const open = (change: Partial<SftpConfig> = {}, more: { maxKeys?: number } = {}): RemoteStore => {
    const objects = new SftpObjects({ config: createSftpConfig(double, change), retry: RETRY, ...more });
    return fixture.keep(new RemoteStore({ objects, retry: RETRY }));
  };

  const listTempFiles = async (): Promise<readonly string[]> =>
    (await readdir(double.pathOf('/archives'), { recursive: true }).catch(() => [])).filter((name) =>
      name.endsWith('.part'),
    );

  it('collects the temporary file of a marker only after a week', async () => {
    const store = open();
    await store.collect();
    let held = 0;
    double.behave = ({ name, path }) =>
      name === 'RENAME' && path.includes('/notes/writers/') && held++ === 0 ? 'hang' : null;
    const writing = store.putBlob(chunksOf('of a volume'));
    await vi.waitUntil(() => held > 0, 50_000);
    await open().collect();
    const [part = '', ...others] = await listTempFiles();
    expect(others).toEqual([]);
    await writing;
    await store.close();
    // Recreate the file, as a killed writer would have left it.
    const left = double.pathOf(`/archives/${part}`);
    await writeFile(left, '{}');
    await open().collect();
    expect(await listTempFiles()).toEqual([part]);
    const before = Date.now() / 1000 - 8 * 86_400;
    await utimes(left, before, before);
    await open().collect();
    expect(await listTempFiles()).toEqual([]);
  });

  it('gives its password to the first keyboard-interactive question only', async () => {
    const list = (password: string) => {
      const config = createSftpConfig(double, { login: async () => ({ password }) });
      return fixture.keep(new RemoteStore({ objects: new SftpObjects({ config }) })).list();
    };
    double.questions = ['Password:', 'Verification code:'];
    expect(await list(PASSWORD)).toEqual([]);
    expect(double.answers.splice(0)).toEqual([PASSWORD, '']);
    expect((await catchFault(list('wrong'))).code).toBe('ARCHIVE_DENIED');
  });

  it('rejects an unknown host key and reports its fingerprint', async () => {
    const store = open({ hostKeys: async () => pinHostKey(`SHA256:${'A'.repeat(43)}`) });
    const fault = await catchFault(store.list());
    expect(fault.code).toBe('ARCHIVE_DENIED');
    expect(fault.message).toContain(double.fingerprint);
    expect(double.calls).toEqual([]);
  });

  it('accepts only a host key that known_hosts lists', async () => {
    const line = `[127.0.0.1]:${double.port} ssh-ed25519 ${double.hostKey.toString('base64')}`;
    const trustKnownHosts = (text: string) => async () => {
      const keys = parseKnownHosts(text, '127.0.0.1', double.port);
      if (keys === null) throw new Fault('ARCHIVE_DENIED', 'unknown host');
      return keys;
    };
    expect(await open({ hostKeys: trustKnownHosts(`# mine\n${line}\n`) }).list()).toEqual([]);
    const unsupported = `[127.0.0.1]:${double.port} ssh-mldsa44-ed25519 AAAA`;
    expect(await open({ hostKeys: trustKnownHosts(`${unsupported}\n${line}`) }).list()).toEqual([]);
    const other = line.replace(/AAAA[^ ]{20}/, (key) => `${key.slice(0, -1)}${key.endsWith('A') ? 'B' : 'A'}`);
    for (const text of [other, `@revoked ${line}\n${line}`, line.replace('127.0.0.1', '127.0.0.2')])
      expect((await catchFault(open({ hostKeys: trustKnownHosts(text) }).list())).code, text).toBe('ARCHIVE_DENIED');
  });

  it('logs in with a key or password, and does not leak a rejected one', async () => {
    expect(await open({ login: async () => ({ password: PASSWORD }) }).list()).toEqual([]);
    const fault = await catchFault(open({ login: async () => ({ password: 'a wrong one of mine' }) }).list());
    expect(fault.code).toBe('ARCHIVE_DENIED');
    expect(JSON.stringify([fault.message, fault.data, String(fault.cause)])).not.toContain('a wrong one');
    expect((await catchFault(open({ login: async () => ({ privateKey: 'no key' }) }).list())).code).toBe(
      'ARCHIVE_DENIED',
    );
  });

  it('reports a refused connection', async () => {
    const store = open();
    await double.stop();
    const fault = await catchFault(store.list());
    expect(fault.code).toBe('ARCHIVE_UNREACHABLE');
    expect(fault.message).toContain('ECONNREFUSED');
    fixture.double = await SftpDouble.start();
  });

  it('fails an upload when the connection drops, and reconnects for the next one', async () => {
    const store = open();
    const content = randomBytes(900_000);
    double.behave = ({ name, nth }) => (name === 'WRITE' && nth === 12 ? 'cut' : null);
    expect((await catchFault(store.putBlob(chunksOf(content)))).code).toBe('ARCHIVE_UNREACHABLE');
    const blob = await store.putBlob(chunksOf(content));
    expect((await readAll(store.readBlob(blob.digest))).equals(content)).toBe(true);
    expect(double.connections).toBe(2);
  });

  it('does not mix up file handles after a reconnect', async () => {
    const store = open();
    const contents = Array.from({ length: 4 }, () => randomBytes(700_000));
    let writes = 0;
    double.behave = ({ name }) => (name === 'WRITE' && ++writes === 30 ? 'cut' : null);
    const results = await Promise.allSettled(contents.map((content) => store.putBlob(chunksOf(content))));
    double.behave = () => null;
    for (const [index, result] of results.entries())
      if (result.status === 'fulfilled')
        expect((await readAll(store.readBlob(result.value.digest))).equals(contents[index]!)).toBe(true);
    for (const content of contents) {
      const { digest } = await store.putBlob(chunksOf(content));
      expect((await readAll(store.readBlob(digest))).equals(content)).toBe(true);
    }
  });

  it.each([
    ['a generic failure as it came', 4, 'ARCHIVE_FAILED', 'Failure'],
    ['no permission', 3, 'ARCHIVE_DENIED', ''],
  ])('reports %s during a write and removes the temporary file', async (_, status, code, phrase) => {
    const store = open();
    await store.release([(await store.putBlob(chunksOf('first'))).digest]);
    // Let the small writer marker succeed, so that the blob is the write that fails.
    double.behave = ({ name, nth }) => (name === 'WRITE' && nth > 6 ? { status } : null);
    const fault = await catchFault(store.putBlob(chunksOf(randomBytes(400_000))));
    expect(fault.code).toBe(code);
    expect(fault.message).toContain(phrase);
    double.behave = () => null;
    expect(await listTempFiles()).toEqual([]);
  });

  it.each([
    ['no permission', { status: 3 }, 'ARCHIVE_DENIED'],
    ['a failure', { status: 4 }, 'ARCHIVE_FAILED'],
    ['a cut connection', 'cut', 'ARCHIVE_UNREACHABLE'],
    ['silence', 'hang', 'ARCHIVE_UNREACHABLE'],
  ] as const)('does not mistake %s for a missing file', async (_, behaviour, code) => {
    const store = open();
    const { digest } = await store.putBlob(chunksOf('there'));
    double.behave = ({ name }) => (/LSTAT|OPENDIR|OPEN|READ/.test(name) ? behaviour : null);
    for (const work of listReadOperations(store, digest)) expect((await catchFault(work())).code).toBe(code);
  });

  it('resumes an interrupted download', async () => {
    const store = open();
    const content = randomBytes(8_000_000);
    const { digest } = await store.putBlob(chunksOf(content));
    double.behave = ({ name, nth }) => (name === 'READ' && nth % 150 === 0 ? 'cut' : null);
    expect((await readAll(store.readBlob(digest))).equals(content)).toBe(true);
    expect(double.connections).toBeGreaterThan(2);
  });

  it('rejects a listing that exceeds the key limit', async () => {
    const store = open();
    await putArchives(store, 4);
    const fault = await catchFault(open({}, { maxKeys: 7 }).list());
    expect(fault).toMatchObject({ code: 'ARCHIVE_FAILED', message: expect.stringContaining('more than 7') });
    expect(await open({}, { maxKeys: 8 }).list()).toHaveLength(4);
  });

  it('stops a listing that returns empty batches forever', async () => {
    const store = open();
    await putArchives(store, 1);
    double.behave = ({ name }) => (name === 'READDIR' ? 'nothing' : null);
    expect(await catchFault(store.list())).toMatchObject({
      code: 'ARCHIVE_FAILED',
      message: expect.stringContaining('empty responses'),
    });
    const callCount = double.calls.length;
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect(double.calls).toHaveLength(callCount);
    double.behave = ({ name, nth }) => (name === 'READDIR' && nth % 2 === 0 ? 'nothing' : null);
    expect(await store.list()).toHaveLength(1);
  });

  it('times out when the server never starts SFTP, and recovers when it does', async () => {
    double.offersSftp = false;
    const store = open();
    expect((await catchFault(store.list())).code).toBe('ARCHIVE_UNREACHABLE');
    double.offersSftp = true;
    await new Promise((resolve) => setTimeout(resolve, RETRY.deadlineMs));
    expect(await store.list()).toEqual([]);
  });

  it('closes without waiting for a connection that is still being opened', async () => {
    const connection = new SftpConnection(
      {
        host: '127.0.0.1',
        port: 1,
        username: 'backup',
        hostKeys: () => new Promise(() => {}),
        login: async () => ({}),
      },
      60_000,
    );
    const stop = new AbortController();
    const request = connection.request(() => {}, stop.signal).catch(() => 'ended');
    await new Promise(setImmediate);
    await connection.close();
    stop.abort();
    expect(await request).toBe('ended');
  });

  it('lists no archive whose manifest upload failed', async () => {
    const store = open();
    for (const text of SAMPLE_TEXTS) await store.putBlob(chunksOf(text));
    double.behave = ({ name, path }) => (name === 'RENAME' && path.endsWith('.json') ? 'cut' : null);
    const { bytes } = encodeManifest(sampleManifest());
    expect((await catchFault(store.putManifest(bytes, 'signed'))).code).toBe('ARCHIVE_UNREACHABLE');
    double.behave = () => null;
    expect(await store.list()).toEqual([]);
    await store.putManifest(bytes, 'signed');
    expect(await store.list()).toHaveLength(1);
  });
});

describe('known hosts', () => {
  const key = randomBytes(51).toString('base64');
  const salt = randomBytes(20);
  const hashed = `|1|${salt.toString('base64')}|${createHmac('sha1', salt).update('nas.example').digest('base64')}`;

  it.each([
    ['by name', `nas.example ssh-ed25519 ${key}`, 'nas.example', 22, true],
    ['in another case', `nas.example ssh-ed25519 ${key}`, 'NAS.example', 22, true],
    ['among others', `a,nas.example,b ssh-ed25519 ${key} a comment`, 'nas.example', 22, true],
    ['by a pattern', `*.example ssh-ed25519 ${key}`, 'nas.example', 22, true],
    ['but not one that is excluded', `*.example,!nas.example ssh-ed25519 ${key}`, 'nas.example', 22, false],
    ['hashed', `${hashed} ssh-ed25519 ${key}`, 'nas.example', 22, true],
    ['not hashed of another', `${hashed} ssh-ed25519 ${key}`, 'other.example', 22, false],
    ['at its port', `[nas.example]:2222 ssh-ed25519 ${key}`, 'nas.example', 2222, true],
    ['not at another port', `nas.example ssh-ed25519 ${key}`, 'nas.example', 2222, false],
    ['not by an authority', `@cert-authority *.example ssh-ed25519 ${key}`, 'nas.example', 22, false],
    [
      'not when it is revoked',
      `nas.example ssh-ed25519 ${key}\n@revoked * ssh-ed25519 ${key}`,
      'nas.example',
      22,
      false,
    ],
    ['not in a comment', `# nas.example ssh-ed25519 ${key}`, 'nas.example', 22, false],
  ])('know a key %s', (_, text, host, port, isKnown) => {
    const keys = parseKnownHosts(text, host, port);
    expect(keys?.isKnown(Buffer.from(key, 'base64')) ?? false).toBe(isKnown);
    expect(keys?.isKnown(randomBytes(51)) ?? false).toBe(false);
  });

  it('negotiate only the known key types, and never RSA with SHA-1', () => {
    const keys = parseKnownHosts(`h ssh-rsa ${key}\nh ssh-ed25519 ${randomBytes(51).toString('base64')}`, 'h', 22);
    expect(keys?.types).toEqual(['rsa-sha2-512', 'rsa-sha2-256', 'ssh-ed25519']);
  });

  it('are fingerprinted as ssh-keygen prints them', () => {
    const blob = Buffer.from('AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl', 'base64');
    expect(computeSshFingerprint(blob)).toBe('SHA256:+DiY3wvvV6TuJJhbpZisF/zLDA0zPMSvHdkr4UvCOqU');
    expect(pinHostKey('SHA256:+DiY3wvvV6TuJJhbpZisF/zLDA0zPMSvHdkr4UvCOqU').isKnown(blob)).toBe(true);
  });
});
