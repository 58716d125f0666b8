// Round-trips payloads through every transport on a real engine, with realistic owners, modes, links and attributes.
import { execFile, execFileSync } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import {
  closeSync,
  copyFileSync,
  createReadStream,
  createWriteStream,
  existsSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { type AddressInfo, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import tls from 'node:tls';
import { zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import { afterAll, afterEach, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { parseEngineAddress, resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { openPayloads, type PayloadsOptions } from '../../src/adapters/payload/payloads.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import { type TarEntry, TarListing } from '../../src/core/archive/tar-listing.ts';
import { Fault } from '../../src/core/fault.ts';
import type { PayloadFacts, PayloadReading, Payloads, PayloadTarget } from '../../src/ports/payloads.ts';
import { buildAcl, LONG_PATH, ODD_TREE } from '../adapters/payload/odd-tree.ts';
import { buildTar, file, folder, type TarEntrySpec } from '../adapters/payload/tar-builder.ts';
import { docker, Fleet, sleep, until } from '../e2e/fleet.ts';

const P = 'wlt-payload';
const IMAGE = `${P}-tar:1`;
const HELPERS = 'label=dev.windlass.helper=payload';
const ACL = 'xattr.system.posix_acl_access';
const never = new AbortController().signal;

const mountpoint = (volume: string): string => docker('volume', 'inspect', '--format', '{{.Mountpoint}}', volume);
const volumes = (): string[] => docker('volume', 'ls', '--quiet', '--filter', `name=${P}-`).split('\n').filter(Boolean);
/** Lists the helpers with this file's image or data. Other test files run helpers on the same engine. */
const helpers = (): string =>
  docker('ps', '--all', '--no-trunc', '--filter', HELPERS, '--format', '{{.ID}} {{.Image}} {{.Mounts}}')
    .split('\n')
    .filter((line) => line.includes(P))
    .map((line) => line.split(' ')[0])
    .join('\n');

/** Builds a helper image from this machine's GNU tar. */
function buildImage(): void {
  const root = mkdtempSync(join(tmpdir(), `${P}-`));
  const tar = execFileSync('sh', ['-c', 'command -v tar'], { encoding: 'utf8' }).trim();
  const needed = execFileSync('ldd', [tar], { encoding: 'utf8' }).match(/\/\S+/g) ?? [];
  for (const path of [tar, ...needed]) {
    mkdirSync(join(root, dirname(path)), { recursive: true });
    copyFileSync(path, join(root, path));
  }
  mkdirSync(join(root, 'bin'), { recursive: true });
  if (!existsSync(join(root, 'bin/tar'))) copyFileSync(tar, join(root, 'bin/tar'));
  const image = execFileSync('tar', ['-C', root, '-c', '.'], { maxBuffer: 64 * 1024 * 1024 });
  execFileSync('docker', ['import', '-', IMAGE], { input: image, stdio: ['pipe', 'ignore', 'pipe'] });
  rmSync(root, { recursive: true });
}

function createFilledVolume(name: string, tree: readonly TarEntrySpec[] = ODD_TREE): string {
  docker('volume', 'create', name);
  const path = mountpoint(name);
  const xattrs = ['--xattrs', '--xattrs-include=*', '--numeric-owner', '-p'];
  execFileSync('tar', ['-x', '-C', path, ...xattrs], { input: buildTar(tree) });
  return path;
}

const opened: Payloads[] = [];
function payloads(
  transport?: NonNullable<PayloadsOptions['transports']>[number],
  more: Partial<PayloadsOptions> = {},
): Payloads {
  const adapter = openPayloads({
    host: resolveEngineHost(process.env),
    programs: { run, spawnStream },
    helperImage: IMAGE,
    ...(transport === undefined ? {} : { transports: [transport] }),
    ...more,
  });
  opened.push(adapter);
  return adapter;
}

async function collectPayload(reading: PayloadReading): Promise<{ blob: Buffer; facts: PayloadFacts }> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of reading.stream) chunks.push(chunk);
  return { blob: Buffer.concat(chunks), facts: await reading.done };
}
const read = (from: Payloads, name: string, exclude: readonly string[] = []) =>
  collectPayload(from.read({ kind: 'volume', name }, { signal: never, exclude }));
const write = (to: Payloads, blob: Buffer, expected: PayloadFacts, target: PayloadTarget, signal = never) =>
  to.write(
    async function* () {
      yield blob;
    },
    target,
    { signal, expected },
  );
async function catchFault(work: Promise<unknown>): Promise<Fault> {
  try {
    await work;
  } catch (error) {
    if (error instanceof Fault) return error;
    throw error;
  }
  throw new Error('expected a Fault, but the call succeeded');
}

function listEntries(blob: Buffer): Map<string, TarEntry> {
  const entries = new Map<string, TarEntry>();
  new TarListing({ onEntry: (entry) => void entries.set(entry.path, entry) }).write(zstdDecompressSync(blob));
  return entries;
}

describe('payloads on the real engine', () => {
  beforeAll(buildImage);
  afterEach(() => {
    for (const adapter of opened.splice(0)) adapter.close();
    const left = volumes();
    if (left.length > 0) docker('volume', 'rm', '--force', ...left);
  });
  afterAll(() => void docker('image', 'rm', '--force', IMAGE));

  it('uses the configured helper image when the engine is a Docker context with TLS', {
    tags: 'release-only',
  }, async () => {
    const fleet = new Fleet();
    const [cert, key] = [join(fleet.dir, 'cert'), join(fleet.dir, 'key')];
    const opensslArgs = 'req -x509 -newkey rsa:2048 -nodes -subj /CN=engine -addext subjectAltName=IP:127.0.0.1'.split(
      ' ',
    );
    execFileSync('openssl', [...opensslArgs, '-keyout', key, '-out', cert], { stdio: 'ignore' });
    const own = { key: readFileSync(key), cert: readFileSync(cert), ca: readFileSync(cert) };
    const engine = parseEngineAddress(resolveEngineHost(process.env).url);
    const server = tls.createServer({ ...own, requestCert: true, allowHalfOpen: true }, (client) => {
      const behind = engine.kind === 'socket' ? connect(engine.path) : connect(engine.port, engine.hostname);
      pipeline(client, behind, client).catch(() => client.destroy());
    });
    await new Promise<void>((done) => server.listen(0, '127.0.0.1', done));
    onTestFinished(() => void server.close());
    const host = `tcp://127.0.0.1:${(server.address() as AddressInfo).port}`;
    docker(
      '--config',
      fleet.dir,
      'context',
      'create',
      'far',
      '--docker',
      `host=${host},ca=${cert},cert=${cert},key=${key}`,
    );
    writeFileSync(
      join(fleet.dir, 'windlass.yaml'),
      `apiVersion: windlass/v1\nkind: Controller\narchives: { helperImage: "${IMAGE}" }\n`,
    );
    const web = 'image: "windlass-test/busybox:1", command: sleep 1d, network_mode: none, stop_grace_period: 0s';
    fleet.push({
      'stacks/wlt-far/compose.yaml': `services: { web: { ${web}, volumes: ["data:/data"] } }\nvolumes: { data: {} }`,
    });
    try {
      vi.stubEnv('DOCKER_CONFIG', fleet.dir).stubEnv('DOCKER_CONTEXT', 'far').stubEnv('DOCKER_HOST', '');
      const applied = await fleet.windlass('apply', '--yes');
      expect(applied.code, applied.err).toBe(0);
      const { out, err } = await fleet.windlass('backup', 'wlt-far');
      expect((await fleet.windlass('backups', 'show', out.trim(), '-o', 'json')).out, err).toContain(
        '"helper-container"',
      );
    } finally {
      vi.unstubAllEnvs();
      await fleet.dispose();
    }
  });

  it('restores owners, modes, setuid, links, attributes, ACLs, capabilities, unusual names and sparse files through the host path', async () => {
    const path = createFilledVolume(`${P}-a`);
    truncateSync(join(path, 'zero'), 5_000_000);
    const { blob, facts } = await read(payloads('host-path'), `${P}-a`);
    expect(facts).toMatchObject({ root: { uid: 26, gid: 26, mode: '0700' }, way: 'host-path', notCaptured: [] });
    const entries = listEntries(blob);
    expect(entries.get('./run')).toMatchObject({ mode: 0o6755, uid: 0, gid: 26, type: 'file' });
    expect(entries.get('./run-too')).toMatchObject({ type: 'hardlink', linkTarget: './run' });
    expect(entries.get('./zero')).toMatchObject({ size: 5_000_000 });
    const attributes = entries.get('./tagged')?.attributes.map(([name]) => name);
    expect(attributes).toEqual(['xattr.security.capability', 'xattr.user.binary', 'xattr.user.origin']);
    expect(entries.get('./group/listed')?.attributes).toEqual([[ACL, buildAcl().toString('latin1')]]);
    expect(entries.has(`./${LONG_PATH}`)).toBe(true);

    const target = { kind: 'volume', name: `${P}-b`, labels: { 'dev.example': 'kept' } } as const;
    const written = await write(payloads('host-path'), blob, facts, target);
    expect(written).toEqual({ way: 'host-path', notRestored: [] });
    expect((await read(payloads('host-path'), `${P}-b`)).facts.plainDigest).toBe(facts.plainDigest);
    const copy = mountpoint(`${P}-b`);
    const seen = (directory: string, name: string) => {
      const { uid, gid, mode, size } = lstatSync(join(directory, name));
      return { uid, gid, mode: mode & 0o7777, size };
    };
    expect(seen(copy, '.')).toMatchObject({ uid: 26, gid: 26, mode: 0o700 });
    expect(seen(copy, 'run')).toEqual({ uid: 0, gid: 26, mode: 0o6755, size: 10 });
    expect(seen(copy, 'empty')).toMatchObject({ uid: 65534, gid: 65534, mode: 0o1777 });
    expect(seen(copy, 'group')).toMatchObject({ uid: 999, gid: 26, mode: 0o2750 });
    expect(readdirSync(copy).sort()).toEqual(readdirSync(path).sort());
    const labels = docker('volume', 'inspect', '--format', '{{index .Labels "dev.example"}}', `${P}-b`);
    expect(labels).toBe('kept');
  });

  it('reads identical bytes through the host path and a helper container, and restores them through the helper', async () => {
    const path = createFilledVolume(`${P}-a`);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(join(path, 'socket'), resolve));
    const host = await read(payloads('host-path'), `${P}-a`);
    const again = await read(payloads(), `${P}-a`);
    const helper = await read(payloads('helper-container'), `${P}-a`);
    server.close();
    expect(again).toEqual(host);
    expect(helper.facts).toEqual({ ...host.facts, way: 'helper-container' });
    expect(helper.blob.equals(host.blob)).toBe(true);
    expect(helper.facts.notCaptured).toEqual(['socket socket']);
    const written = await write(payloads('helper-container'), helper.blob, helper.facts, {
      kind: 'volume',
      name: `${P}-b`,
    });
    expect(written).toEqual({ way: 'helper-container', notRestored: [] });
    expect((await read(payloads('host-path'), `${P}-b`)).facts.plainDigest).toBe(host.facts.plainDigest);
    expect(helpers()).toBe('');
  });

  it.each(['host-path', 'helper-container'] as const)(
    'restores an ACL by its numbers through the %s, whatever names the archive has for them',
    async (way) => {
      const text = 'user::rwx\nuser:daemon:r--\ngroup::r--\nmask::r--\nother::---\n';
      const pax = [
        [`SCHILY.${ACL}`, buildAcl()],
        ['SCHILY.acl.access', text],
      ] as const;
      const tar = buildTar([folder('./'), file('./listed', 'acl', { mode: 0o740, pax })]);
      const listing = new TarListing();
      listing.write(tar);
      const { entries, root } = listing.end();
      const plainDigest = createHash('sha256').update(tar).digest('hex');
      const facts = { entries, root, plainBytes: tar.length, plainDigest, way, notCaptured: [] };
      const written = await write(payloads(way), zstdCompressSync(tar), facts, { kind: 'volume', name: `${P}-b` });
      expect(written).toEqual({ way, notRestored: [] });
      const { blob } = await read(payloads('host-path'), `${P}-b`);
      expect(listEntries(blob).get('./listed')?.attributes).toEqual([[ACL, buildAcl().toString('latin1')]]);
    },
  );

  it('restores trusted attributes through a helper', async () => {
    const tagged = file('./tagged', 'x', { pax: [['SCHILY.xattr.trusted.origin', 'here']] });
    createFilledVolume(`${P}-a`, [folder('./'), file('./large', Buffer.alloc(2_000_000, 'text')), tagged]);
    const { blob, facts } = await read(payloads('host-path'), `${P}-a`);
    expect(listEntries(blob).get('./tagged')?.attributes).toEqual([['xattr.trusted.origin', 'here']]);
    await write(payloads('helper-container'), blob, facts, { kind: 'volume', name: `${P}-b` });
    expect((await read(payloads('host-path'), `${P}-b`)).facts.plainDigest).toBe(facts.plainDigest);
    expect(helpers()).toBe('');
  });

  it('reports what the Docker archive API cannot capture', async () => {
    createFilledVolume(`${P}-a`);
    const { blob, facts } = await read(payloads('engine-api'), `${P}-a`);
    expect(facts.way).toBe('engine-api');
    expect(facts.root).toEqual({ uid: 26, gid: 26, mode: '0700' });
    expect(facts.notCaptured).toEqual([
      'extended attributes other than file capabilities',
      'access control lists',
      'parts of seconds of modification times',
      'sockets, and whatever the engine could not read: it does not say',
    ]);
    expect(listEntries(blob).get('./group/listed')?.attributes).toEqual([]);
    const written = await write(payloads('engine-api'), blob, facts, { kind: 'volume', name: `${P}-b` });
    expect(written).toMatchObject({
      way: 'engine-api',
      notRestored: ['setuid and setgid bits of files', expect.anything()],
    });
    expect(helpers()).toBe('');
  });

  it('restores a host-path backup through the archive API, reports the losses, and sets the owner of the root', async () => {
    const path = createFilledVolume(`${P}-a`);
    truncateSync(join(path, 'zero'), 5_000_000);
    const { blob, facts } = await read(payloads('host-path'), `${P}-a`);
    const written = await write(payloads('engine-api'), blob, facts, { kind: 'volume', name: `${P}-b` });
    expect(written).toEqual({
      way: 'engine-api',
      notRestored: [
        'setuid and setgid bits of files',
        'extended attributes and access control lists, which cannot be verified',
      ],
    });
    const root = lstatSync(mountpoint(`${P}-b`));
    expect([root.uid, root.gid, root.mode & 0o7777]).toEqual([26, 26, 0o700]);
  });

  it('reads a volume that the engine mounts only for containers through a helper', async () => {
    const device = mkdtempSync(join(tmpdir(), `${P}-`));
    writeFileSync(join(device, 'f'), 'x');
    const opts = { type: 'none', o: 'bind', device };
    docker(
      'volume',
      'create',
      ...Object.entries(opts).flatMap(([key, value]) => ['--opt', `${key}=${value}`]),
      `${P}-a`,
    );
    const { blob, facts } = await read(payloads(), `${P}-a`);
    expect(facts).toMatchObject({ way: 'helper-container', entries: { count: 2 } });
    const target = { kind: 'volume', name: `${P}-b`, driverOpts: opts } as const;
    expect((await catchFault(write(payloads(), blob, facts, target))).code).toBe('PAYLOAD_EXISTS');
    expect(readdirSync(device)).toEqual(['f']);
    rmSync(join(device, 'f'));
    docker('volume', 'rm', `${P}-b`);
    // Removing such a volume keeps its data, so nothing may be written before the whole blob is checked.
    const mismatch = { ...facts, plainDigest: '0'.repeat(64) };
    expect((await catchFault(write(payloads(), blob, mismatch, target))).code).toBe('PAYLOAD_CORRUPT');
    expect(readdirSync(device)).toEqual([]);
    expect(await write(payloads(), blob, facts, target)).toMatchObject({ way: 'helper-container' });
    expect(readdirSync(device)).toEqual(['f']);
    rmSync(device, { recursive: true });
  });

  it('reads and writes a bind mount through a helper', async () => {
    const within = mkdtempSync(join(tmpdir(), `${P}-`));
    const path = join(within, 'with, comma "and quote');
    mkdirSync(path);
    writeFileSync(join(path, 'f'), 'x');
    const { blob, facts } = await collectPayload(
      payloads('helper-container').read({ kind: 'folder', path, within }, { signal: never }),
    );
    const target: PayloadTarget = { kind: 'folder', path: join(within, 'copy'), within };
    expect(await write(payloads('helper-container'), blob, facts, target)).toMatchObject({ notRestored: [] });
    expect(readdirSync(join(within, 'copy'))).toEqual(['f']);
    rmSync(within, { recursive: true });
  });

  it('applies the same excludes in a helper as on the host, and rejects the archive API for them', async () => {
    createFilledVolume(`${P}-a`);
    const host = await read(payloads('host-path'), `${P}-a`, ['group', '*line']);
    const helper = await read(payloads('helper-container'), `${P}-a`, ['group', '*line']);
    expect(helper.blob.equals(host.blob)).toBe(true);
    expect([...listEntries(host.blob).keys()].filter((name) => /group|line/.test(name))).toEqual([]);
    expect((await catchFault(read(payloads('engine-api'), `${P}-a`, ['group']))).code).toBe('PAYLOAD_NO_WAY');
    // A volume that a dump rebuilds needs only its root, which every transport can read.
    const root = await read(payloads('engine-api'), `${P}-a`, ['*']);
    expect(root.facts.entries.count).toBe(1);
    expect(root.facts.root).toMatchObject({ uid: 26, gid: 26 });
    await write(payloads('engine-api'), root.blob, root.facts, { kind: 'volume', name: `${P}-root` });
  });

  it('reports a full disk with every transport, and leaves nothing behind', async () => {
    const { blob, facts } = await (async () => {
      noise(join(createFilledVolume(`${P}-a`, []), 'noise'), 2);
      return read(payloads('host-path'), `${P}-a`);
    })();
    const driverOpts = { type: 'tmpfs', device: 'tmpfs', o: 'size=256k' };
    for (const transport of ['helper-container', 'engine-api'] as const) {
      const target: PayloadTarget = { kind: 'volume', name: `${P}-b`, driverOpts };
      const fault = await catchFault(write(payloads(transport), blob, facts, target));
      expect([fault.code, fault.message], transport).toEqual(['PAYLOAD_NO_SPACE', expect.stringContaining(`/${P}-b/`)]);
    }
    const within = mkdtempSync(join(tmpdir(), `${P}-`));
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=256k', 'tmpfs', within]);
    try {
      const target: PayloadTarget = { kind: 'folder', path: join(within, 'copy'), within };
      const fault = await catchFault(write(payloads('host-path'), blob, facts, target));
      expect([fault.code, fault.message]).toEqual([
        'PAYLOAD_NO_SPACE',
        expect.stringContaining(`${within}/copy: tar: `),
      ]);
      expect(readdirSync(within)).toEqual([]);
    } finally {
      execFileSync('umount', [within]);
      rmSync(within, { recursive: true });
    }
    expect([volumes(), helpers()]).toEqual([[`${P}-a`], '']);
  });

  it('fails on a device node, which a restore would reject', async () => {
    const path = createFilledVolume(`${P}-a`);
    execFileSync('mknod', [join(path, 'null'), 'c', '1', '3']);
    const fault = await catchFault(read(payloads(), `${P}-a`));
    expect(fault.code).toBe('PAYLOAD_FAILED');
    expect(fault.message).toContain('./null');
    expect((await read(payloads(), `${P}-a`, ['null'])).facts.notCaptured).toEqual([]);
  });

  it('fails on a path that is too long to restore', async () => {
    const path = createFilledVolume(`${P}-a`);
    const script = 'mkdir deep; for i in $(seq 22); do mkdir outer; mv deep outer/$0; mv outer deep; done';
    execFileSync('sh', ['-c', script, 'x'.repeat(200)], { cwd: path });
    try {
      expect(await catchFault(read(payloads(), `${P}-a`))).toMatchObject({
        code: 'PAYLOAD_FAILED',
        data: { path: expect.stringMatching(/^\.\/deep\//) },
      });
      await read(payloads(), `${P}-a`, ['deep']);
    } finally {
      execFileSync('rm', ['-rf', join(path, 'deep')]);
    }
  });

  it('reports a helper image that is missing or has no GNU tar', async () => {
    createFilledVolume(`${P}-a`);
    const without = payloads('helper-container', { helperImage: 'windlass-test/busybox:1' });
    expect((await catchFault(read(without, `${P}-a`))).message).toContain('has no GNU tar');
    const absent = payloads('helper-container', { helperImage: `${P}-none:1` });
    expect((await catchFault(read(absent, `${P}-a`))).message).toContain('is not present');
  });

  it('fails for a missing volume with every transport, without creating it', async () => {
    for (const transport of ['host-path', 'helper-container', 'engine-api'] as const) {
      expect((await catchFault(read(payloads(transport), `${P}-none`))).code).toBe('PAYLOAD_MISSING');
    }
    expect(volumes()).toEqual([]);
  });

  it('fails and removes the helper when it is killed or the read is cancelled', async () => {
    const path = createFilledVolume(`${P}-a`);
    noise(join(path, 'noise'), 64);
    const half = async (signal: AbortSignal, act: () => unknown) => {
      const reading = payloads('helper-container').read({ kind: 'volume', name: `${P}-a` }, { signal });
      let acted = false;
      for await (const _ of reading.stream) {
        if (!acted) act();
        acted = true;
        await sleep(5);
      }
    };
    // Do not await the kill: the engine finishes it only after the container's remaining output has been read.
    const killed = await catchFault(half(never, () => void execFile('docker', ['kill', helpers()])));
    expect(['PAYLOAD_FAILED', 'PAYLOAD_CORRUPT']).toContain(killed.code);
    expect(helpers()).toBe('');
    const abort = new AbortController();
    expect((await catchFault(half(abort.signal, () => abort.abort()))).code).toBe('CANCELLED');
    expect(helpers()).toBe('');
  });

  it.each(['host-path', 'helper-container', 'engine-api'] as const)(
    'leaves no volume or helper when a write through %s is cancelled',
    async (transport) => {
      const path = createFilledVolume(`${P}-a`);
      noise(join(path, 'noise'), 32);
      const { blob, facts } = await read(payloads('host-path'), `${P}-a`);
      const abort = new AbortController();
      let volumesAtAbort: readonly string[] = [];
      const work = payloads(transport).write(
        async function* () {
          for (let offset = 0; offset < blob.length; offset += 1_000_000) {
            if (offset > 8_000_000 && !abort.signal.aborted) {
              volumesAtAbort = volumes();
              abort.abort();
            }
            yield blob.subarray(offset, offset + 1_000_000);
          }
        },
        { kind: 'volume', name: `${P}-b` },
        { signal: abort.signal, expected: facts },
      );
      expect((await catchFault(work)).code).toBe('CANCELLED');
      expect(volumesAtAbort).toContain(`${P}-b`);
      expect(volumes()).toEqual([`${P}-a`]);
      expect(helpers()).toBe('');
    },
  );

  it('does not write into an existing volume', async () => {
    createFilledVolume(`${P}-a`);
    const { blob, facts } = await read(payloads(), `${P}-a`);
    docker('volume', 'create', `${P}-b`);
    const fault = await catchFault(write(payloads(), blob, facts, { kind: 'volume', name: `${P}-b` }));
    expect(fault.code).toBe('PAYLOAD_EXISTS');
    expect(readdirSync(mountpoint(`${P}-b`))).toEqual([]);
  });

  it('round-trips 256 MiB in constant memory', { tags: 'release-only' }, async () => {
    docker('volume', 'create', `${P}-a`);
    noise(join(mountpoint(`${P}-a`), 'noise'), 256);
    const dir = mkdtempSync(join(tmpdir(), `${P}-`));
    const blob = join(dir, 'blob');
    const adapter = payloads('host-path');
    // Warm up first, so that one-time allocations do not count as growth.
    createFilledVolume(`${P}-c`);
    await read(adapter, `${P}-c`);
    const before = process.memoryUsage().rss;
    let peak = before;
    const timer = setInterval(() => {
      peak = Math.max(peak, process.memoryUsage().rss);
    }, 10);
    const reading = adapter.read({ kind: 'volume', name: `${P}-a` }, { signal: never });
    await pipeline(reading.stream, createWriteStream(blob));
    const facts = await reading.done;
    expect(facts.plainBytes).toBeGreaterThan(256 * 1024 * 1024);
    const target = { kind: 'volume', name: `${P}-b` } as const;
    await adapter.write(() => createReadStream(blob), target, { signal: never, expected: facts });
    clearInterval(timer);
    rmSync(dir, { recursive: true });
    expect((peak - before) / 1024 / 1024).toBeLessThan(150);
  });

  it('estimates the size of a volume', async () => {
    const path = createFilledVolume(`${P}-a`);
    noise(join(path, 'noise'), 2);
    const size = await until(
      () => payloads().volumeSizeBytes(`${P}-a`, never),
      (bytes) => bytes !== null,
    );
    expect(size).toBeGreaterThan(2 * 1024 * 1024);
    expect(await payloads().volumeSizeBytes(`${P}-none`, never)).toBeNull();
  });
});

/** Writes a file of incompressible data. */
function noise(path: string, mebibytes: number): void {
  const handle = openSync(path, 'w');
  const seed = randomBytes(1024 * 1024);
  for (let offset = 0; offset < mebibytes; offset += 1) {
    const key = createHash('sha256').update(String(offset)).digest();
    for (let index = 0; index < seed.length; index += 32) seed[index] = (seed[index]! + key[(index >> 5) % 32]!) & 255;
    writeSync(handle, offset % 8 === 0 ? randomBytes(1024 * 1024) : seed);
  }
  closeSync(handle);
}
