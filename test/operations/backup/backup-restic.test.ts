// Tests backups to a restic repository, using the simulator and a fake repository.
import { createHash } from 'node:crypto';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { DirStore } from '../../../src/adapters/archive/directory/dir-store.ts';
import { withRepository } from '../../../src/adapters/archive/with-repository.ts';
import { MANIFEST_VERSION } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import type { BlobRepository } from '../../../src/ports/blob-repository.ts';
import { putGeneration } from '../../../src/state/data-generations.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'windlass-test/busybox:1';
const FILES = {
  'apps/shop/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
  'apps/shop/compose.yaml': `services:
  db:
    image: ${IMAGE}
    volumes: ["data:/data", "spool:/spool"]
volumes: { data: {}, spool: {} }
`,
  'apps/shop/backup.yaml': 'apiVersion: windlass/v1\nkind: Backup\ndump: [dump]\nrestic: [data]\n',
  'apps/shop/dump.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: db\nscript: echo dumped\n',
  'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\n',
};

/** Stores blobs in memory and logs each call with the service's state at that time. */
class FakeRepository implements BlobRepository {
  readonly calls: string[] = [];
  readonly blobs = new Map<string, Uint8Array>();
  refuses: Fault | null = null;
  breaks: Fault | null = null;
  state: () => string = () => '';

  async open() {
    this.#logCall('open');
    if (this.refuses) throw this.refuses;
    return {
      put: async (source: AsyncIterable<Uint8Array>) => {
        this.#logCall('put');
        const chunks: Uint8Array[] = [];
        for await (const chunk of source) chunks.push(chunk);
        if (this.breaks) throw this.breaks;
        const bytes = Buffer.concat(chunks);
        const digest = createHash('sha256').update(bytes).digest('hex');
        this.blobs.set(digest, bytes);
        return {
          blob: { digest, sizeBytes: bytes.length },
          restic: { repository: 'a'.repeat(64), snapshot: digest, tree: 'c'.repeat(64) },
        };
      },
      close: () => this.#logCall('close'),
    };
  }
  mayHold({ node }: { readonly node?: string }): boolean {
    return node === undefined;
  }
  async isAbsent(): Promise<boolean> {
    return false;
  }
  async readId(): Promise<string> {
    return 'a'.repeat(64);
  }
  async contains(place: { readonly snapshot: string }): Promise<boolean> {
    return this.blobs.has(place.snapshot);
  }
  async *read(place: { readonly snapshot: string }): AsyncGenerator<Uint8Array> {
    yield this.blobs.get(place.snapshot)!;
  }
  async markReferenced(): Promise<void> {
    this.#logCall('named');
  }
  async markUnreferenced(): Promise<void> {}
  async collect(): Promise<number> {
    return 0;
  }
  #logCall(call: string): void {
    this.calls.push(`${call} ${this.state()}`);
  }
}

const opened: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of opened.splice(0)) sim.dispose();
});

async function setUp(repository: FakeRepository | null = new FakeRepository()) {
  const sim = new SimEnvironment();
  opened.push(sim);
  const archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { 'rows.txt': 'one two three' });
  archives.volumes.set('shop_spool', { 'queue.txt': 'four' });
  const deps = sim.deps.archives!;

  const holdsElsewhere = async (place: { readonly snapshot: string }) => (await repository?.contains(place)) ?? false;
  const store = withRepository(new DirStore({ directory: archives.directory, holdsElsewhere }), repository);
  archives.open({ archives: { ...deps, store, repository } });
  sim.source.push(FILES);
  const outcome = await sim.apply();
  expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
  sim.world.clearCalls();
  const state = () => sim.world.containersOf('shop').find((container) => container.name === 'shop-db-1')!.state;
  if (repository) repository.state = state;
  const run = () => sim.run(backup(sim.ctx, 'shop', { signal: new AbortController().signal }));
  return { sim, archives, repository: repository!, run, state };
}

const codeOf = (work: Promise<unknown>): Promise<string> =>
  work.then(
    () => 'done',
    (error: unknown) => (error instanceof Fault ? error.code : String(error)),
  );

describe('a backup into a repository', () => {
  it('opens the repository before quiescing and closes it after storing the manifest', async () => {
    const { sim, repository, run, state } = await setUp();
    const { archive } = await run();
    expect(repository.calls).toEqual([
      // The first open checks the repository before the dump runs.
      'open running',
      'close running',
      'open running',
      'put running',
      'named running',
      'close running',
    ]);
    expect(state()).toBe('running');
    const { read } = await new ArchiveCatalog(sim.deps).show(archive);
    expect(read.manifest).toMatchObject({
      version: MANIFEST_VERSION,
      payloads: [
        { name: 'data', format: 'tar', restic: { repository: 'a'.repeat(64) } },
        { name: 'spool', format: 'tar+zstd' },
      ],
    });
    expect((await new ArchiveCatalog(sim.deps).verify(archive, new AbortController().signal)).wrong).toEqual([]);
  });

  it('follows a commit that changes only the backup settings', async () => {
    const { sim, repository, run } = await setUp();
    const compose = `${FILES['apps/shop/compose.yaml']}x-note: 1\n`.replace('spool:/spool', 'spool:/queue');
    sim.source.push({ ...FILES, 'apps/shop/compose.yaml': compose });
    expect(await windlass(sim, ['apply', 'shop', '--yes', '--without-data'])).toMatchObject({
      code: 0,
      out: expect.stringContaining('recreate'),
    });
    sim.source.push({
      ...FILES,
      'apps/shop/compose.yaml': compose,
      'stacks/shop.yaml': `${FILES['stacks/shop.yaml']}backup: { restic: [] }\n`,
    });
    expect((await windlass(sim, ['apply'])).out).toMatch(/Plan: nothing to do/);
    await run();
    expect(repository.calls.filter((call) => /^(open|put)/.test(call))).toEqual([]);
  });

  it('matches a mounted folder by its Compose path, also after a restore', async () => {
    const { sim, archives, repository } = await setUp();
    const up = 'stacks/blog/uploads';
    sim.source.push({
      ...FILES,
      'stacks/blog/compose.yaml': `services:\n  web:\n    image: ${IMAGE}\n    volumes: ["./uploads:/up", "./log:/log"]\n`,
      'stacks/blog/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nbackup: { restic: ["./uploads"] }\n',
    });
    await sim.run(windlass(sim, ['apply', '--yes']));
    const tree = getTreeDir(sim.deps.settings.stateDir, 'blog');
    for (const folder of [up, `.generation-3/${up}`, 'stacks/blog/log'])
      archives.volumes.set(`${tree}/${folder}`, { 'a.txt': folder });
    const kept = async (): Promise<unknown> => {
      const signal = new AbortController().signal;
      const { archive } = await sim.run(backup(sim.ctx, 'blog', { signal }));
      const { read } = await new ArchiveCatalog(sim.deps).show(archive);
      return read.kind === 'archive' && read.manifest.payloads.map(({ name, restic }) => [name, restic !== undefined]);
    };
    const log = ['stacks/blog/log', false];
    expect(await kept()).toEqual([[up, true], log]);
    putGeneration(sim.deps.state, 'blog', { volumes: {}, folders: { [up]: `.generation-3/${up}` } });
    archives.open({ archives: sim.deps.archives });
    expect(await kept()).toEqual([[`.generation-3/${up}`, true], log]);
    expect(repository.blobs.size).toBe(2);
  });

  it('runs no hook and stops no service if the repository check fails', async () => {
    const { sim, repository, run } = await setUp();
    repository.refuses = new Fault('RESTIC_UNFIT', 'restic 0.14 is too old');
    expect(await codeOf(run())).toBe('RESTIC_UNFIT');
    expect(repository.calls).toEqual(['open running']);
    expect(sim.world.calls.filter((call) => call.mutating)).toEqual([]);
    expect(await new ArchiveCatalog(sim.deps).list()).toEqual([]);
    expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]).toMatchObject({ outcome: 'failed' });
  });

  it('fails without side effects if no repository is configured', async () => {
    const { sim, run } = await setUp(null);
    expect(await codeOf(run())).toBe('REPOSITORY_REFUSED');
    expect(sim.world.calls.filter((call) => call.mutating)).toEqual([]);
  });

  it.each(['writing', 'reading'])(
    'restarts the service, closes the repository and lists no archive if %s fails',
    async (stage) => {
      const { sim, archives, repository, run, state } = await setUp();
      const collect = vi.spyOn(repository, 'collect');
      if (stage === 'writing') repository.breaks = new Fault('ARCHIVE_NO_SPACE', 'full');
      else archives.broken.set('shop_data', new Fault('PAYLOAD_CHANGED', 'rows.txt changed'));
      expect(await codeOf(run())).toBe(stage === 'writing' ? 'ARCHIVE_NO_SPACE' : 'PAYLOAD_CHANGED');
      expect(state()).toBe('running');
      expect(repository.calls.at(-1)).toBe('close running');
      // Only a full store is pruned, after each attempt. Otherwise the next backup reuses what was uploaded.
      expect(collect).toHaveBeenCalledTimes(stage === 'writing' ? 2 : 0);
      expect(await new ArchiveCatalog(sim.deps).list()).toEqual([]);
      repository.breaks = null;
      archives.broken.clear();
      await run();
      expect(await new ArchiveCatalog(sim.deps).list()).toHaveLength(1);
    },
  );
});
