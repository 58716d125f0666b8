// Tests archive removal, pruning, pins and verification records.
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { openSigningKey } from '../../../src/adapters/archive/signing.ts';
import { readManifest } from '../../../src/core/archive/manifest.ts';
import { Fault } from '../../../src/core/fault.ts';
import { ArchiveCatalog } from '../../../src/operations/archive/catalog.ts';
import {
  clearDamage,
  markAffectedArchives,
  markDamaged,
} from '../../../src/operations/archive/verification-records.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { backupGroup } from '../../../src/operations/backup/backup-group.ts';
import { planRestore } from '../../../src/operations/restore/plan/plan-restore.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { everyNth, sweep } from '../../sweep.ts';

const never = new AbortController().signal;
const stack = (name: string): Record<string, string> => ({
  [`stacks/${name}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\ngroup: all\nbackup: { keep: { last: 1 } }\n',
  [`stacks/${name}/compose.yaml`]:
    'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
});

const opened: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of opened.splice(0)) sim.dispose();
});

async function setUp() {
  const sim = new SimEnvironment();
  opened.push(sim);
  const disk = new SimArchives(sim);
  disk.volumes.set('one_data', { 'rows.txt': 'of both' });
  disk.volumes.set('two_data', { 'rows.txt': 'of both' });
  const snapshot = await sim.ctx.reader.read(sim.source.push({ ...stack('one'), ...stack('two') }));
  await sim.apply();
  const archives = new ArchiveCatalog(sim.deps);
  return {
    sim,
    disk,
    snapshot,
    archives,
    backUp: async (name: string, rows = 'of both') => {
      disk.volumes.set(`${name}_data`, { 'rows.txt': rows });
      await sim.clock.advance(60_000);
      return (await sim.run(backup(sim.ctx, name, { signal: never }))).archive;
    },
    backUpAll: () => sim.run(backupGroup(sim.ctx, 'all', never, () => {})),
    ids: async () => (await archives.list()).map(({ listed }) => listed.id).sort(),
    prune: async () =>
      (await archives.prune(snapshot, undefined, true)).flatMap((decision) => (decision.isKept ? [] : [decision.id])),
    overwrite: (path: string, bytes: string | Buffer) => {
      chmodSync(join(disk.directory, path), 0o600);
      writeFileSync(join(disk.directory, path), bytes);
    },
  };
}

describe('removing an archive', () => {
  it('keeps the members of a removed group and subjects them to retention', async () => {
    const { archives, snapshot, backUp, backUpAll, prune, ids } = await setUp();
    const { archive, members } = await backUpAll();
    await backUp('one', 'newer');
    await backUp('two', 'newer');
    expect(await prune()).toEqual([]);
    expect(await archives.removeArchive(snapshot, archive, false)).toMatchObject({
      warnings: [expect.stringContaining('member archives remain')],
    });
    expect(await ids()).toContain(archive);
    await archives.removeArchive(snapshot, archive, true);
    expect(await ids()).not.toContain(archive);
    expect((await prune()).sort()).toEqual(members.map((member) => member.archive).sort());
  });

  it('fails while the archive is in use', async () => {
    const { sim, archives, snapshot, backUp, backUpAll } = await setUp();
    const { archive, members } = await backUpAll();
    const [member] = members;
    const lone = await backUp('one', 'newer');
    for (const [id, needs, put] of [
      [member?.archive ?? '', `the group archive ${archive.slice(0, 12)}`, () => {}],
      [lone, 'the drill of one', () => sim.deps.store.putValue('drilling/d', { stack: 'one', archives: [lone] })],
    ] as const) {
      put();
      await expect(archives.removeArchive(snapshot, id, true)).rejects.toMatchObject({
        code: 'ARCHIVE_IN_USE',
        message: expect.stringContaining(needs),
      });
    }
    expect((await archives.list()).map(({ listed }) => listed.id)).toEqual(expect.arrayContaining([archive, lone]));
  });

  it('warns about the only, the newest and the only verified backup', async () => {
    const { archives, snapshot, backUp } = await setUp();
    const first = await backUp('one', 'first');
    expect((await archives.removeArchive(snapshot, first, false)).warnings).toEqual([
      expect.stringContaining('no other backup'),
    ]);
    const second = await backUp('one', 'second');
    await archives.verify(second, never);
    expect((await archives.removeArchive(snapshot, first, false)).warnings).toEqual([]);
    expect((await archives.removeArchive(snapshot, second, false)).warnings).toEqual([
      expect.stringContaining('newest'),
      expect.stringContaining('only verified'),
    ]);
  });

  it('names the archive that keeps the space from being freed', async () => {
    const { archives, snapshot, backUp, overwrite } = await setUp();
    const [bad, other] = [await backUp('one'), await backUp('two')];
    overwrite(`manifests/${bad}.json`, '{}');
    const { warnings } = await archives.removeArchive(snapshot, other, true);
    expect(warnings.at(-1)).toContain(bad.slice(0, 12));
  });

  it('goes on beside a backup whose manifest is damaged, and reports that backup', async () => {
    const { backUp, prune, ids, overwrite } = await setUp();
    const bad = await backUp('one', 'oldest');
    await backUp('one', 'old');
    const newest = await backUp('one', 'new');
    overwrite(`manifests/${bad}.json`, '{}');
    await expect(prune()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
    expect(await ids()).toEqual([bad, newest].sort());
  });

  it('works on an unreadable group archive, which blocks pruning until then', async () => {
    const { archives, snapshot, backUp, backUpAll, prune, ids, overwrite } = await setUp();
    const { archive: bad, members } = await backUpAll();
    const old = members.find(({ stack }) => stack === 'one')!.archive;
    await backUp('one', 'new');
    overwrite(`manifests/${bad}.json`, '{}');
    await expect(prune()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
    expect(await ids()).toHaveLength(4);
    expect(await archives.removeArchive(snapshot, bad, true)).toMatchObject({
      what: expect.stringContaining('unreadable'),
    });
    expect(await ids()).not.toContain(bad);
    expect(await prune()).toEqual([old]);
  });

  it('reports a completed removal even if the next one fails', async () => {
    const { sim, backUp, ids } = await setUp();
    const [first, second] = [await backUp('one', 'first'), await backUp('one', 'second')];
    sim.deps.store.putValue('drilling/d', { stack: 'one', archives: [second] });
    const done = await windlass(sim, ['backups', 'remove', first, second, '--yes']);
    expect([done.code === 0, await ids()]).toEqual([false, [second]]);
    expect(done.out).toContain(`${first.slice(0, 12)}  removed`);
    expect(done.err).toContain('ARCHIVE_IN_USE');
  });

  it('reports the removal even if garbage collection fails', async () => {
    const { sim, backUp, ids } = await setUp();
    const [first, second] = [await backUp('one', 'first'), await backUp('one', 'second')];
    const last = await backUp('one', 'last');
    const { store } = sim.deps;
    const collect = vi.spyOn(sim.deps.archives!.store, 'collect');
    const fails = async (args: readonly string[], gone: string): Promise<void> => {
      collect.mockRejectedValueOnce(new Fault('ARCHIVE_UNREACHABLE', 'the store does not answer'));
      const { code, err } = await windlass(sim, ['backups', ...args, '--yes']);
      expect(code).not.toBe(0);
      expect(err).toMatch(/ARCHIVE_UNREACHABLE.*the store does not answer/);
      expect(err).toContain(`removed archive ${gone.slice(0, 12)}`);
    };
    store.putValue(`archive-pin/${second}`, 'a person');
    await fails(['prune'], first);
    store.deleteValue(`archive-pin/${second}`);
    await fails(['remove', second], second);
    expect(await ids()).toEqual([last]);
  });

  it('clears the last-backup record', async () => {
    const { sim, archives, snapshot, backUp } = await setUp();
    const id = await backUp('one');
    await archives.removeArchive(snapshot, id, true);
    expect([...sim.deps.store.values('last-backup/').keys()]).toEqual([]);
  });
});

describe('an archive used by a running request', () => {
  it.each([
    [
      'a pending step of a recovery',
      'request-intent/r',
      (archive: string) => ({ operation: 'recover', plan: { archive: 'g', layers: [[{ restore: { archive } }]] } }),
    ],
    ['a restore', 'request-intent/r', (archive: string) => ({ operation: 'restore', plan: { archive } })],
    ['a clone that is not planned yet', 'clone/r', (archive: string) => ({ id: 'r', archive, endedAtMs: 0 })],
  ] as const)('is kept for %s, even after the request file has left git', async (_, key, value) => {
    const { sim, archives, snapshot, backUp, prune } = await setUp();
    const old = await backUp('one', 'old');
    await backUp('one', 'new');
    sim.deps.store.putValue(key, value(old));
    expect((await archives.prune(snapshot, 'one', false)).find((decision) => decision.id === old)).toMatchObject({
      isKept: true,
      why: [expect.stringMatching(/request r$/)],
    });
    sim.deps.store.deleteValue(key);
    expect(await prune()).toEqual([old]);
  });

  it.each([
    ['its intent', 'request-intent/r', (archive: string) => ({ operation: 'restore', plan: { archive } })],
    ['the record of its clone', 'clone/r', (archive: string) => ({ id: 'r', archive, endedAtMs: 0 })],
  ] as const)('is released when the request ends, even if %s was left behind', async (_, key, value) => {
    const { sim, snapshot, backUp } = await setUp();
    const old = await backUp('one', 'old');
    await backUp('one', 'new');
    sim.deps.store.putValue(key, value(old));
    const keptWhile = async (state: string): Promise<boolean | undefined> => {
      const trust = { deploy: 'none', ledger: { snapshot: (id: string) => (id === 'r' ? { state } : null) } };
      const archives = new ArchiveCatalog({ ...sim.deps, trust: trust as never });
      return (await archives.prune(snapshot, 'one', false)).find((decision) => decision.id === old)?.isKept;
    };
    expect([await keptWhile('scheduled'), await keptWhile('executing'), await keptWhile('failed')]).toEqual([
      true,
      true,
      false,
    ]);
  });
});

describe('a member of a group that is being backed up', () => {
  it('is pinned until the group backup ends, or for a day after an interruption', async () => {
    const { sim, disk, archives, snapshot, backUp, backUpAll } = await setUp();
    const underWay: unknown[] = [];
    disk.during = (name) => {
      if (name === 'two_data') underWay.push(...sim.deps.store.values('grouping/').values());
    };
    const { members } = await backUpAll();
    expect(underWay).toMatchObject([{ archives: [members[0]?.archive] }]);
    expect([...sim.deps.store.values('grouping/').keys()]).toEqual([]);
    disk.during = () => {};

    const old = await backUp('one', 'old');
    await backUp('one', 'new');
    sim.deps.store.putValue('grouping/g', { group: 'all', sinceMs: sim.clock.nowMs(), archives: [old] });
    const verdict = async () => (await archives.prune(snapshot, 'one', false)).find((decision) => decision.id === old);
    expect(await verdict()).toMatchObject({ isKept: true, why: [expect.stringContaining('group all')] });
    await sim.clock.advance(86_400_000);
    expect(await verdict()).toMatchObject({ isKept: false });
    await backUpAll();
    expect([...sim.deps.store.values('grouping/').keys()]).toEqual([]);
  });

  it('stays pinned when a concurrent backup of the group fails', async () => {
    const { sim, disk, backUpAll } = await setUp();
    const kept = () => [...sim.deps.store.values('grouping/').values()];
    const seen: unknown[] = [];
    disk.during = async (name) => {
      if (name !== 'two_data') return;
      disk.during = () => {};
      seen.push(...kept());
      await expect(backupGroup(sim.ctx, 'all', never, () => {})).rejects.toMatchObject({ code: 'LOCK_HELD' });
      expect(kept()).toEqual(seen);
    };
    await backUpAll();
    expect(seen).toHaveLength(1);
  });
});

describe('pruning', () => {
  it('keeps an archive that a group starts to reference during the prune', async () => {
    const { sim, archives, snapshot, backUp, ids } = await setUp();
    const old = await backUp('one', 'old');
    await backUp('one', 'new');
    const { store } = sim.deps.archives!;
    const removeMany = store.removeMany.bind(store);
    vi.spyOn(store, 'removeMany').mockImplementationOnce(([first, ...others], observer) => {
      observer.onRefused(first!, new Fault('ARCHIVE_IN_USE', 'a group names it'));
      return removeMany(others, observer);
    });
    expect((await archives.prune(snapshot, 'one', true)).find(({ id }) => id === old)).toMatchObject({
      isKept: true,
      why: [expect.stringContaining('group archive')],
    });
    expect(await ids()).toContain(old);
    expect((await archives.prune(snapshot, 'one', true)).find(({ id }) => id === old)).toMatchObject({ isKept: false });
    expect(await ids()).not.toContain(old);
  });
});

describe('a verification result', () => {
  it.each(['drilledAtMs', 'verifiedAtMs'] as const)('in %s outlasts damage until a newer one', async (record) => {
    const { sim, backUp, prune } = await setUp();
    const { state } = sim.deps;
    const [old, newer] = [await backUp('one', 'old'), await backUp('one', 'new')];
    state.archive[record].put(old, 1);
    markDamaged(state, old, 2, undefined);
    expect(state.archive[record].get(old)).toBeNull();
    expect(await prune()).toEqual([]);
    clearDamage(state, old);
    expect(await prune()).toEqual([]);
    markDamaged(state, old, 3, undefined);
    expect(await prune()).toEqual([]);
    state.archive[record].put(newer, 4);
    expect(await prune()).toEqual([old]);
  });

  it('applies to group members and to archives that share a blob', async () => {
    const { sim, disk, archives, backUpAll, overwrite } = await setUp();
    const { archive, members } = await backUpAll();
    expect((await archives.verify(archive, never)).wrong).toEqual([]);
    const proved = async () =>
      (await archives.list()).flatMap(({ listed, readAtMs }) => (readAtMs === null ? [] : [listed.id]));
    expect(await proved()).toHaveLength(3);
    const [first] = members;
    const manifest = readManifest(readFileSync(join(disk.directory, 'manifests', `${first?.archive}.json`)));
    const digest = manifest.kind === 'archive' ? (manifest.manifest.payloads[0]?.blob.digest ?? '') : '';
    overwrite(`blobs/sha256/${digest.slice(0, 2)}/${digest}`, 'spoilt');
    expect((await archives.verify(first?.archive ?? '', never)).wrong).toMatchObject([{ digest, what: 'damaged' }]);
    expect(await proved()).toEqual([archive]);
    expect((await archives.verify(archive, never)).wrong).toHaveLength(1);
    expect(await proved()).toEqual([]);
    expect([...sim.deps.store.values('archive-drilled/').keys()]).toEqual([]);
  });

  it('is recorded even if the search for other affected archives fails', async () => {
    const { sim, disk, archives, backUpAll, overwrite } = await setUp();
    const { members } = await backUpAll();
    const [first = '', second = ''] = members.map(({ archive }) => archive);
    const manifest = readManifest(readFileSync(join(disk.directory, 'manifests', `${first}.json`)));
    const digest = manifest.kind === 'archive' ? (manifest.manifest.payloads[0]?.blob.digest ?? '') : '';
    overwrite(`blobs/sha256/${digest.slice(0, 2)}/${digest}`, 'spoilt');
    const { store } = sim.deps.archives!;
    const read = store.manifest.bind(store);
    let asked = 0;
    const reading = vi.spyOn(store, 'manifest').mockImplementation(async (id) => {
      // The first read comes from the listing and must succeed.
      if (id === second && ++asked > 1) throw new Fault('ARCHIVE_UNREACHABLE', 'the store does not answer');
      return read(id);
    });
    const damaged = async () =>
      (await archives.list()).flatMap(({ listed, damagedAtMs }) => (damagedAtMs === null ? [] : [listed.id]));
    await expect(archives.verify(first, never)).rejects.toMatchObject({ code: 'ARCHIVE_UNREACHABLE' });
    expect(await damaged()).toEqual([first]);
    reading.mockRestore();
    await archives.verify(first, never);
    expect((await damaged()).sort()).toEqual([first, second].sort());
  });

  it('shows damage in `list` and `prune`, which keeps an intact archive as well', async () => {
    const { sim, disk, archives, backUp, ids, overwrite } = await setUp();
    const good = await backUp('one', 'older');
    const before = new Set(disk.files().keys());
    const id = await backUp('one', 'newer');
    const path = [...disk.files().keys()].find((file) => file.startsWith('blobs/') && !before.has(file)) ?? '';
    const whole = readFileSync(join(disk.directory, path));
    expect((await windlass(sim, ['backups', 'prune', '--yes'])).out).toContain(`${good.slice(0, 12)}  one  removed`);
    const kept = await backUp('one', 'newest but one');
    overwrite(path, 'spoilt');
    expect((await windlass(sim, ['backups', 'verify', id])).out).toMatch(/damaged/);
    const list = await windlass(sim, ['backups', 'list']);
    expect([list.code, list.out]).toEqual([
      1,
      expect.stringMatching(new RegExp(`${id.slice(0, 12)} .*DAMAGED \\d+s ago`)),
    ]);
    // If the newer, damaged archive counted toward `keep`, it would displace the intact one.
    await sim.clock.advance(60_000);
    sim.deps.store.putValue(`archive-damaged/${kept}`, 1);
    const last = await backUp('one', 'last');
    sim.deps.store.putValue(`archive-damaged/${last}`, 1);
    sim.deps.store.deleteValue(`archive-damaged/${kept}`);
    const pruned = await windlass(sim, ['backups', 'prune']);
    expect(pruned.out).toMatch(new RegExp(`${last.slice(0, 12)} .*kept: DAMAGED`));
    expect(pruned.out).toMatch(new RegExp(`${kept.slice(0, 12)} .*kept: .*last 1.*newest`));
    overwrite(path, whole);
    expect((await windlass(sim, ['backups', 'verify', id])).code).toBe(0);
    const damaged = (await archives.list()).filter((entry) => entry.damagedAtMs !== null);
    expect(damaged.map(({ listed }) => listed.id)).toEqual([last]);
    overwrite(path, 'spoilt');
    await windlass(sim, ['backups', 'verify', id]);
    await windlass(sim, ['backups', 'prune', '--yes']);
    // The damage may pass, so the archive stays until a newer one has been verified.
    expect(await ids()).toEqual([id, kept, last].sort());
    await windlass(sim, ['backups', 'verify', kept]);
    await windlass(sim, ['backups', 'prune', '--yes']);
    expect(await ids()).toEqual([kept, last].sort());
  });

  it('is cleared when restore planning finds damage', async () => {
    const { sim, disk, archives, backUp, overwrite } = await setUp();
    const id = await backUp('one');
    await archives.verify(id, never);
    sim.deps.store.putValue(`archive-drilled/${id}`, 1);
    const [path = ''] = [...disk.files().keys()].filter((file) => file.startsWith('blobs/'));
    overwrite(path, 'spoilt');
    await expect(planRestore(sim.ctx, { stack: 'one', archive: id }, never)).rejects.toMatchObject({
      code: 'ARCHIVE_DAMAGED',
    });
    expect((await archives.list())[0]).toMatchObject({ readAtMs: null, verifiedAtMs: null });
  });

  it('from restore planning covers archives that share the blob, or reports why it cannot', async () => {
    const { sim, disk, archives, backUpAll, overwrite } = await setUp();
    const { members } = await backUpAll();
    const [first = '', second = ''] = members.map(({ archive }) => archive);
    for (const id of [first, second]) await archives.verify(id, never);
    const damaged = async () =>
      (await archives.list()).flatMap(({ listed, damagedAtMs }) => (damagedAtMs === null ? [] : [listed.id])).sort();
    const manifest = readManifest(readFileSync(join(disk.directory, 'manifests', `${first}.json`)));
    const digest = manifest.kind === 'archive' ? (manifest.manifest.payloads[0]?.blob.digest ?? '') : '';
    overwrite(`blobs/sha256/${digest.slice(0, 2)}/${digest}`, 'spoilt');
    const plan = () => planRestore(sim.ctx, { stack: 'one', archive: first }, never);
    const { store } = sim.deps.archives!;
    const listing = vi.spyOn(store, 'list').mockRejectedValueOnce(new Fault('ARCHIVE_UNREACHABLE', 'no answer'));
    await expect(plan()).rejects.toMatchObject({
      code: 'ARCHIVE_DAMAGED',
      message: expect.stringMatching(/other archives.*no answer/),
    });
    listing.mockRestore();
    expect(await damaged()).toEqual([first]);
    await expect(plan()).rejects.toMatchObject({ code: 'ARCHIVE_DAMAGED' });
    expect(await damaged()).toEqual([first, second].sort());
  });

  it('for a replica-only archive does not affect the primary store', async () => {
    const { sim, archives, backUpAll } = await setUp();
    const { members } = await backUpAll();
    const digests = members.map(({ archive }) => archive);
    const deps = sim.deps.archives!;
    const damaged = digests.map((digest) => ({ kind: 'manifest' as const, digest, what: 'damaged' as const }));
    await markAffectedArchives(sim.deps.state, deps.store, 'f'.repeat(64), damaged, 1);
    expect((await archives.list()).filter((entry) => entry.damagedAtMs !== null)).toEqual([]);
  });
});

describe('a key of another controller', () => {
  it('becomes trusted only after a successful import', async () => {
    const [local, remote] = [await setUp(), await setUp()];
    const id = await remote.backUp('one');
    const file = join(remote.sim.dir, 'one.bak');
    await remote.archives.exportTo(id, file, never);
    const key = openSigningKey(remote.sim.dir).publicKey;
    const broken = join(remote.sim.dir, 'broken.bak');
    writeFileSync(broken, readFileSync(file).subarray(0, -3_000));
    await expect(local.archives.importFrom(broken, key, never)).rejects.toMatchObject({ code: 'ARCHIVE_INVALID' });
    await expect(local.archives.importFrom(file, undefined, never)).rejects.toMatchObject({
      code: 'ARCHIVE_UNTRUSTED',
    });
    expect(await local.ids()).toEqual([]);
    await expect(local.archives.importFrom(file, 'no key', never)).rejects.toMatchObject({ code: 'USAGE' });
    expect((await local.archives.importFrom(file, key, never)).id).toBe(id);
    expect((await local.archives.show(id)).signedBy).toBe(key);
  });
});

describe('retention', () => {
  const DAY = 86_400_000;
  const listEvents = (sim: SimEnvironment, reason: string) =>
    sim.deps.store.events({ limit: 1_000 }).filter((event) => event.reason === reason);

  it('neither removes nor counts the archives of a key that it does not trust', async () => {
    const [local, remote] = [await setUp(), await setUp()];
    const own = await local.backUp('one');
    const foreign = [];
    for (const rows of ['monday', 'tuesday', 'wednesday']) {
      const id = await remote.backUp('one', rows);
      const file = join(remote.sim.dir, `${rows}.bak`);
      await remote.archives.exportTo(id, file, never);
      await local.sim.deps.archives!.importFrom(file, never, [openSigningKey(remote.sim.dir).publicKey]);
      foreign.push(id);
    }
    expect(await local.prune()).toEqual([]);
    await local.archives.withTrustedKey(openSigningKey(remote.sim.dir).publicKey, async () => {});
    expect((await local.prune()).sort()).toEqual([own, foreign[0], foreign[1]].sort());
  });

  it('reports each removal as an event', async () => {
    const { sim, archives, snapshot, backUp, prune } = await setUp();
    const ids = [await backUp('one', 'a'), await backUp('one', 'b')];
    await prune();
    await archives.removeArchive(snapshot, ids[1], true);
    expect(listEvents(sim, 'ArchiveRemoved')).toMatchObject(
      ids.map((id) => ({ stack: 'one', message: expect.stringContaining(id.slice(0, 12)) })),
    );
  });

  const DAILY = 'schedule: "0 3 * * *"';
  it.each(
    sweep(
      [
        ['a lower count', `${DAILY}, keep: { last: 3 }`, `${DAILY}, keep: { last: 1 }`, true],
        ['another kind of count', `${DAILY}, keep: { last: 3 }`, `${DAILY}, keep: { monthly: 12 }`, true],
        ['a first `keep`', DAILY, `${DAILY}, keep: { last: 1 }`, true],
        ['a first schedule', 'keep: { last: 1 }', `${DAILY}, keep: { last: 1 }`, true],
        ['a faster schedule', `${DAILY}, keep: { last: 3 }`, 'schedule: "* * * * *", keep: { last: 3 }', true],
        ['a rare burst', `${DAILY}, keep: { last: 3 }`, 'schedule: "1-5 0 1 1 *", keep: { last: 3 }', true],
        ['a slower schedule', `${DAILY}, keep: { last: 3 }`, 'schedule: "0 3 * * 0", keep: { last: 3 }', false],
        ['another hour', `${DAILY}, keep: { last: 3 }`, 'schedule: "0 4 * * *", keep: { last: 3 }', false],
      ],
      everyNth(3),
    ),
  )('after a commit with %s', async (_, before, after, isTighter) => {
    const { sim, archives, backUp } = await setUp();
    const push = async (settings: string) => {
      const file = { 'stacks/one/stack.yaml': `apiVersion: windlass/v1\nkind: Stack\nbackup: { ${settings} }\n` };
      const snapshot = await sim.ctx.reader.read(sim.source.push({ ...stack('one'), ...stack('two'), ...file }));
      await sim.apply();
      return snapshot;
    };
    await push(before);
    const old = [await backUp('one', 'a'), await backUp('one', 'b'), await backUp('one', 'c')];
    const snapshot = await push(after);
    for (const rows of ['d', 'e', 'f']) await backUp('one', rows);
    const listKeptOld = async (isScheduled: boolean) =>
      (await archives.prune(snapshot, 'one', false, { isScheduled })).filter(
        ({ id, isKept }) => isKept && old.includes(id),
      );
    expect(listEvents(sim, 'RetentionTightened')).toHaveLength(isTighter ? 1 : 0);
    expect(await listKeptOld(false)).toEqual([]);
    await sim.clock.advance(6.9 * DAY);
    expect(await listKeptOld(true)).toHaveLength(isTighter ? 3 : 0);
    await sim.clock.advance(0.1 * DAY);
    expect(await listKeptOld(true)).toEqual([]);
  });
});
