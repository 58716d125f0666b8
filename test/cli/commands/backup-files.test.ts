// Tests `windlass backups ls` and `extract` on real tars in a real store.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdCompressSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { buildTarCreateArguments } from '../../../src/adapters/payload/tar-command.ts';
import { openArchiveBackend } from '../../../src/bootstrap/archives.ts';
import { encodeManifest, type Manifest } from '../../../src/core/archive/manifest.ts';
import type { PayloadRecord } from '../../../src/core/archive/payload.ts';
import { sealContent } from '../../../src/operations/archive/sealed-content.ts';
import { chunksOf } from '../../adapters/archive/store-fixture.ts';
import { buildTar, file, folder } from '../../adapters/payload/tar-builder.ts';
import { payloadOf, sampleManifest } from '../../core/archive/sample.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

let sim: SimEnvironment;
let host: string;
let out: string;

beforeEach(() => {
  sim = new SimEnvironment();
  host = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'wlt-extract-')));
  out = join(host, 'out');
  const replicas = [{ name: 'offsite', place: { kind: 'dir', directory: join(host, 'offsite') } as const }];
  new SimArchives(sim).open({
    archives: openArchiveBackend(sim.deps.settings.stateDir, { replicas }, {} as never, sim.deps.state),
    envelope: {
      recipient: async () => 'age1me',
      seal: async (_, text) => btoa(text),
      open: async (text) => atob(text),
    },
  });
});
afterEach(async () => {
  await sim.deps.archives!.store.close();
  sim.dispose();
  fs.rmSync(host, { recursive: true });
});

const putBlob = (bytes: Uint8Array) => sim.deps.archives!.store.putBlob(chunksOf(bytes));

async function putPayload(name: string, tar: Buffer, change: Partial<PayloadRecord> = {}): Promise<PayloadRecord> {
  const blob = await putBlob(change.format === 'tar' ? tar : zstdCompressSync(tar));
  const plainDigest = createHash('sha256').update(tar).digest('hex');
  return { ...payloadOf(name, ''), blob, plainDigest, plainBytes: tar.length, ...change };
}

function putArchive(payloads: PayloadRecord[], change: Partial<Manifest> = {}): Promise<string> {
  const { store, sign } = sim.deps.archives!;
  const vault = { keys: [], sealed: null, recipients: [] };
  const { bytes } = encodeManifest(sampleManifest({ version: 6, app: null, files: [], vault, payloads, ...change }));
  return store.putManifest(bytes, sign(bytes));
}

const DATA = [folder('./'), folder('./a/'), file('./a/one', 'first'), file('./two', 'second')];
const putVolume = async (entries = DATA, change: Partial<Manifest> = {}) =>
  putArchive([await putPayload('data', buildTar(entries))], change);
const run = (...args: string[]) => windlass(sim, ['backups', ...args]);
const listPaths = async (...args: string[]) =>
  JSON.parse((await run('ls', ...args, '-o', 'json')).out).map(({ path }: { path: string }) => path);
const listOut = () => (fs.existsSync(out) ? fs.readdirSync(out, { recursive: true }).sort() : []);
const read = (path: string) => fs.readFileSync(join(out, path), 'utf8');

it('lists and extracts each kind of data by its name', async () => {
  const one = buildTar([folder('./'), file('./x', 'content')]);
  const sealed = await putBlob(await sealContent(sim.deps, Buffer.from('TOKEN=1'), false));
  const id = await putArchive(
    [
      await putPayload('data', buildTar(DATA), { format: 'tar' }),
      await putPayload('shop', one),
      await putPayload('shop/files', one, { kind: 'bind' }),
      await putPayload('shop/app.ini', one, { kind: 'file', file: 'x' }),
      await putPayload('/srv/media', one, { kind: 'host' }),
      await putPayload('db:/var/db', one, { kind: 'anonymous', anonymous: { service: 'db', target: '/var/db' } }),
    ],
    { files: [{ path: '.windlass-sealed/shop/files/.env', mode: '100644', blob: sealed }] },
  );
  expect(await listPaths(id, './data/a/')).toEqual(['data/a', 'data/a/one']);
  expect(await listPaths(id)).toEqual(expect.arrayContaining(['volume:shop/x', '/srv/media/x', 'db:/var/db/x']));
  expect((await run('ls', id, 'data/two')).out).toBe('0644    0:0                6 B  2023-11-14 22:13  data/two\n');
  for (const path of ['data/a/one', 'shop', '/srv/media'])
    expect(await run('extract', id.slice(0, 12), path, '--to', out)).toMatchObject({ code: 0 });
  expect(listOut()).toEqual([
    'media',
    'media/x',
    'one',
    'shop',
    'shop/app.ini',
    'shop/files',
    'shop/files/.env',
    'shop/files/x',
  ]);
  expect(['one', 'shop/app.ini', 'shop/files/.env'].map(read)).toEqual(['first', 'content', 'TOKEN=1']);
  expect(fs.statSync(join(out, 'shop/files/.env')).mode & 0o777).toBe(0o600);
  expect((await run('extract', id, '.', '--to', join(out, 'all'))).code).toBe(0);
  expect(read('all/srv/media/x')).toBe('content');
  for (const args of [
    ['ls', id, 'dat'],
    ['ls', id, 'data/none'],
    ['extract', id, 'data/none', '--to', out],
  ])
    expect(await run(...args)).toMatchObject({ code: 3, err: expect.stringContaining('NOT_FOUND') });
});

it('gives back what GNU tar stored: holes, links, modes, times and names that are not UTF-8', async () => {
  const script = `mkdir -p data/ü; cd data; echo linked >a; ln a ü/b; ln a ü/c; ln -s /etc ü/link; mkfifo pipe
    printf x >"ü/$(printf '\\377')"; truncate -s 1M ü/sparse; echo end >>ü/sparse; truncate -s 2M ü/sparse
    chmod 4750 ü/sparse; touch -d @1000000000 ü/sparse ü`;
  execFileSync('sh', ['-c', script], { cwd: host });
  const tar = execFileSync('tar', buildTarCreateArguments(join(host, 'data'), []), { maxBuffer: 1e7 });
  const id = await putArchive([await putPayload('data', tar)]);
  expect((await run('extract', id, 'data/ü', '--to', out)).code).toBe(0);
  execFileSync('diff', ['-r', '--no-dereference', join(host, 'data/ü'), join(out, 'ü')]);
  expect(fs.statSync(join(out, 'ü/b')).nlink).toBe(2);
  expect(fs.statSync(join(out, 'ü/sparse'))).toMatchObject({ mode: 0o100750, mtimeMs: 1e12 });
  expect(fs.statSync(join(out, 'ü')).mtimeMs).toBe(1e12);
  const whole = await run('extract', id, 'data', '--to', out, '-o', 'json');
  expect([whole.code, JSON.parse(whole.out)]).toMatchObject([1, { files: 6, skipped: [{ path: 'data/pipe' }] }]);
});

describe('an extraction', () => {
  it('replaces nothing, and follows no link in its folder', async () => {
    const id = await putVolume();
    fs.mkdirSync(out);
    fs.writeFileSync(join(out, 'two'), 'mine');
    fs.symlinkSync(join(host, 'elsewhere'), join(out, 'a'));
    for (const path of ['data/two', 'data/a'])
      expect(await run('extract', id, path, '--to', out)).toMatchObject({
        code: 1,
        err: expect.stringContaining('PAYLOAD_EXISTS'),
      });
    expect([read('two'), fs.existsSync(join(host, 'elsewhere'))]).toEqual(['mine', false]);
  });

  it('stays in its folder whatever the entries say', async () => {
    fs.writeFileSync(join(host, 'private'), 'mine');
    for (const entries of [
      [file('./../../../escaped')],
      [file(join(host, 'escaped'))],
      [file('./link', '', { type: '2', link: host }), file('./link/escaped')],
      [file('./link', '', { type: '2', link: host }), file('./link/escaped', '', { type: '2', link: 'x' })],
      [file('./copy', '', { type: '1', link: '../../../private' })],
    ]) {
      expect((await run('extract', await putVolume([...DATA, ...entries]), 'data', '--to', out)).code).toBe(1);
      expect([listOut(), fs.readdirSync(host).sort()]).toEqual([[], ['out', 'private']]);
    }
  });

  it('refuses the state directory and what a container mounts, also through a link', async () => {
    const id = await putVolume();
    fs.mkdirSync(join(host, 'live'));
    fs.symlinkSync(join(host, 'live'), join(host, 'link'));
    const service = `{ image: "windlass-test/busybox:1", volumes: ["${host}/live:/data", "/:/host:ro"] }`;
    sim.source.push({ 'shop/compose.yaml': `services: { web: ${service} }\n` });
    await sim.apply();
    for (const to of [sim.deps.settings.stateDir, join(host, 'live'), join(host, 'link/new')])
      expect(await run('extract', id, 'data/two', '--to', to)).toMatchObject({
        code: 3,
        err: expect.stringContaining('overlaps'),
      });
    expect(fs.readdirSync(join(host, 'live'))).toEqual([]);
    expect((await run('extract', id, 'data/two', '--to', out)).code).toBe(0);
  });

  it('leaves nothing of a damaged payload, records the damage, and works from a replica', async () => {
    const payload = await putPayload('data', buildTar(DATA), { format: 'tar' });
    const id = await putArchive([payload]);
    await run('replicate');
    const { digest } = payload.blob;
    const path = join(sim.deps.archives!.directory!, 'blobs/sha256', digest.slice(0, 2), digest);
    fs.chmodSync(path, 0o600);
    fs.writeFileSync(path, fs.readFileSync(path, 'latin1').replace('second', 'forged'), 'latin1');
    expect(await run('extract', id, 'data/two', '--to', out)).toMatchObject({
      code: 1,
      err: expect.stringContaining('ARCHIVE_DAMAGED'),
    });
    expect([listOut(), sim.deps.state.archive.damagedAtMs.ids()]).toEqual([[], [id]]);
    await run('extract', id, 'data/two', '--to', out, '--store', 'offsite');
    expect(read('two')).toBe('second');
  });
});

it('does not verify an earlier archive with a path that is too long, but gives back its other files', async () => {
  const id = await putVolume([...DATA, file(`./${'deep/'.repeat(900)}x`)], { version: 5 });
  expect(JSON.parse((await run('verify', id, '-o', 'json')).out)).toMatchObject([
    { fault: { code: 'PAYLOAD_HOSTILE' } },
  ]);
  expect(sim.deps.state.archive.verifiedAtMs.get(id)).toBeNull();
  expect((await run('extract', id, 'data', '--to', out)).code).toBe(1);
  expect(read('data/two')).toBe('second');
});
