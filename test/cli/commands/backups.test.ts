// Tests that `windlass backups` reports on every archive, even when one of them is unreadable.
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { readManifest } from '../../../src/core/archive/manifest.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { backupGroup } from '../../../src/operations/backup/backup-group.ts';
import { SimArchives } from '../../sim/sim-archives.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const signal = new AbortController().signal;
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
  for (const name of ['one', 'two']) disk.volumes.set(`${name}_data`, { 'rows.txt': 'of both' });
  sim.source.push({ ...stack('one'), ...stack('two') });
  await sim.apply();
  const corrupt = (path: string): void => {
    chmodSync(join(disk.directory, path), 0o600);
    writeFileSync(join(disk.directory, path), '{}');
  };
  return {
    sim,
    backUp: async (name: string, rows: string) => {
      disk.volumes.set(`${name}_data`, { 'rows.txt': rows });
      await sim.clock.advance(60_000);
      return (await sim.run(backup(sim.ctx, name, { signal }))).archive;
    },
    backUpAll: () => sim.run(backupGroup(sim.ctx, 'all', signal, () => {})),
    corruptManifest: (id: string) => corrupt(`manifests/${id}.json`),
    corruptData: (id: string) => {
      const read = readManifest(readFileSync(join(disk.directory, 'manifests', `${id}.json`)));
      const digest = read.kind === 'archive' ? (read.manifest.payloads[0]?.blob.digest ?? '') : '';
      corrupt(`blobs/sha256/${digest.slice(0, 2)}/${digest}`);
    },
    run: (...argv: string[]) => windlass(sim, ['backups', ...argv]),
  };
}

const short = (id: string): string => id.slice(0, 12);

it('ends each row of `backups list` with the commit and the reason, as in JSON', async () => {
  const { sim, backUp, run } = await setUp();
  await backUp('one', 'a');
  await sim.run(backup(sim.ctx, 'one', { signal, trigger: 'schedule' }));
  const commit = sim.deps.store.applied('one')!.revision;
  const rows = (await run('list', 'one')).out.trim().split('\n');
  const [header, ...ends] = rows.map((row) => row.split(/ +/).slice(-2).join(' '));
  expect(header).toBe('REV REASON');
  expect(ends.toSorted()).toEqual([`${commit.slice(0, 7)} manual`, `${commit.slice(0, 7)} schedule`]);
  const listed = JSON.parse((await run('list', 'one', '-o', 'json')).out);
  expect(listed).toContainEqual(expect.objectContaining({ commit, reason: 'manual' }));
  expect(listed).toContainEqual(expect.objectContaining({ commit, reason: 'schedule' }));
});

describe('`backups verify` with several IDs', () => {
  it('reports each archive, even if another is unreadable or missing', async () => {
    const { backUp, corruptData, corruptManifest, run } = await setUp();
    const damaged = await backUp('one', 'a');
    const unreadable = await backUp('one', 'b');
    const intact = await backUp('one', 'c');
    corruptData(damaged);
    corruptManifest(unreadable);
    const { code, out } = await run('verify', damaged, unreadable, 'f'.repeat(12), intact);
    expect(code).toBe(1);
    const lines = out.split('\n').filter((line) => !line.startsWith(' ') && line !== '');
    expect(lines).toEqual([
      `${short(damaged)}: damaged`,
      expect.stringMatching(`^${short(unreadable)}: could not be read: ARCHIVE_DAMAGED: `),
      expect.stringMatching(/^f{12}: .*ARCHIVE_MISSING: .*f{12}/),
      expect.stringMatching(`^${short(intact)}: ok,`),
    ]);
    const results = JSON.parse((await run('verify', unreadable, intact, '-o', 'json')).out);
    expect(results).toMatchObject([
      { id: unreadable, fault: { code: 'ARCHIVE_DAMAGED' } },
      { id: intact, wrong: [] },
    ]);
    expect((await run('verify', intact)).code).toBe(0);
  });

  it('verifies nothing if one argument names no archive', async () => {
    const { sim, backUp, run } = await setUp();
    const id = await backUp('one', 'a');
    const reads = vi.spyOn(sim.deps.archives!.store, 'verify');
    expect(await run('verify', id, 'newest')).toMatchObject({ code: 3, err: expect.stringContaining('newest') });
    expect(reads).not.toHaveBeenCalled();
  });
});

describe('an archive that cannot be read', () => {
  it('is reported by `prune` as blocking, even without --yes', async () => {
    const { sim, backUp, corruptManifest, run } = await setUp();
    await backUp('one', 'a');
    const id = await backUp('two', 'b');
    expect((await run('prune', 'one')).code).toBe(0);
    corruptManifest(id);
    const { code, out, err } = await run('prune', 'one');
    expect(code).toBe(1);
    expect(out).toContain('kept');
    expect(err).toContain(`cannot prune: archive ${short(id)}`);
    expect(await run('prune', 'one', '--yes')).toMatchObject({ code: 1, err: expect.stringContaining(short(id)) });
    Object.assign(sim.deps.archives!, { replicas: [{ name: 'offsite', store: sim.deps.archives!.store }] });
    const onReplica = await run('prune', 'one', '--store', 'offsite');
    expect(onReplica.err).toContain(`\`windlass backups remove ${short(id)} --store offsite\``);
  });

  it('is listed for every stack if its owner is unknown', async () => {
    const { backUp, backUpAll, corruptManifest, run } = await setUp();
    const { archive } = await backUpAll();
    const id = await backUp('one', 'a');
    const other = await backUp('two', 'b');
    expect((await run('list', 'one')).code).toBe(0);
    corruptManifest(archive);
    const { code, out, err } = await run('list', 'one');
    expect(code).toBe(1);
    expect(out).toContain(short(id));
    expect(out).toContain(short(archive));
    expect(out).not.toContain(short(other));
    expect(err).toContain('may belong to one');
  });

  it('is listed in a normal row under its recorded stack, with the cause below the table', async () => {
    const { sim, backUp, corruptManifest, run } = await setUp();
    const older = await backUp('one', 'a');
    const newer = await backUp('two', 'b');
    await backUp('one', 'c');
    for (const id of [older, newer]) corruptManifest(id);
    const { out, err } = await run('list');
    expect(Math.max(...out.split('\n').map((line) => line.length))).toBeLessThanOrEqual(80);
    expect(out).toMatch(new RegExp(`^${short(older)}  one +damaged `, 'm'));
    expect(out).toMatch(new RegExp(`^${short(newer)}  two +damaged `, 'm'));
    expect(err).toMatch(new RegExp(`^${short(older)} of one cannot be read: \\w`, 'm'));
    expect(err).not.toContain('may belong to');
    const { runs } = sim.deps.store;
    let historyReads = 0;
    sim.deps.store.runs = (query) => {
      historyReads++;
      return runs(query);
    };
    expect(JSON.parse((await run('list', '-o', 'json')).out)).toContainEqual(
      expect.objectContaining({ id: older, kind: 'damaged', wasOf: 'one' }),
    );
    // The run history is read once, however many archives are unreadable.
    expect(historyReads).toBe(1);
    // Simulate another controller that shares the store but has no history.
    sim.deps.store.runs = () => [];
    expect((await run('list')).out).toMatch(new RegExp(`^${short(older)}  unreadable  damaged `, 'm'));
  });
});

it('`backups import` exits with 5 for an archive signed by an untrusted key', async () => {
  const [origin, destination] = [await setUp(), await setUp()];
  const file = join(origin.sim.dir, 'one.bak');
  await origin.run('export', await origin.backUp('one', 'a'), file);
  expect(await destination.run('import', file)).toMatchObject({
    code: 5,
    err: expect.stringContaining('ARCHIVE_UNTRUSTED'),
  });
});

it('`backups show` prints a group archive as text, and its manifest with -o json', async () => {
  const { backUpAll, run } = await setUp();
  const { archive, members } = await backUpAll();
  const { out } = await run('show', archive);
  expect(out).toMatch(new RegExp(`^archive    ${archive}\ngroup      all\ncreated    .* by Windlass`));
  for (const member of members) expect(out).toContain(`member     ${member.stack}: ${member.archive}`);
  expect(JSON.parse((await run('show', archive, '-o', 'json')).out)).toMatchObject({
    id: archive,
    manifest: { group: 'all' },
  });
});
