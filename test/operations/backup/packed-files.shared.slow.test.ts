// Tests the backup and restore of stacks whose many project files are stored in packs.
import { chmodSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { exportArchive, importArchive } from '../../../src/adapters/archive/export-import.ts';
import { showArchive } from '../../../src/app/backups/list.ts';
import { sha256Hex } from '../../../src/core/archive/canonical-json.ts';
import { FilePacker } from '../../../src/core/archive/file-pack.ts';
import { encodeGroup } from '../../../src/core/archive/manifest.ts';
import { SEALED_PREFIX } from '../../../src/core/archive/sealed-path.ts';
import { ArchiveSource } from '../../../src/operations/archive/archive-source.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { createBlobWriter } from '../../../src/operations/backup/blob-writer.ts';
import { MAX_UNPACKED_FILES } from '../../../src/operations/backup/project-files.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { planRecover } from '../../../src/operations/restore/recover/plan-recover.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { listRecoverSteps } from '../../../src/state/request-subjects.ts';
import { pluggedApp, uses } from '../../sim/plugged-app.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';

const COMPOSE = `services:
  web:
    image: windlass-test/busybox:1
    volumes: [data:/data, ./site:/site:ro]
volumes: { data: {} }
`;
const createPages = (folder: string, count = MAX_UNPACKED_FILES) =>
  Object.fromEntries(Array.from({ length: count }, (_, index) => [`${folder}/${index}.html`, `page ${index}`]));
const SITE = { 'stacks/shop/compose.yaml': COMPOSE, ...createPages('stacks/shop/site') };

const worlds: RestoreWorld[] = [];
afterEach(() => {
  for (const world of worlds.splice(0)) world.dispose();
});

async function deploy(files: Record<string, string | null>, world = new RestoreWorld()): Promise<RestoreWorld> {
  if (!worlds.includes(world)) worlds.push(world);
  world.sim.source.push(files);
  expect([...(await world.sim.apply())!.failures.values()].map(String)).toEqual([]);
  return world;
}

async function backUp(world: RestoreWorld, stack = 'shop') {
  const { archive } = await world.sim.run(backup(world.ctx, stack, { signal: never }));
  return readArchive(world.ctx.deps.archives!, archive);
}

async function plan(world: RestoreWorld, archive: string) {
  const result = await world.sim.run(planRestore(world.ctx, { stack: 'shop', archive, safety: 'none' }, never));
  if (result.kind === 'wait') throw new Error(result.why);
  return result.plan;
}

describe('an archive of many project files', () => {
  it('is packed only above the limit', async () => {
    const world = await deploy({ 'stacks/shop/compose.yaml': COMPOSE, ...createPages('stacks/shop/site', 3) });
    const few = (await backUp(world)).manifest;
    expect([few.files.length, few.packedFiles]).toEqual([4, undefined]);

    const { manifest } = await backUp(await deploy(SITE, world));
    expect(manifest).toMatchObject({ files: [], packedFiles: { count: MAX_UNPACKED_FILES + 1 } });
  });

  it('lists every file on request, and is otherwise shown without its packs', async () => {
    const world = await deploy(SITE);
    const { id, manifest } = await backUp(world);
    const files = Object.entries(SITE)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([path, text]) => ({
        path,
        mode: '100644',
        blob: { digest: sha256Hex(Buffer.from(text)), sizeBytes: text.length },
      }));
    expect((await showArchive(world.ctx, { id, allFiles: true })).result.manifest).toEqual({ ...manifest, files });

    rmSync(join(world.sim.dir, 'archives/blobs'), { recursive: true });
    expect((await showArchive(world.ctx, { id })).result.manifest).toEqual(manifest);
    expect((await faultOf(showArchive(world.ctx, { id, allFiles: true }))).code).toBe('ARCHIVE_MISSING');
  });

  it('reuses the packs only while they are intact and hold the same files', async () => {
    const world = await deploy(SITE);
    const first = await backUp(world);
    const [pack] = first.manifest.packedFiles!.packs;
    const putBlob = vi.spyOn(world.archives, 'putBlob');
    expect((await backUp(world)).manifest.packedFiles).toEqual(first.manifest.packedFiles);
    expect(putBlob).toHaveBeenCalledTimes(first.manifest.payloads.length);
    putBlob.mockClear();
    await world.sim.run(backup(world.ctx, 'shop', { signal: never, isFull: true }));
    expect(putBlob).toHaveBeenCalledTimes(first.manifest.payloads.length + first.manifest.packedFiles!.packs.length);

    const path = join(world.sim.dir, 'archives/blobs/sha256', pack!.digest.slice(0, 2), pack!.digest);
    chmodSync(path, 0o600);
    for (const damage of [() => writeFileSync(path, Buffer.alloc(pack!.sizeBytes)), () => rmSync(path)]) {
      damage();
      expect((await world.archives.verify(first.id)).wrong).toMatchObject([{ digest: pack!.digest }]);
      expect((await world.archives.verify((await backUp(world)).id)).wrong).toEqual([]);
    }

    const changed = await backUp(await deploy({ 'stacks/shop/site/7.html': 'page 8' }, world));
    expect(changed.manifest.packedFiles!.packs).not.toEqual(first.manifest.packedFiles!.packs);
  });

  it('keeps its packs through garbage collection, export and import', async () => {
    const world = await deploy(SITE);
    const { id, manifest } = await backUp(world);
    expect((await world.archives.collect()).blobs).toBe(0);
    const other = new DirStore({ directory: join(world.sim.dir, 'other') });
    await importArchive(other, exportArchive(world.archives, id));
    const blobs = manifest.packedFiles!.packs.length + new Set(manifest.payloads.map(({ blob }) => blob.digest)).size;
    expect(await other.verify(id)).toMatchObject({ blobs, wrong: [] });
    await other.remove(id);
    expect((await other.collect()).blobs).toBe(blobs);
    await other.close();
  });

  it('is restored and backed up again after git has lost the files', async () => {
    const world = await deploy(SITE);
    const first = await backUp(world);
    await deploy({ 'stacks/shop/site': null, 'stacks/shop/site/new.html': 'new' }, world);
    const blob = world.sim.source.blob.bind(world.sim.source);
    vi.spyOn(world.sim.source, 'blob').mockImplementation(async (oid, maxBytes) => {
      const bytes = await blob(oid, maxBytes);
      return Buffer.from(bytes).includes('page ') ? blob('0'.repeat(40), maxBytes) : bytes;
    });
    const planned = await plan(world, first.id);
    await world.sim.run(restore(world.ctx, planned, { signal: never, backup: world.backup, id: 'r1' }));
    const tree = getTreeDir(world.sim.dir, 'shop');
    for (const [path, text] of Object.entries(SITE)) expect(readFileSync(join(tree, path), 'utf8')).toBe(text);

    world.restart();
    const again = await plan(world, (await backUp(world)).id);
    const listFiles = ({ made }: typeof planned) =>
      made.files.flatMap(({ path, oid, blob }) => (blob ? [path, oid] : []));
    expect(listFiles(again)).toEqual(listFiles(planned));
  });

  it("gives a recovered consumer the packed files of its provider's app", async () => {
    const world = await deploy({
      ...pluggedApp('pg'),
      ...createPages('apps/pg/site'),
      ...pluggedApp('api', { more: 'plugs: { db: { interface: it } }\n', environment: uses('db') }),
      'stacks/pg.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: pg\n',
      'stacks/api.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: api\nintegrate: { db: pg }\n',
    });
    const [pg, api] = [await backUp(world, 'pg'), await backUp(world, 'api')];
    expect(pg.manifest.app).toMatchObject({ source: [], packedSource: { packs: expect.any(Array) } });
    expect((await showArchive(world.ctx, { id: pg.id, allFiles: true })).result.manifest).toHaveProperty(
      'app.source.length',
      pg.manifest.app!.packedSource!.count,
    );
    const { bytes } = encodeGroup({
      format: 'windlass-group',
      version: 1,
      madeAtMs: 1,
      group: 'shop',
      members: [pg, api].map(({ id, manifest }) => ({ stack: manifest.stack, archive: id })),
      edges: [{ consumer: 'api', plug: 'db', provider: 'pg' }],
      windlass: '0.0.0',
    });
    const archive = await world.archives.putManifest(bytes, 'signed\n');
    const result = await world.sim.run(planRecover(world.ctx, { stacks: ['pg', 'api'], archive }, never));
    if (result.kind === 'wait') throw new Error(result.why);
    const { made } = listRecoverSteps(result.plan).at(-1)!.restore;
    vi.spyOn(world.sim.source, 'blob').mockRejectedValue(new Error('git has lost the file'));
    const source = new ArchiveSource({ ...world.sim.deps, source: world.sim.source }, world.archives);
    source.addPlannedCommit(made, null);
    const page = made.files.find(({ path }) => path === 'apps/pg/site/7.html')!;
    expect([made.stack, Buffer.from(await source.blob(page.oid, 100)).toString()]).toEqual(['api', 'page 7']);
  });

  it('is refused if its packs have unsafe paths or other files than it states', async () => {
    const world = await deploy({ 'stacks/shop/compose.yaml': COMPOSE, 'stacks/shop/site/a': '' });
    const { put } = createBlobWriter(world.archives, never, () => {});
    const planWith = async (path: string, count = 1): Promise<string> => {
      const packer = new FilePacker();
      const pack = await put(packer.add({ path, mode: '100644', bytes: Buffer.from('x') }) ?? packer.flush()!);
      const change = { version: 5, packedFiles: { count, listingDigest: pack.digest, packs: [pack] } };
      return (await faultOf(plan(world, await world.archive('shop', { volumes: { data: '' }, change })))).code;
    };
    for (const path of ['../x', '/x', 'stacks/shop/compose.yaml', 'stacks/shop/site/a/b', `${SEALED_PREFIX}.env`])
      expect(await planWith(path), path).toBe('ARCHIVE_HOSTILE');
    expect(await planWith('stacks/shop/site/b', 2)).toBe('ARCHIVE_INVALID');
  });
});
