// Lets the real restic walk volumes in a helper container, and restores its snapshots. GNU tar judges the result.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished } from 'vitest';
import { openApiClient } from '../../src/adapters/docker/api/client.ts';
import { resolveEngineHost } from '../../src/adapters/docker/api/endpoint.ts';
import { createLayoutReader } from '../../src/adapters/docker/engine-layout.ts';
import { HelperContainers } from '../../src/adapters/docker/helper/helper-containers.ts';
import { HelperImage } from '../../src/adapters/docker/helper/helper-image.ts';
import { setStateDirectory } from '../../src/adapters/files/disk-calls.ts';
import { openPayloads } from '../../src/adapters/payload/payloads.ts';
import { run, spawnStream } from '../../src/adapters/process/run.ts';
import type { PayloadTarget, WritePayloadOptions } from '../../src/ports/payloads.ts';
import type { OpenCaptureOptions, RepositoryFiles, TreeCapture, TreeFacts } from '../../src/ports/trees.ts';
import { buildAcl, ODD_TREE } from '../adapters/payload/odd-tree.ts';
import { buildTar, file, folder, type TarEntrySpec } from '../adapters/payload/tar-builder.ts';
import { createEmptyRepository } from '../adapters/restic/node/empty-repository.ts';
import { docker } from '../e2e/fleet.ts';

const P = 'wlt-walk';
const [SOURCE, COPY] = [`${P}-source`, `${P}-copy`];
const { signal } = new AbortController();
const STOPPED = { signal, isDowntime: true, allowChanging: false };
const RUNNING = { signal, isDowntime: false, allowChanging: true };
const root = mkdtempSync(join(tmpdir(), `${P}-`));
const host = resolveEngineHost(process.env);
const client = openApiClient(host, { deadlineMs: 60_000, maxBytes: 4 * 1024 * 1024, maxSockets: 8 });
const helpers = new HelperContainers(
  client,
  new HelperImage({ client, run, node: 'attic', configured: null }),
  '',
  () => false,
);
/** Unless a test says otherwise, the engine counts as another host, so that all guards against a node apply. */
let isThisHost = false;
const node = {
  name: 'attic',
  helpers,
  sharesFileSystem: async () => isThisHost,
  readLayout: createLayoutReader(client),
};
const payloads = openPayloads({ host, programs: { run, spawnStream }, helperImage: null, node, isRoot: false });
let files: RepositoryFiles;

const getPath = (volume: string): string => docker('volume', 'inspect', '--format', '{{.Mountpoint}}', volume);
const listVolumes = (): string[] =>
  docker('volume', 'ls', '--quiet', '--filter', `name=${P}-`).split('\n').filter(Boolean);
const TAR = ['--numeric-owner', '--xattrs', '--xattrs-include=*', '--acls'];

function createSource(entries: readonly TarEntrySpec[]): string {
  const path = getPath(docker('volume', 'create', SOURCE));
  execFileSync('tar', ['-xp', '-C', path, ...TAR], { input: buildTar(entries) });
  return path;
}

/** Covers names, contents, owners, modes, times, links, attributes and ACLs. */
function pack(volume: string, ...flags: string[]): string {
  const format = ['--format=posix', '--sort=name', '--pax-option=exthdr.name=%f,delete=atime,delete=ctime'];
  const args = ['-c', '-C', getPath(volume), ...TAR, ...format, ...flags, '.'];
  const tar = execFileSync('tar', args, { maxBuffer: 2 ** 26, stdio: ['ignore', 'pipe', 'ignore'] });
  return tar.toString('latin1').replace(/\0+/g, (zeros) => `<${zeros.length}>\n`);
}

async function openCapture(place: string, options: Partial<OpenCaptureOptions> = {}): Promise<TreeCapture> {
  const defaults = { repository: { files }, place, tags: [], exclude: [], signal };
  const capture = await payloads.openCapture({ kind: 'volume', name: SOURCE }, { ...defaults, ...options });
  if ('obstacle' in capture) throw new Error(capture.obstacle);
  onTestFinished(() => capture.close());
  return capture;
}

async function backUp(place: string, options: Partial<OpenCaptureOptions> = {}): Promise<TreeFacts> {
  const capture = await openCapture(place, options);
  try {
    await capture.copy(STOPPED);
    return await capture.finish(signal);
  } finally {
    await capture.close();
  }
}

function restore(
  facts: TreeFacts,
  more: { node?: string; target?: PayloadTarget; part?: WritePayloadOptions['part'] } = {},
) {
  const { tree, snapshot } = facts.restic;
  const expected = { ...facts, plainDigest: tree, entries: { count: facts.entryCount, digest: tree } };
  const { node = 'attic', target = { kind: 'volume', name: COPY }, part } = more;
  return payloads.writeTree({ files, snapshot, node }, target, { signal, expected, part });
}

beforeAll(async () => {
  files = await createEmptyRepository(join(root, 'repository'));
});
afterEach(() => {
  isThisHost = false;
  // This fails if a helper container was left behind.
  for (const volume of listVolumes()) docker('volume', 'rm', volume);
});
afterAll(() => {
  payloads.close();
  client.close();
  rmSync(root, { recursive: true });
});

it('returns hard links, holes, pipes, ACLs, attributes and odd names exactly, also on another node', async () => {
  const path = createSource([
    ...ODD_TREE,
    file('./trusted', 'x', { pax: [['SCHILY.xattr.trusted.origin', 'here']] }),
    folder('./', { mode: 0o750, uid: 26, gid: 27, pax: [['SCHILY.xattr.system.posix_acl_default', buildAcl()]] }),
  ]);
  truncateSync(join(path, 'zero'), 5_000_000);
  const server = createServer().listen(join(path, 'socket'));
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const facts = await backUp('odd');
  expect(facts.root).toEqual({ uid: 26, gid: 27, mode: '0750' });
  expect(facts.notCaptured).toEqual(['socket socket']);
  expect(facts.contentBytes).toBeGreaterThan(5_000_000);
  expect(facts.plainBytes).toBeLessThan(100_000);

  expect(await restore(facts, { node: 'cellar' })).toEqual({ way: 'helper-container', notRestored: [] });
  expect(pack(COPY)).toBe(pack(SOURCE));
  expect(statSync(join(getPath(COPY), 'zero')).blocks).toBe(0);
});

it('leaves out what tar leaves out, and restores a part with the owner of the root', async () => {
  isThisHost = true;
  setStateDirectory(root);
  const names = ['a.log', 'b.log', 'c.tmp', 'deep/a.log', 'deep/c.tmp', 'deep/er/c.tmp', 'photos/1', 'photos/.marker'];
  const folders = ['deep', 'deep/er', 'photos'].map((name) => folder(`./${name}/`));
  createSource([folder('./', { uid: 26, mode: 0o700 }), ...folders, ...names.map((name) => file(`./${name}`, name))]);
  const facts = await backUp('excluded', { exclude: ['[!b].log', '**/*.tmp'] });
  expect(facts.entryCount).toBe(10);
  await restore(facts, { part: { without: ['photos'], emptyFolders: [], kept: ['photos/.marker'] } });
  expect(readdirSync(join(root, 'scratch'))).toEqual([]);
  const flags = ['--anchored', '--no-wildcards-match-slash', '--exclude=./[!b].log', '--exclude=./**/*.tmp'];
  expect(pack(COPY)).toBe(pack(SOURCE, ...flags, '--exclude=./photos/1'));
});

it('uses no remote store during a downtime, and reads again what was written through mmap', async () => {
  const path = createSource([folder('./')]);
  writeFileSync(join(path, 'large'), Buffer.alloc(40_000_000, randomBytes(1_000)));
  // SQLite writes its `-shm` file through mmap, which sets the ctime only for the first write after a sync.
  const database = new DatabaseSync(join(path, 'db'));
  onTestFinished(() => database.close());
  database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; CREATE TABLE t (n)');
  const insert = (): void => database.exec('INSERT INTO t VALUES (1)');
  await backUp('mapped');
  let onCall = (): void => {};
  const watched: RepositoryFiles = {
    ...files,
    read: (...args) => {
      onCall();
      return files.read(...args);
    },
    write: (...args) => {
      onCall();
      return files.write(...args);
    },
  };
  const capture = await openCapture('mapped', { repository: { files: watched } });
  // restic reads the index after the sync, and before it reads any file.
  onCall = () => {
    onCall = () => {};
    insert();
  };
  await capture.copy(RUNNING);
  insert();
  let callsInDowntime = 0;
  onCall = () => void callsInDowntime++;
  await capture.copy(STOPPED);
  expect(callsInDowntime).toBe(0);
  const facts = await capture.finish(signal);
  expect(facts.addedBytes).toBeLessThan(20_000);
  expect(facts.contentBytes).toBeGreaterThan(40_000_000);
  await restore(facts);
  for (const name of ['db-shm', 'db-wal'])
    expect(readFileSync(join(getPath(COPY), name)).equals(readFileSync(join(path, name))), name).toBe(true);
});

it('refuses a device node, a full disk, a used target and damaged data, and leaves nothing behind', async () => {
  const path = createSource([folder('./'), file('./noise', randomBytes(1_000_000))]);
  execFileSync('mknod', [join(path, 'null'), 'c', '1', '3']);
  await expect(backUp('refused')).rejects.toMatchObject({ code: 'PAYLOAD_FAILED', data: { path: './null' } });
  const facts = await backUp('refused', { exclude: ['null'] });
  const toVolume = (driverOpts: Record<string, string>) =>
    ({ target: { kind: 'volume', name: COPY, driverOpts } }) as const;

  const small = toVolume({ type: 'tmpfs', device: 'tmpfs', o: 'size=256k' });
  await expect(restore(facts, small)).rejects.toMatchObject({ code: 'PAYLOAD_NO_SPACE' });
  expect(listVolumes()).toEqual([SOURCE]);

  const used = toVolume({ type: 'none', o: 'bind', device: path });
  await expect(restore(facts, used)).rejects.toMatchObject({ code: 'PAYLOAD_EXISTS' });
  expect(existsSync(join(path, 'noise'))).toBe(true);
  docker('volume', 'rm', COPY);

  // Only a node that does not run our restic could make such a snapshot.
  const forged = join(root, 'data');
  execFileSync('cp', ['-a', path, forged]);
  const flags = ['-r', files.url, '--insecure-no-password', '--no-cache', '--json', '--quiet'];
  const { snapshot_id: snapshot } = JSON.parse(
    execFileSync('restic', ['backup', 'data', ...flags], { cwd: root }).toString(),
  );
  const device = mkdtempSync(join(root, 'device-'));
  const hostile = restore(
    { ...facts, restic: { ...facts.restic, snapshot } },
    toVolume({ type: 'none', o: 'bind', device }),
  );
  await expect(hostile).rejects.toMatchObject({
    code: 'PAYLOAD_HOSTILE',
    data: { rule: 'ENTRY_DEVICE', path: 'null' },
  });
  expect(readdirSync(device)).toEqual([]);

  for (const { name, sizeBytes } of await files.list('data/'))
    if (sizeBytes > 1_000_000) await files.write(`data/${name.slice(0, 2)}/${name}`, Buffer.alloc(sizeBytes));
  await expect(restore(facts)).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
  expect(listVolumes()).toEqual([SOURCE]);
});

it('reads all files again when the repository has lost the folders of the last snapshot', async () => {
  createSource([folder('./'), file('./notes', 'kept')]);
  await backUp('orphaned');
  for (const name of ['data', 'index']) rmSync(join(root, 'repository', name), { recursive: true });
  await restore(await backUp('orphaned'));
  expect(pack(COPY)).toBe(pack(SOURCE));
});
