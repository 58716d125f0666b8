// `windlass setup --no-service` on a real checkout, git server and receiver. test/release covers the prompts and systemd.

import { once } from 'node:events';
import fs from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, expect, it, onTestFinished } from 'vitest';
import { parse, stringify } from 'yaml';
import { deriveAgeRecipient, generateAgeIdentity } from '../../../src/adapters/vault/age.ts';
import { openApp } from '../../../src/bootstrap/open-app.ts';
import { openSetupHost } from '../../../src/bootstrap/setup/open-host.ts';
import { SftpDouble, USER } from '../../adapters/archive/sftp/sftp-double.ts';
import { GitLabDouble } from '../../adapters/forge/gitlab-double.ts';
import { type GitServer, serve } from '../../adapters/git/fixture.ts';
import { PROGRAM } from '../../program.ts';
import { findServerProgram, freePort, MINIO_KEYS, startMinio } from '../../servers.ts';
import type { TerminalOptions } from '../fake-terminal.ts';
import { SigningFixture } from '../signing-fixture.ts';

const TOKEN = 'a-token-for-the-git-server';
let people: SigningFixture;
let server: GitServer;

// Setup starts its own program for `trust init`.
process.argv[1] = PROGRAM;

const setUp = (...args: string[]) => setUpOn({}, '--yes', ...args);

function setUpOn(terminal: TerminalOptions, ...args: string[]) {
  const places = ['--config', people.file('etc/windlass.yaml'), '--state', people.file('state')];
  return people.windlass(['setup', '--no-service', '--kit=none', '--dashboard=none', ...places, ...args], {
    ...terminal,
    installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}), setupHost: openSetupHost },
  });
}

function save(name: string, text: string): string {
  fs.writeFileSync(people.file(name), text);
  return people.file(name);
}

const read = (name: string): string => fs.readFileSync(people.file(name), 'utf8');
const readSettings = () => parse(read('etc/windlass.yaml'));
const readAll = (): string[] => fs.readdirSync(people.file('etc')).map((name) => read(`etc/${name}`));
const approver = (name: string): string => `--approver=${name}=${people.file(`${name}.pub`)}`;
const inRemote = (...args: string[]): string => people.sh('git', '-C', 'remote.git', ...args);

beforeEach(async () => {
  people = new SigningFixture();
  people.commitFile('README.md', 'a fleet');
  people.sh('git', 'clone', '-q', '--bare', '-c', 'http.receivepack=true', people.fleet, 'remote.git');
  server = await serve(people.folder);
  people.git('remote', 'add', 'origin', `${server.url}/remote.git`);
});
afterEach(async () => {
  await server.close();
  people.close();
});

it('sets everything up from flags, can be repeated, and replaces no anchor', async () => {
  server.options = { authorization: `Basic ${btoa(`x-access-token:${TOKEN}`)}` };
  let messages = 0;
  const receiver = createServer((_request, response) => response.end(String(++messages))).listen(0, '127.0.0.1');
  onTestFinished(() => void receiver.close());
  await once(receiver, 'listening');
  const flags = [
    `--git-token-file=${save('token', TOKEN)}`,
    `--dashboard=${await freePort()}`,
    '--notify=webhook',
    `--notify-url-file=${save('url', `http://127.0.0.1:${(receiver.address() as AddressInfo).port}/hook`)}`,
    `--offsite=${people.file('offsite')}`,
    `--kit=${people.file('kit.age')}`,
    `--recipient=${await deriveAgeRecipient(await generateAgeIdentity())}`,
  ];
  expect(await setUp(...flags, approver('anna'), '--dry-run')).toMatchObject({ code: 0 });
  expect(['etc', 'state', 'offsite', 'fleet/trust'].map(people.file).filter(fs.existsSync)).toEqual([]);

  const { code, out, err } = await setUp(...flags, approver('anna'));
  expect(code, err).toBe(0);
  expect(out + err + read('etc/windlass.yaml')).not.toContain(TOKEN);
  expect(readSettings()).toMatchObject({ overlay: people.fleet, images: { removePulled: true } });
  expect(inRemote('show', 'main:trust/anchor.yaml')).toContain(readSettings().trust.anchor.policy);
  const before = [...readAll(), read('kit.age')];

  expect(await setUp(...flags, approver('anna'))).toMatchObject({ code: 0, out: 'Nothing to change.\n' });
  expect((await setUp(...flags, approver('mallory'))).code).toBe(3);
  expect((await setUp(...flags, `--notify-url-file=${save('other', server.url)}`)).code).toBe(1);
  expect([...readAll(), read('kit.age')]).toEqual(before);
  expect(messages).toBe(2);
  expect(people.git('config', 'windlass.signingKey')).toBe(people.file('anna.pub'));

  const { archives } = readSettings();
  const otherUrl = `${read('url')}/other`;
  const changed = await setUp(
    ...flags,
    `--notify-url-file=${save('other', otherUrl)}`,
    `--offsite=${people.file('other-store')}`,
  );
  expect(changed.code, changed.err).toBe(0);
  expect(read('etc/alerts-url')).toBe(`${otherUrl}\n`);
  expect(messages).toBe(3);
  expect(readSettings().archives.replicas).toEqual([
    { ...archives.replicas[0], directory: people.file('other-store') },
  ]);
});

it('names the file of an expired token, and replaces it only with one that works', {
  tags: 'release-only',
}, async () => {
  const accept = (token: string): void => {
    server.options = { authorization: `Basic ${btoa(`x-access-token:${token}`)}` };
  };
  accept(TOKEN);
  expect((await setUp(`--git-token-file=${save('token', TOKEN)}`)).code).toBe(0);
  accept('the-next-token');
  const places = ['--config', people.file('etc/windlass.yaml'), '--state', people.file('state')];
  const { err } = await people.windlass(['plan', ...places], {
    installation: { open: (flags, needs) => openApp(flags, needs, false, () => {}) },
  });
  expect(err).toContain(people.file('etc/git-token'));
  expect((await setUp(`--git-token-file=${save('token', 'a-mistyped-token')}`)).err).toContain('GIT_AUTH');
  expect(read('etc/git-token')).toBe(`${TOKEN}\n`);
  expect((await setUp(`--git-token-file=${save('token', 'the-next-token')}`)).code).toBe(0);
  expect(read('etc/git-token')).toBe('the-next-token\n');
  expect(read('etc/git-token.old')).toBe(`${TOKEN}\n`);
});

it('offers the status to a person once, and turns on neither it nor comments with --yes', async () => {
  expect((await setUp()).code).toBe(0);
  expect(readSettings().sources).toEqual([{ url: `${server.url}/remote.git`, ref: 'main' }]);
  const ask = (...replies: (readonly [string, string])[]) =>
    setUpOn({ tty: true, replies }, '--notify=none', '--approver=none', '--offsite=none');
  const asked = await ask(['Comment on each', 'n'], ['Publish the status', 'y'], ['Make these changes?', 'y']);
  expect(asked.code, asked.err).toBe(0);
  expect(readSettings().sources[0].status).toEqual({});
  expect(inRemote('for-each-ref', 'refs/windlass')).toBe('');
  expect((await ask()).out).toBe('Nothing to change.\n');
});

it('stores the tokens for comments and the status only if they work', async () => {
  const forge = new GitLabDouble();
  await forge.start();
  onTestFinished(() => forge.server.stop());
  const source = { url: `${server.url}/remote.git`, ref: 'main' };
  fs.mkdirSync(people.file('etc'));
  const own = { kind: 'gitlab', url: forge.url, repository: forge.repository, tokenFile: people.file('expired') };
  save(
    'etc/windlass.yaml',
    stringify({ apiVersion: 'windlass/v1', kind: 'Controller', sources: [{ ...source, forge: own }] }),
  );
  const withToken = (user: string) => setUp(`--forge-token-file=${save('token', `token-of-${user}`)}`);
  for (const user of ['reader', 'outsider']) expect((await withToken(user)).err).toContain('FORGE_DENIED');
  expect((await withToken('bot')).code).toBe(0);
  expect(readSettings().sources[0].forge).toEqual({ ...own, tokenFile: people.file('etc/forge-token') });
  expect(read('etc/forge-token')).toBe('token-of-bot\n');

  inRemote('config', 'http.receivepack', 'false');
  expect((await setUp('--publish-status=yes')).err).toContain('--status-credential-file');
  expect(readSettings().sources[0].status).toBeUndefined();
  inRemote('config', 'http.receivepack', 'true');
  expect((await setUp(`--status-credential-file=${save('token', TOKEN)}`)).code).toBe(0);
  expect(readSettings().sources[0].status).toEqual({ passwordFile: people.file('etc/status-token') });
});

it('asks for a token if the server hides the repository', async () => {
  people.git('remote', 'set-url', 'origin', `${server.url}/hidden.git`);
  expect((await setUp()).err).toMatch(/GIT_UNREACHABLE.*--git-token-file/);
  // The reply is Ctrl+C.
  const { code, err } = await setUpOn({ tty: true, replies: [['Token that may read', '\x03']] });
  expect(code, err).toBe(4);
});

it('names the cure for an SSH address at which no server answers', async () => {
  people.git('remote', 'set-url', 'origin', `ssh://git@127.0.0.1:${await freePort()}/fleet.git`);
  const hosts = save('hosts', `127.0.0.1 ${read('bert.pub')}`);
  const { err } = await setUp(`--git-key-file=${people.file('anna')}`, `--known-hosts-file=${hosts}`);
  expect(err).toMatch(/GIT_UNREACHABLE.*--source/);
});

it('writes nothing if an answer fails its test', async () => {
  for (const flags of [
    [`--dashboard=${new URL(server.url).port}`],
    ['--notify=slack', `--notify-url=${server.url}/missing`],
    [`--offsite=${people.file('anna.pub/store')}`],
    ['--offsite-region=unused'],
    [`--approver=anna=${people.file('anna')}`],
    [`--kit=${people.file('kit.age')}`],
    [`--kit=${people.file('kit.age')}`, `--recipient=age1${'q'.repeat(58)}`],
    [`--config=${people.pathInClone('windlass.yaml')}`],
  ])
    expect((await setUp(...flags)).err, flags.join(' ')).toMatch(/error\[(?!BUG)/);
  server.options = { authorization: 'another' };
  expect((await setUp(`--git-token-file=${save('token', TOKEN)}`)).err).toContain('GIT_AUTH');
  expect(fs.existsSync(people.file('etc'))).toBe(false);
});

it('keeps existing settings, takes the token out of the URL, and continues after a refused push', async () => {
  const own = 'apiVersion: windlass/v1\nkind: Controller\nimages: { removePulled: false } # a slow line\n';
  fs.mkdirSync(people.file('etc'));
  save('etc/windlass.yaml', own);
  people.git('remote', 'set-url', 'origin', `${server.url.replace('//', `//anna:${TOKEN}@`)}/remote.git`);
  people.commitFile('notes', 'not pushed');
  inRemote('config', 'http.receivepack', 'false');
  expect((await setUp()).err).toContain('SETUP_FAILED');
  inRemote('config', 'http.receivepack', 'true');
  expect(await setUp()).toMatchObject({ code: 0, out: expect.stringContaining('Write notes') });
  expect(inRemote('rev-parse', 'main')).toBe(people.git('rev-parse', 'HEAD'));
  expect(read('etc/windlass.yaml')).toContain(own);
  expect(readSettings().sources).toMatchObject([{ url: `${server.url}/remote.git`, username: 'anna' }]);
  expect(read('etc/git-token')).toBe(`${TOKEN}\n`);
});

it('trusts a policy from the repository only if the user identifies it', async () => {
  await people.initTrust();
  expect((await setUp()).code).toBe(0);
  expect((await setUp(approver('anna'))).code).toBe(3);
  expect((await setUp(`--policy=${'0'.repeat(64)}`)).code).toBe(3);
  expect(readSettings().trust).toBeUndefined();
  const { policy } = parse(people.read('trust/anchor.yaml'));
  expect((await setUp(`--policy=${policy}`)).code).toBe(0);
  expect(readSettings().trust.anchor.policy).toBe(policy);
});

it('keeps the YAML for --verbose, and ends with a line that agrees with its warnings', {
  tags: 'release-only',
}, async () => {
  const { out, err } = await setUp();
  expect(out).not.toContain('+ ');
  expect(err).toMatch(/Nobody gets alerts.*\nSetup is complete, but read the warnings above\.\n$/s);
  expect((await setUp('--verbose', `--offsite=${people.file('offsite')}`)).out).toMatch(
    /yaml: archives\n.*\+ archives:/s,
  );
});

it("accepts an unknown SFTP server's key only from a person or by its fingerprint, and never a changed one", async () => {
  const store = await SftpDouble.start();
  onTestFinished(() => store.stop());
  const flags = [
    `--offsite=sftp://${USER}@127.0.0.1:${store.port}/archives`,
    `--offsite-credentials-file=${save('key', store.clientKey)}`,
  ];
  const unasked = await setUp(...flags);
  expect(unasked.code).toBe(3);
  expect(unasked.err).toContain(`--offsite-host-key ${store.fingerprint}`);
  const host = `[127.0.0.1]:${store.port}`;
  for (const line of [
    `${host} ${read('anna.pub')}`,
    `@revoked ${host} ssh-ed25519 ${store.hostKey.toString('base64')}`,
  ])
    expect((await setUp(...flags, `--known-hosts-file=${save('hosts', line)}`)).err).toContain('ARCHIVE_DENIED');
  expect(store.calls).toEqual([]);
  expect((await setUp(...flags, `--offsite-host-key=${store.fingerprint}`, '--dry-run')).code).toBe(0);

  const replies = [
    ['Comment on each pull request', 'n'],
    ['Publish the status', 'n'],
    [store.fingerprint, 'y'],
    ['Make these changes?', 'y'],
  ] as const;
  const accepted = await setUpOn({ tty: true, replies }, ...flags, '--notify=none', '--approver=none');
  expect(accepted.code, accepted.err).toBe(0);
  expect((await setUp(...flags)).out).toBe('Nothing to change.\n');
  expect((await setUp(`--offsite-host-key=SHA256:${'A'.repeat(43)}`)).err).toContain('ARCHIVE_DENIED');
  expect(readSettings().archives.replicas[0].hostKey).toBe(store.fingerprint);
});

// Only the release suite provides MinIO.
it('tests the key of an S3 store, and backs the controller up there', {
  tags: 'release-only',
  timeout: 300_000,
}, async () => {
  const minio = await startMinio(findServerProgram('minio').path);
  onTestFinished(() => minio.stop());
  const attempt = (secret: string) =>
    setUp(
      `--offsite=http://127.0.0.1:${minio.port}/archives/fleet`,
      `--offsite-credentials-file=${save('s3', `AWS_ACCESS_KEY_ID=${MINIO_KEYS.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secret}`)}`,
      `--kit=${people.file('kit.age')}`,
      `--passphrase-file=${save('passphrase', 'seven blue anchors\n')}`,
    );
  expect((await attempt('a-wrong-secret')).err).toContain('ARCHIVE_DENIED');
  expect(await attempt(MINIO_KEYS.secretAccessKey)).toMatchObject({ code: 0 });
  expect(readSettings().archives.replicas).toMatchObject([{ bucket: 'archives', prefix: 'fleet', encrypt: true }]);
});
