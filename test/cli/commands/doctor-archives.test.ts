// Tests the `windlass doctor` checks of the archive stores and the restic repository.
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import type { ArchiveStore } from '../../../src/ports/archive-store.ts';
import type { BlobRepository } from '../../../src/ports/blob-repository.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const signal = new AbortController().signal;
const opened: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of opened.splice(0)) sim.dispose();
});

const createFailingStore = (code: 'ARCHIVE_DENIED' | 'ARCHIVE_UNREACHABLE'): ArchiveStore =>
  ({
    manifest: () => Promise.reject(new Fault(code, 'the server says no')),
    freeBytes: async () => null,
    list: async () => [],
  }) as never;

async function runDoctor(
  replica: ArchiveStore,
  look: BlobRepository['readId'],
  before: (sim: SimEnvironment, disk: SimArchives) => Promise<void> = async () => {},
) {
  const sim = new SimEnvironment();
  opened.push(sim);
  await before(sim, new SimArchives(sim));
  const archives = {
    ...sim.deps.archives!,
    replicas: [{ name: 'offsite', store: replica }],
    repository: { readId: look } as BlobRepository,
  };
  const { code, out } = await windlass({ deps: { ...sim.deps, archives }, run: (work) => work }, [
    'doctor',
    '-o',
    'json',
  ]);
  const results: { check: string; ok: boolean; says: string; help: string }[] = JSON.parse(out);
  return { code, findCheck: (name: string) => results.find((result) => result.check === name) };
}

it('checks the archive store, each replica and the restic repository', async () => {
  const missing = createFailingStore('ARCHIVE_DENIED');
  missing.manifest = () => Promise.reject(new Fault('ARCHIVE_MISSING', 'there is no archive 0000'));
  const { findCheck } = await runDoctor(missing, async () => null);
  expect(findCheck('archives')).toMatchObject({ ok: true, says: expect.stringMatching(/\d+ GiB free$/) });
  expect(findCheck('replica offsite')).toMatchObject({ ok: true, says: 'reachable' });
  expect(findCheck('restic')).toMatchObject({ ok: true, says: expect.stringContaining('first backup') });
});

it('fails with help when access is denied, instead of reporting an empty store', async () => {
  const refuse = () => Promise.reject(new Fault('REPOSITORY_REFUSED', 'another one'));
  const { code, findCheck } = await runDoctor(createFailingStore('ARCHIVE_DENIED'), refuse);
  expect(code).not.toBe(0);
  expect(findCheck('archives')).toMatchObject({ ok: true });
  expect(findCheck('replica offsite')).toMatchObject({ ok: false, help: expect.stringContaining('credentials') });
  expect(findCheck('restic')).toMatchObject({
    ok: false,
    says: 'another one',
    help: expect.stringContaining('archives.restic'),
  });
});

it('reports unreadable and damaged archives', async () => {
  const ids: string[] = [];
  const reachable = createFailingStore('ARCHIVE_DENIED');
  reachable.manifest = () => Promise.reject(new Fault('ARCHIVE_MISSING', 'there is no archive 0000'));
  const unreadableId = 'e'.repeat(64);
  reachable.list = async () => [{ kind: 'damaged', id: unreadableId, code: 'ARCHIVE_DAMAGED', why: 'it is cut off' }];
  const backUp = async (sim: SimEnvironment, disk: SimArchives): Promise<void> => {
    disk.volumes.set('shop_data', { 'rows.txt': 'a' });
    sim.source.push({
      'stacks/shop/compose.yaml':
        'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
    });
    await sim.apply();
    for (let count = 0; count < 2; count++) {
      await sim.clock.advance(60_000);
      ids.push((await sim.run(backup(sim.ctx, 'shop', { signal }))).archive);
    }
  };
  const damaged = await runDoctor(
    reachable,
    async () => null,
    async (sim, disk) => {
      await backUp(sim, disk);
      const path = join(disk.directory, 'manifests', `${ids[0]}.json`);
      chmodSync(path, 0o600);
      writeFileSync(path, '{}');
      sim.deps.store.putValue(`archive-damaged/${ids[1]}`, 1);
    },
  );
  expect(damaged.code).not.toBe(0);
  expect(damaged.findCheck('archives')).toMatchObject({
    ok: false,
    says: expect.stringMatching(`read: ${ids[0]?.slice(0, 12)}; 1 .*damaged: ${ids[1]?.slice(0, 12)}$`),
    help: expect.stringContaining('windlass backups list'),
  });
  expect(damaged.findCheck('replica offsite')).toMatchObject({
    ok: false,
    says: expect.stringMatching(`read: ${unreadableId.slice(0, 12)}$`),
    help: expect.stringContaining('`windlass backups list --store offsite`'),
  });
  const intact = await runDoctor(createFailingStore('ARCHIVE_DENIED'), async () => null, backUp);
  expect(intact.findCheck('archives')).toMatchObject({ ok: true });
});
