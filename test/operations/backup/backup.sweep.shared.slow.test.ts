// Tests backups on the simulator with a real archive store, including failures, crashes and secret handling.

import { afterEach, describe, expect, it, vi } from 'vitest';
import { createAgeEnvelope } from '../../../src/adapters/vault/age.ts';
import { openVault } from '../../../src/adapters/vault/embedded.ts';
import { openAgeIdentity } from '../../../src/adapters/vault/identity.ts';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import { backup, createBackupAction } from '../../../src/operations/backup/backup.ts';
import { backupGroup } from '../../../src/operations/backup/backup-group.ts';
import { resumeInterruptedHooks } from '../../../src/operations/hooks/resume-interrupted.ts';
import { unquiesceStack } from '../../../src/operations/lifecycle/quiesce.ts';
import { buildRestoreOptions } from '../../../src/operations/requests/request-operation.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { putGeneration } from '../../../src/state/data-generations.ts';
import { acquireLeases } from '../../../src/state/leases.ts';
import { listQuiescedStacks } from '../../../src/state/stops.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { CrashError } from '../../sim/docker/world.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { bySuite } from '../../sweep.ts';

const IMAGE = 'windlass-test/busybox:1';
const APP = {
  'apps/shop/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n',
  'apps/shop/compose.yaml': `services:
  db:
    image: ${IMAGE}
    volumes: ["data:/data"]
  cache:
    image: ${IMAGE}
    volumes: ["spool:/spool"]
  web:
    image: ${IMAGE}
    scale: 2
volumes: { data: {}, spool: {} }
`,
  'apps/shop/backup.yaml': `apiVersion: windlass/v1
kind: Backup
quiesce: { cache: pause }
dump: [dump]
`,
  'apps/shop/dump.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: db\nscript: echo dumped\n',
  'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\n',
};

const opened: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of opened.splice(0)) sim.dispose();
});

async function setUp(files: Readonly<Record<string, string>> = {}) {
  const sim = new SimEnvironment();
  opened.push(sim);
  const archives = new SimArchives(sim);
  archives.volumes.set('shop_data', { 'rows.txt': 'one two three' });
  archives.volumes.set('shop_spool', { 'queue.txt': 'four' });
  sim.source.push({ ...APP, ...files });
  const outcome = await sim.apply();
  expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
  sim.world.clearCalls();
  return { sim, archives };
}

const run = (sim: SimEnvironment, signal = new AbortController().signal) =>
  sim.run(backup(sim.ctx, 'shop', { signal }));
const listed = async (sim: SimEnvironment) => (await new ArchiveCatalog(sim.deps).list()).map((entry) => entry.listed);
const newest = (sim: SimEnvironment) => sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]!;
const states = (sim: SimEnvironment): readonly string[] =>
  sim.world
    .containersOf('shop')
    .filter((container) => /^shop-(db|cache|web)-\d$/.test(container.name))
    .map((container) => `${container.name} ${container.state}`)
    .sort();
const UP = ['shop-cache-1 running', 'shop-db-1 running', 'shop-web-1 running', 'shop-web-2 running'];

describe('a backup', () => {
  it('skips the paths that backup.yaml excludes and lists them in the manifest', async () => {
    const { sim, archives } = await setUp({
      'apps/shop/backup.yaml': `${APP['apps/shop/backup.yaml']}exclude: { data: [cache, "run/*.sock"] }\n`,
    });
    const { archive } = await run(sim);
    expect([...archives.excluded]).toEqual([
      ['shop_data', ['cache', 'run/*.sock']],
      ['shop_spool', []],
    ]);
    const { read } = await new ArchiveCatalog(sim.deps).show(archive);
    expect(read.manifest).toMatchObject({
      notCaptured: ['cache of volume data is excluded', 'run/*.sock of volume data is excluded'],
    });
  });

  it('runs as a `backup` hook action before an update', async () => {
    const { sim } = await setUp({
      'stacks/shop.yaml':
        'apiVersion: windlass/v1\nkind: Stack\napp: shop\nhooks: { pre_update: [{ backup: true }] }\n',
    });
    sim.ctx.createArchive = createBackupAction(sim.ctx);
    sim.source.push({
      'apps/shop/compose.yaml': APP['apps/shop/compose.yaml'].replace(
        'scale: 2',
        'scale: 2\n    environment: { N: "2" }',
      ),
    });
    const outcome = await sim.apply();
    expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
    expect(await listed(sim)).toMatchObject([{ kind: 'archive', stack: 'shop', purpose: 'backup' }]);
    expect(states(sim)).toEqual(UP);
    const deployed = { operation: 'deploy', outcome: 'succeeded', hooks: [{ phase: 'pre_update' }] };
    expect(outcome?.runs).toMatchObject([deployed]);
    expect(sim.deps.store.runs({ stack: 'shop', limit: 2 })).toMatchObject([
      { operation: 'backup', hooks: [{ phase: 'pre_backup' }] },
      deployed,
    ]);
  });

  it('records the restore request as the trigger of a safety archive', async () => {
    const { sim } = await setUp();
    const leases = acquireLeases(sim.deps, ['shop']);
    const { signal } = new AbortController();
    await sim.run(buildRestoreOptions(sim.ctx, { signal }, 'request back').backup('shop', 'safety'));
    leases.release();
    expect(newest(sim)).toMatchObject({ operation: 'backup', trigger: 'request back', outcome: 'succeeded' });
    expect(await listed(sim)).toMatchObject([{ stack: 'shop', purpose: 'safety' }]);
  });

  it('uses the current quiesce and exclude settings from git for a Compose project', async () => {
    const { sim, archives } = await setUp();
    const pushSettings = (backup: string) =>
      sim.source.push({ 'stacks/shop/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: ${backup}\n` });
    sim.source.push({ 'stacks/shop.yaml': null, 'stacks/shop/compose.yaml': APP['apps/shop/compose.yaml'] });
    await sim.apply();
    pushSettings('{ quiesce: { db: pause }, volumes: { exclude: [spool] }, exclude: { data: [mysql.sock] } }');
    await sim.source.fetch();
    sim.world.clearCalls();
    await run(sim);
    expect([...archives.excluded]).toEqual([['shop_data', ['mysql.sock']]]);
    expect(sim.world.mutatingCalls().map(({ method }) => method)).toEqual(['pause', 'unpause']);
    pushSettings('{ quiesce: { bd: none }, exclude: { dta: [x] } }');
    const { diagnostics } = (await sim.run(new App(sim.deps).stacks.validate({ worktree: false }, QUIET_CALL))).result;
    expect(diagnostics.map(({ code, place }) => `${code} ${place?.file}:${place?.line}:${place?.column}`)).toEqual([
      'SERVICE_UNKNOWN stacks/shop/stack.yaml:3:22',
      'SPEC_INVALID stacks/shop/stack.yaml:3:45',
    ]);
  });

  it('ignores the volume selection of a stack whose app uses dumps, and merges quiesce settings', async () => {
    const { sim, archives } = await setUp({
      'stacks/shop.yaml': `${APP['stacks/shop.yaml']}backup: { volumes: { exclude: [data] }, quiesce: { db: none } }\n`,
    });
    const during = new Set<string>();
    archives.during = () => void during.add(states(sim).slice(0, 2).join());
    expect((await run(sim)).payloads).toBe(2);
    expect([...during]).toEqual(['shop-cache-1 paused,shop-db-1 running']);
    expect((await windlass(sim, ['validate'])).out).toMatch(/`backup.volumes`.*shop.yaml:4:11/s);
  });

  it('archives all volumes if it skips the hook that writes the dump', async () => {
    const { sim } = await setUp({
      'apps/shop/backup.yaml': 'apiVersion: windlass/v1\nkind: Backup\nvolumes: { include: [spool] }\n',
      'stacks/shop.yaml': `${APP['stacks/shop.yaml']}hooks: { pre_backup: [{ job: dump }] }\n`,
    });
    const within = await sim.run(backup(sim.ctx, 'shop', { signal: new AbortController().signal, isNested: true }));
    expect([within.payloads, (await run(sim)).payloads]).toEqual([2, 1]);
  });

  it('takes a fresh dump but fires no hooks when it runs as a hook action', async () => {
    const { sim } = await setUp({
      'stacks/shop.yaml': `${APP['stacks/shop.yaml']}hooks: { pre_backup: [{ sleep: 1s }], post_backup: [{ sleep: 1s }] }\n`,
    });
    await sim.run(createBackupAction(sim.ctx)('shop', new AbortController().signal));
    expect(newest(sim).hooks).toMatchObject([{ outcome: 'succeeded', actions: [{ name: 'job dump' }] }]);
  });

  it('stops services in reverse dependency order and starts them in order', async () => {
    const { sim } = await setUp({
      'apps/shop/backup.yaml': 'apiVersion: windlass/v1\nkind: Backup\n',
      'apps/shop/compose.yaml': APP['apps/shop/compose.yaml'].replace('  cache:\n', '  cache:\n    depends_on: [db]\n'),
    });
    await run(sim);
    expect(
      sim.world.mutatingCalls().map(({ method, target }) => `${method} ${sim.world.container(target).name}`),
    ).toEqual(['stop shop-cache-1', 'stop shop-db-1', 'start shop-db-1', 'start shop-cache-1']);
  });

  it('reads volumes while their services are quiesced and stores one intact archive', async () => {
    const { sim, archives } = await setUp();
    const during: (readonly string[])[] = [];
    archives.during = () => void during.push(states(sim));
    const { archive } = await run(sim);
    // The web service mounts no data, so it keeps running.
    const quiesced = ['shop-cache-1 paused', 'shop-db-1 exited', 'shop-web-1 running', 'shop-web-2 running'];
    expect(during).toEqual([quiesced, quiesced]);
    expect(states(sim)).toEqual(UP);
    expect(await listed(sim)).toMatchObject([{ kind: 'archive', id: archive, stack: 'shop', purpose: 'backup' }]);
    expect(newest(sim)).toMatchObject({ operation: 'backup', outcome: 'succeeded', hooks: [{ phase: 'pre_backup' }] });
    const { read } = await new ArchiveCatalog(sim.deps).show(archive);
    expect(read.manifest).toMatchObject({
      stack: 'shop',
      quiesced: [
        { service: 'cache', how: 'pause' },
        { service: 'db', how: 'stop' },
        { service: 'web', how: 'none' },
      ],
      notCaptured: [],
      boot: { kind: 'double' },
    });
    expect((await new ArchiveCatalog(sim.deps).verify(archive, new AbortController().signal)).wrong).toEqual([]);
  });

  it('of unchanged data is a new archive that shares the existing blobs', async () => {
    const { sim, archives } = await setUp();
    await run(sim);
    const blobs = (): readonly string[] => [...archives.files().keys()].filter((path) => path.startsWith('blobs/'));
    const before = blobs();
    await sim.clock.advance(60_000);
    await run(sim);
    expect(blobs()).toEqual(before);
    expect(await listed(sim)).toHaveLength(2);
  });

  it.each([
    ['a missing volume', ({ archives }: Fixture) => void archives.volumes.delete('shop_spool'), 'PAYLOAD_MISSING'],
    [
      'a file that cannot be read',
      ({ archives }: Fixture) =>
        void archives.broken.set('shop_data', new Fault('PAYLOAD_FAILED', 'rows.txt: permission denied')),
      'PAYLOAD_FAILED',
    ],
    [
      'a file that changed meanwhile',
      ({ archives }: Fixture) =>
        void archives.broken.set('shop_spool', new Fault('PAYLOAD_CHANGED', 'queue.txt changed')),
      'PAYLOAD_CHANGED',
    ],
    [
      'a failing dump',
      ({ sim }: Fixture) => {
        sim.source.push({
          'apps/shop/dump.job.yaml': `${APP['apps/shop/dump.job.yaml'].replace('echo dumped', 'exit 3')}`,
        });
      },
      'HOOK_FAILED',
    ],
  ] as [string, (fixture: Fixture) => void, string][])(
    'with %s fails, lists no archive and restarts the services',
    async (_, injectFailure, code) => {
      const fixture = await setUp();
      const { sim, archives } = fixture;
      injectFailure(fixture);
      await sim.apply();
      await expect(run(sim)).rejects.toMatchObject({ code });
      expect(await listed(sim)).toEqual([]);
      expect(states(sim)).toEqual(UP);
      expect(listQuiescedStacks(sim.ctx.deps)).toEqual([]);
      expect(newest(sim)).toMatchObject({
        operation: 'backup',
        outcome: 'failed',
        message: expect.stringMatching(/./),
      });
      expect(sim.deps.state.stack.lastBackups.get('shop')).toBeNull();
      // Blobs written before the failure are released for garbage collection.
      await sim.deps.archives!.store.collect();
      expect([...archives.files().keys()].filter((path) => path.startsWith('blobs/'))).toEqual([]);
    },
  );

  it('reports a stalled read in its progress output and as an event', async () => {
    const { sim } = await setUp();
    const payloads = sim.deps.payloads!;
    const stall = 'reading volume shop_data stalled for 60 s';
    const read = payloads.read.bind(payloads);
    vi.spyOn(payloads, 'read').mockImplementation((source, options) => {
      options.onStall?.(stall);
      return read(source, options);
    });
    const notes: string[] = [];
    await sim.run(
      backup(sim.ctx, 'shop', { signal: new AbortController().signal, note: (line) => void notes.push(line) }),
    );
    expect(notes).toContainEqual(expect.stringContaining(stall));
    const events = sim.deps.store.events({ stack: 'shop' }).filter(({ reason }) => reason === 'BackupStands');
    expect(events[0]).toMatchObject({ level: 'warning', message: expect.stringContaining(stall) });
  });

  it('that is cancelled lists no archive and restarts the services', async () => {
    const { sim, archives } = await setUp();
    const abort = new AbortController();
    archives.during = () => abort.abort(new Fault('CANCELLED', 'called off'));
    await expect(run(sim, abort.signal)).rejects.toThrow();
    expect(await listed(sim)).toEqual([]);
    expect(states(sim)).toEqual(UP);
    expect(newest(sim)).toMatchObject({ operation: 'backup', outcome: 'cancelled' });
  });

  it('releases its lease if it fails to start', async () => {
    const { sim } = await setUp();
    const { value } = sim.deps.store;
    sim.deps.store.value = (key) => {
      if (key === 'moving/shop') throw new Fault('FILES_FAILED', 'it cannot be read');
      return value(key);
    };
    await expect(run(sim)).rejects.toMatchObject({ code: 'FILES_FAILED' });
    expect(sim.deps.store.leases()).toEqual([]);
    sim.deps.store.value = value;
    expect((await run(sim)).archive).toMatch(/^[0-9a-f]{64}$/);
  });

  it('of a stack that is not deployed is refused', async () => {
    const { sim } = await setUp();
    await expect(backup(sim.ctx, 'blog', { signal: new AbortController().signal })).rejects.toMatchObject({
      code: 'NOT_FOUND',
    });
  });

  it('does not start a container that was already stopped', async () => {
    const { sim } = await setUp();
    sim.world.stop('shop-cache-1');
    await run(sim);
    expect(states(sim)).toEqual(UP.with(0, 'shop-cache-1 exited'));
  });
});

describe('a mounted folder', () => {
  const COMPOSE = APP['apps/shop/compose.yaml'].replace(
    '["data:/data"]',
    '["data:/data", "./files/up:/up", "./files/cfg:/cfg"]',
  );
  const NAME = 'apps/shop/files/up';
  const withSettings = (more: string): Record<string, string> => ({
    'apps/shop/compose.yaml': COMPOSE,
    'apps/shop/backup.yaml': `apiVersion: windlass/v1\nkind: Backup\n${more}`,
  });
  const tree = (sim: SimEnvironment): string => getTreeDir(sim.deps.settings.stateDir, 'shop');

  /** Runs a backup. With `generation`, the folders are located where a restore would have put them. */
  async function mounted(more: string, generation: number | null) {
    const { sim, archives } = await setUp(withSettings(more));
    const place = (path: string): string => (generation === null ? path : `.generation-${generation}/${path}`);
    for (const path of [NAME, 'apps/shop/files/cfg']) archives.volumes.set(`${tree(sim)}/${place(path)}`, { a: path });
    if (generation !== null) {
      const folders = { [NAME]: place(NAME), 'apps/shop/files/cfg': place('apps/shop/files/cfg') };
      putGeneration(sim.deps.state, 'shop', { volumes: {}, folders });
      sim.crash();
      archives.open();
    }
    const notes: string[] = [];
    const signal = new AbortController().signal;
    const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal, note: (line) => void notes.push(line) }));
    const { read } = await new ArchiveCatalog(sim.deps).show(archive);
    if (read.kind !== 'archive') throw new Error('it is no archive of a stack');
    const { payloads, notCaptured } = read.manifest;
    const excluded = [...archives.excluded].flatMap(([name, paths]) => (paths.length > 0 ? [[name, paths]] : []));
    return { notes, notCaptured, read: payloads.map(({ name }) => name), excluded, place, tree: tree(sim) };
  }

  describe.each([
    ['at its original path', null],
    ['after two restores', 2],
  ])('%s', (_, generation) => {
    it.each(['./files/up', NAME, `./${NAME}`, './files/u*'])('is included by the glob `%s`', async (glob) => {
      const found = await mounted(`volumes: { include: [data, "${glob}"] }\n`, generation);
      expect(found.read).toEqual(['data', found.place(NAME)]);
      expect(found.notes).toContain(`reading bind ${NAME}`);
      expect(found.notCaptured).toEqual(['volume spool is excluded', 'bind apps/shop/files/cfg is excluded']);
      expect(found.notes).toContainEqual(expect.stringContaining(found.notCaptured[1]!));
    });

    it.each(['./files/up', NAME])('is excluded by the glob `%s` and listed as such', async (glob) => {
      const found = await mounted(`volumes: { exclude: ["${glob}"] }\n`, generation);
      expect(found.read).toEqual(['data', 'spool', found.place('apps/shop/files/cfg')]);
      expect(found.notCaptured).toEqual([`bind ${NAME} is excluded`]);
    });

    it.each(['./files/up', NAME])('omits the paths excluded under `%s`', async (glob) => {
      const found = await mounted(`exclude: { "${glob}": ["cache/*"] }\n`, generation);
      expect(found.excluded).toEqual([[`${found.tree}/${found.place(NAME)}`, ['cache/*']]]);
      expect(found.notCaptured).toEqual([`cache/* of bind ${NAME} is excluded`]);
    });
  });

  it('reports an unmatched glob in the progress output, the manifest and `validate`', async () => {
    const more = 'volumes:\n  include: ["**", "./files/upp"]\nexclude: { dta: [x] }\n';
    const found = await mounted(more, null);
    const warnings = [
      expect.stringMatching(/`\.\/files\/upp`.*`volumes\.include`/),
      expect.stringMatching(/`dta`.*`exclude`/),
    ];
    expect(found.notCaptured).toEqual(warnings);
    expect(found.notes).toContainEqual(warnings[0]);

    const { sim } = await setUp(withSettings(more));
    const { code, out } = await sim.run(windlass(sim, ['validate']));
    expect(code).not.toBe(0);
    expect(out).toMatch(/apps\/shop\/backup\.yaml:4:19/);
    expect(out).toContain('did you mean `./files/up`?');
    expect(out).toMatch(/apps\/shop\/backup\.yaml:5:12/);
    expect(out).toContain('did you mean `data`?');
  });

  it('reports an unmatched `restic` glob at its position in the Stack document', async () => {
    const { sim } = await setUp({
      ...withSettings(''),
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\nbackup: { restic: [data, "./files/ub"] }\n',
    });
    const { out } = await sim.run(windlass(sim, ['validate']));
    expect(out).toMatch(/stacks\/shop\.yaml:4:26/);
    expect(out).toContain('did you mean `./files/up`?');
  });
});

describe('a crash in a backup', async () => {
  const calls = async (): Promise<number> => {
    const { sim } = await setUp();
    const before = sim.world.count();
    await run(sim);
    return sim.world.count() - before;
  };

  it('at any engine call leaves no partial archive, and the next process recovers', {
    tags: 'release-too',
    timeout: 120_000,
  }, async () => {
    const count = await calls();
    expect(count).toBeGreaterThan(5);
    for (let call = 1; call <= count; call += bySuite({ ci: 3, release: 1 }))
      for (const when of ['before', 'after'] as const) {
        const where = `${when} call ${call} of ${count}`;
        const { sim, archives } = await setUp();
        sim.world.crashAt(call, when);
        // A hook job reads the deployed images, and reports any error of that call as its own failure.
        await expect(run(sim), where).rejects.toSatisfy(
          (error: Error & { code?: string }) =>
            error instanceof CrashError ||
            error.cause instanceof CrashError ||
            (error.code === 'HOOK_FAILED' && sim.world.calls.some(({ outcome }) => outcome === 'crash')),
        );
        sim.crash();
        archives.open();
        const before = await listed(sim);
        expect(before.length, where).toBeLessThanOrEqual(1);
        // Wait for the crashed process's lease to expire, then recover as a starting controller does.
        await sim.clock.advance(31_000);
        const signal = new AbortController().signal;
        await sim.run(resumeInterruptedHooks(sim.ctx, 'shop', { signal }));
        await sim.run(unquiesceStack(sim.ctx, 'shop', { signal }));
        expect(states(sim), where).toEqual(UP);
        expect(listQuiescedStacks(sim.ctx.deps), where).toEqual([]);
        const { archive } = await run(sim);
        expect((await new ArchiveCatalog(sim.deps).verify(archive, signal)).wrong, where).toEqual([]);
        expect(await listed(sim), where).toHaveLength(before.length + 1);
        sim.dispose();
        opened.splice(opened.indexOf(sim), 1);
      }
  });
});

describe('a backup of a group', () => {
  const plain = `services:\n  web:\n    image: ${IMAGE}\n`;
  const member = (more: string): string => `apiVersion: windlass/v1\nkind: Stack\ngroup: all\n${more}`;
  const GROUP = {
    'stacks/shop.yaml': member('app: shop\n'),
    'stacks/side/compose.yaml': plain,
    'stacks/side/stack.yaml': member(''),
    'stacks/alone/compose.yaml': plain,
  };

  it('creates one archive per stack and a group archive', async () => {
    const { sim } = await setUp(GROUP);
    const done = await sim.run(backupGroup(sim.ctx, 'all', new AbortController().signal, () => {}));
    expect(done.members.map((entry) => entry.stack).sort()).toEqual(['shop', 'side']);
    const all = await listed(sim);
    expect(all.filter((entry) => entry.kind === 'group')).toMatchObject([{ id: done.archive, group: 'all' }]);
    expect(all).toHaveLength(3);
    // The group pins its members.
    await expect(sim.deps.archives!.store.remove(done.members[0]!.archive)).rejects.toMatchObject({
      code: 'ARCHIVE_IN_USE',
    });
  });

  it('creates no group archive if a member fails', async () => {
    const { sim, archives } = await setUp(GROUP);
    archives.volumes.delete('shop_data');
    await expect(sim.run(backupGroup(sim.ctx, 'all', new AbortController().signal, () => {}))).rejects.toMatchObject({
      code: 'PAYLOAD_MISSING',
    });
    expect((await listed(sim)).filter((entry) => entry.kind === 'group')).toEqual([]);
    expect(states(sim)).toEqual(UP);
  });
});

describe('secrets', () => {
  it('are archived encrypted and never appear in plaintext in the state directory', async () => {
    const sim = new SimEnvironment();
    opened.push(sim);
    const redactor = { add: (value: string) => void sim.hidden.push(value) };
    const identity = openAgeIdentity({ directory: sim.dir, redactor });
    const vault = openVault({ directory: sim.dir, clock: sim.clock, redactor, identity });
    const archives = new SimArchives(sim);
    const envelope = createAgeEnvelope(identity);
    archives.open({ vault, envelope });
    archives.volumes.set('shop_data', { 'rows.txt': 'rows' });
    archives.volumes.set('shop_spool', {});
    sim.source.push({
      ...APP,
      'apps/shop/app.yaml': `${APP['apps/shop/app.yaml']}vars: { password: { secret: true }, token: { secret: true } }\n`,
      'apps/shop/compose.yaml': APP['apps/shop/compose.yaml'].replace(
        '    scale: 2\n',
        '    scale: 2\n    environment: { PASSWORD: "{{ vars.password }}", TOKEN: "{{ vars.token }}" }\n',
      ),
      'apps/shop/dump.job.yaml': `${APP['apps/shop/dump.job.yaml'].replace('echo dumped', 'echo "with $PASSWORD"')}environment: { PASSWORD: "{{ vars.password }}" }\n`,
      'stacks/shop.yaml': `${APP['stacks/shop.yaml']}vars: { password: "@secret(40,alnum)!", token: "ref+vault://the-token" }\n`,
    });
    const token = 'a-token-that-a-person-put-into-the-vault';
    await vault.put('the-token', 'stack/shop', token);
    const outcome = await sim.apply();
    expect([...(outcome?.failures.values() ?? [])].map(String)).toEqual([]);
    const password = (await vault.find('password', ['stack/shop']))!;
    expect(password).toHaveLength(40);
    const { archive } = await run(sim);

    const { read } = await new ArchiveCatalog(sim.deps).show(archive);
    if (read.kind !== 'archive') throw new Error('no archive');
    expect(read.manifest.vars).toMatchObject({
      password: { kind: 'secret', scope: 'stack/shop', key: 'password' },
      token: { kind: 'ref', ref: 'ref+vault://the-token' },
    });
    expect(read.manifest.vault.keys).toEqual(
      expect.arrayContaining([
        { scope: 'stack/shop', key: 'password' },
        { scope: 'stack/shop', key: 'the-token' },
      ]),
    );
    const sealed = archives
      .files()
      .get(`blobs/sha256/${read.manifest.vault.sealed!.digest.slice(0, 2)}/${read.manifest.vault.sealed!.digest}`);
    expect(sealed?.toString()).toMatch(/^-----BEGIN AGE ENCRYPTED FILE-----/);

    // Search every file: the store, journal, events, history, archives and project folders.
    for (const value of [password, token])
      for (const form of [value, Buffer.from(value).toString('base64').replace(/=+$/, ''), encodeURIComponent(value)])
        for (const [path, bytes] of archives.files(sim.dir))
          expect(bytes.includes(form), `${path} holds it`).toBe(false);
    vault.close();
  });
});

type Fixture = Awaited<ReturnType<typeof setUp>>;
