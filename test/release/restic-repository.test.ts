// Tests the restic repository with the real restic, and with scripts that simulate its failures.
import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, it } from 'vitest';
import { type ProgramInput, type Programs, run, spawnStream } from '../../src/adapters/process/run.ts';
import { ExternalRepository, type ExternalRepositoryOptions } from '../../src/adapters/restic/external-repository.ts';
import type { ResticLocation } from '../../src/core/archive/payload.ts';
import { Fault } from '../../src/core/fault.ts';
import type { RepositoryPutResult } from '../../src/ports/blob-repository.ts';
import { catchFaultText, readAll } from '../adapters/archive/store-fixture.ts';
import { fakeRestic, makeWorld, PASSWORD, type ResticWorld } from '../adapters/restic/real-restic.ts';

const signal = new AbortController().signal;
const keep =
  (...locations: object[]) =>
  async () =>
    locations.map((location) => ({ location })) as never;
const none = keep();

let world: ResticWorld;
afterEach(() => world.dispose());

const setUp = (how: 'made' | 'empty' = 'made'): ResticWorld => {
  world = makeWorld(how);
  return world;
};

const open = (more: Partial<ExternalRepositoryOptions> = {}): ExternalRepository =>
  new ExternalRepository({
    programs: { run, spawnStream },
    redactor: { add() {} },
    repository: world.repository,
    passwordFile: world.passwordFile,
    cacheDirectory: join(world.dir, 'cache'),
    directory: join(world.dir, 'traces'),
    ...more,
  });

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < bytes.length; offset += 300_000) yield bytes.subarray(offset, offset + 300_000);
}

async function put(repository: ExternalRepository, bytes: Uint8Array): Promise<RepositoryPutResult> {
  const writer = await repository.open(signal);
  try {
    return await writer.put(chunksOf(bytes), { stack: 'shop', signal });
  } finally {
    writer.close();
  }
}

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');
const listSnapshotIds = (): string[] =>
  (JSON.parse(world.restic('snapshots', '--json')) as { id: string }[]).map(({ id }) => id);
const listCleanupRecords = (): string[] =>
  readdirSync(join(world.dir, 'traces')).filter((name) => /^(running|unneeded)\./.test(name));

function filesBelow(folder: string): string[] {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name));
}

const sizeBelow = (folder: string): number => filesBelow(folder).reduce((sum, file) => sum + statSync(file).size, 0);

/** Changes one byte in the middle of the largest pack. */
function flipByte(): void {
  const packs = filesBelow(join(world.repository, 'data')).sort((a, b) => statSync(b).size - statSync(a).size);
  const path = packs[0]!;
  const bytes = readFileSync(path);
  bytes[bytes.length >> 1]! ^= 1;
  chmodSync(path, 0o600);
  writeFileSync(path, bytes);
}

/** Starts an unrelated restic backup that waits for input, and so holds its lock until `end` kills it. */
async function startOtherBackup() {
  const child = spawn('restic', ['backup', '--stdin', '--stdin-filename', 'hand', '-q'], {
    stdio: ['pipe', 'ignore', 'inherit'],
    env: {
      ...process.env,
      RESTIC_REPOSITORY: world.repository,
      RESTIC_PASSWORD_FILE: world.passwordFile,
      RESTIC_CACHE_DIR: join(world.dir, 'cache'),
    },
  });
  while (readdirSync(join(world.repository, 'locks')).length === 0) await sleep(50);
  const end = async (): Promise<void> => {
    child.kill('SIGKILL');
    await new Promise((done) => child.once('exit', done));
  };
  return { pid: child.pid, end };
}

describe('a restic repository', () => {
  it('is initialised on first use, round-trips a blob and records full IDs', async () => {
    setUp('empty');
    const bytes = randomBytes(5_000_000);
    const { blob, restic } = await put(open(), bytes);
    expect(blob).toEqual({ digest: sha256(bytes), sizeBytes: bytes.length });
    expect(Object.values(restic).every((id) => /^[0-9a-f]{64}$/.test(id))).toBe(true);
    expect((await readAll(open().read(restic, blob))).equals(bytes)).toBe(true);
    expect(await open().contains(restic)).toBe(true);
    expect(listSnapshotIds()).toEqual([restic.snapshot]);
    expect(world.restic('list', 'locks').trim()).toBe('');
  });

  it('deduplicates identical and partly changed data', async () => {
    setUp();
    const bytes = randomBytes(12_000_000);
    const first = await put(open(), bytes);
    const before = sizeBelow(world.repository);
    const second = await put(open(), bytes);
    expect(sizeBelow(world.repository) - before).toBeLessThan(20_000);
    expect(second.blob).toEqual(first.blob);
    expect(second.restic.snapshot).not.toBe(first.restic.snapshot);
    bytes[6_000_000]! ^= 1;
    const third = await put(open(), bytes);
    expect(third.blob.digest).not.toBe(first.blob.digest);
    expect(sizeBelow(world.repository) - before).toBeLessThan(9_000_000);
  });

  it("passes neither the password nor the controller's environment to restic", async () => {
    setUp();
    const seen: ProgramInput[] = [];
    const programs: Programs = {
      run: ((input: Parameters<typeof run>[0]) => {
        seen.push(input);
        return run(input);
      }) as typeof run,
      spawnStream: (input) => {
        seen.push(input);
        return spawnStream(input);
      },
    };
    process.env['WLT_SECRET_OF_OURS'] = 'ours';
    const { restic, blob } = await put(open({ programs }), Buffer.from('x'));
    await readAll(open({ programs }).read(restic, blob));
    delete process.env['WLT_SECRET_OF_OURS'];
    expect(seen.length).toBeGreaterThan(5);
    expect(JSON.stringify(seen.map(({ args, env }) => [args, env]))).not.toContain(PASSWORD);
    const own = /^(PATH|HOME|LANG|RESTIC_(REPOSITORY|PASSWORD_FILE|CACHE_DIR))$/;
    const proxyAndCa = /^((https?|no)_proxy|SSL_CERT_(FILE|DIR)|RESTIC_(CACERT|TLS_CLIENT_CERT))$/i;
    for (const { args, env } of seen) {
      expect(Object.keys(env).filter((name) => !own.test(name) && !proxyAndCa.test(name))).toEqual([]);
      expect(args.join(' ')).not.toContain(world.repository);
    }
  });

  it('passes and redacts backend variables, and rejects those that control restic', async () => {
    setUp();
    const environmentFile = join(world.dir, 'environment');
    const hidden: string[] = [];
    const redactor = { add: (value: string) => void hidden.push(value) };
    writeFileSync(environmentFile, 'AWS_SECRET_ACCESS_KEY=much-secret\n', { mode: 0o600 });
    const program = fakeRestic(world.dir, `echo "$AWS_SECRET_ACCESS_KEY" > ${world.dir}/seen; exec restic "$@"`);
    await put(open({ environmentFile, redactor, program }), Buffer.from('x'));
    expect(readFileSync(join(world.dir, 'seen'), 'utf8')).toBe('much-secret\n');
    expect(hidden).toContain('much-secret');
    writeFileSync(environmentFile, 'RESTIC_PASSWORD_COMMAND=/bin/evil\n');
    expect(await catchFaultText(put(open({ environmentFile, redactor }), Buffer.from('x')))).toMatch(
      /^REPOSITORY_REFUSED .*RESTIC_PASSWORD_COMMAND/,
    );
  });

  it('admits several writers, and no prune while one is open', async () => {
    setUp();
    const first = await open().open(signal);
    await put(open(), Buffer.from('x'));
    expect(await open().collect(none)).toBe(0);
    first.close();
    expect(await open().collect(none)).toBe(1);
  });
});

describe('invalid setups and damaged data', () => {
  it.each([
    ['is not there', null, /^RESTIC_UNFIT .*absent: program not found/],
    ['is 0.14', 'echo "restic 0.14.0 compiled with go1.19.8 on linux/amd64"', /^RESTIC_UNFIT restic 0\.14 is too old/],
    ['is 0.9', 'echo "restic 0.9.6 compiled"', /^RESTIC_UNFIT restic 0\.9 is too old/],
    ['prints no version', 'echo hello', /^RESTIC_UNFIT/],
    ['fails', 'echo "restic 0.18.0 compiled"; exit 1', /^RESTIC_UNFIT/],
  ])('a restic that %s is refused before anything is touched', async (_, script, expected) => {
    setUp('empty');
    const program =
      script === null ? join(world.dir, 'absent') : fakeRestic(world.dir, `echo "$1" >> ${world.dir}/calls; ${script}`);
    expect(await catchFaultText(open({ program }).open(signal))).toMatch(expected);
    const place: ResticLocation = { repository: 'a'.repeat(64), snapshot: 'b'.repeat(64), tree: 'c'.repeat(64) };
    expect(
      await catchFaultText(readAll(open({ program }).read(place, { digest: 'd'.repeat(64), sizeBytes: 1 }))),
    ).toMatch(expected);
    expect(existsSync(world.repository)).toBe(false);
    if (script !== null) expect(readFileSync(join(world.dir, 'calls'), 'utf8')).toBe('version\nversion\n');
  });

  it('1.0 and 0.19 are new enough', async () => {
    setUp();
    for (const version of ['1.0.0', '0.19.0-dev'])
      (
        await open({
          program: fakeRestic(
            world.dir,
            `[ "$1" != version ] || exec echo "restic ${version} compiled"; exec restic "$@"`,
          ),
        }).open(signal)
      ).close();
  });

  it('a flipped byte in a pack is found while it is read', async () => {
    setUp();
    const { blob, restic } = await put(open(), randomBytes(3_000_000));
    flipByte();
    expect(await catchFaultText(readAll(open().read(restic, blob)))).toMatch(/^ARCHIVE_DAMAGED/);
  });

  it('reports a deleted pack as damaged and a deleted snapshot as missing', async () => {
    setUp();
    const { blob, restic } = await put(open(), randomBytes(3_000_000));
    for (const file of filesBelow(join(world.repository, 'data'))) if (statSync(file).size > 500_000) rmSync(file);
    expect(await catchFaultText(readAll(open().read(restic, blob)))).toMatch(/^ARCHIVE_DAMAGED/);
    world.restic('forget', restic.snapshot);
    expect(await catchFaultText(readAll(open().read(restic, blob)))).toMatch(/^ARCHIVE_MISSING .*no longer contains/);
    expect(await open().contains(restic)).toBe(false);
    const elsewhere = { ...restic, repository: 'e'.repeat(64) };
    expect(await catchFaultText(readAll(open().read(elsewhere, blob)))).toMatch(/^ARCHIVE_MISSING .*repository e{64}/);
  });

  it.each([
    [
      'list',
      'Fatal: unable to open repository at sftp:nas:/r: unable to start the sftp session, error: unexpected EOF',
    ],
    ['dump', 'Load(<data/0a>) failed: connection reset by peer: unexpected EOF'],
  ])('does not take an outage during `restic %s` for damage', async (command, message) => {
    setUp();
    const script = `case $1 in
      version) echo "restic 0.18.0 compiled" ;;
      cat) [ ${command} = dump ] && echo '{"tree":"${'c'.repeat(64)}"}' ;;
      *) echo '${message}' >&2; exit 1 ;;
    esac`;
    const place: ResticLocation = { repository: 'a'.repeat(64), snapshot: 'b'.repeat(64), tree: 'c'.repeat(64) };
    const reading = open({ program: fakeRestic(world.dir, script) }).read(place, {
      digest: 'd'.repeat(64),
      sizeBytes: 1,
    });
    expect(await catchFaultText(readAll(reading))).toMatch(/^ARCHIVE_UNREACHABLE/);
  });

  it('rejects a snapshot whose tree, digest or size differs from the manifest', async () => {
    setUp();
    const first = await put(open(), Buffer.from('one'));
    const second = await put(open(), Buffer.from('two'));
    const more = await put(open(), Buffer.from('more'));
    const read = (place: ResticLocation, blob = first.blob) => catchFaultText(readAll(open().read(place, blob)));
    expect(await read(second.restic)).toMatch(/^ARCHIVE_DAMAGED .*digest/);
    expect(await read({ ...first.restic, tree: second.restic.tree })).toMatch(/^ARCHIVE_DAMAGED .*tree ID/);
    expect(await read(more.restic)).toMatch(/^ARCHIVE_DAMAGED .*larger than the 3 bytes/);
    expect(await read(first.restic)).toBe('null');
  });

  it('reports a wrong, world-readable or missing password file', async () => {
    setUp();
    writeFileSync(world.passwordFile, 'wrong\n');
    expect(await catchFaultText(open().open(signal))).toMatch(/^REPOSITORY_REFUSED .*password.* is wrong/);
    chmodSync(world.passwordFile, 0o644);
    expect(await catchFaultText(open().open(signal))).toMatch(/^REPOSITORY_REFUSED .*mode 644.*chmod 600/);
    rmSync(world.passwordFile);
    expect(await catchFaultText(open().open(signal))).toMatch(/^REPOSITORY_REFUSED .*ENOENT/);
  });

  it('neither reinitialises a missing repository nor accepts a different one', async () => {
    setUp();
    const { restic } = await put(open(), Buffer.from('x'));
    renameSync(world.repository, `${world.repository}-away`);
    mkdirSync(world.repository);
    await expect(open().open(signal)).rejects.toMatchObject({
      code: 'REPOSITORY_REFUSED',
      data: { expected: restic.repository, found: null },
    });
    expect(readdirSync(world.repository)).toEqual([]);
    world.restic('init');
    await expect(open().open(signal)).rejects.toMatchObject({
      code: 'REPOSITORY_REFUSED',
      data: { expected: restic.repository, found: expect.stringMatching(/^[0-9a-f]{64}$/) },
    });
  });
});

describe('an interrupted backup', () => {
  it('leaves no snapshot when its source fails, and rethrows that error', async () => {
    setUp();
    const sourceError = new Fault('PAYLOAD_CHANGED', 'it changed');
    const writer = await open().open(signal);
    async function* half(): AsyncGenerator<Uint8Array> {
      yield randomBytes(2_000_000);
      throw sourceError;
    }
    await expect(writer.put(half(), { stack: 'shop', signal })).rejects.toBe(sourceError);
    expect(listSnapshotIds()).toEqual([]);
    const after = await writer.put(chunksOf(Buffer.from('x')), { stack: 'shop', signal });
    writer.close();
    expect(listSnapshotIds()).toEqual([after.restic.snapshot]);
  });

  it('leaves no snapshot and no process when it is cancelled', async () => {
    setUp();
    const controller = new AbortController();
    let pid = 0;
    const programs: Programs = {
      run,
      spawnStream: async (input) => {
        const child = await spawnStream(input);
        pid = child.pid;
        return child;
      },
    };
    const writer = await open({ programs }).open(signal);
    async function* hangs(): AsyncGenerator<Uint8Array> {
      yield randomBytes(2_000_000);
      controller.abort();
      yield randomBytes(2_000_000);
      throw controller.signal.reason;
    }
    expect(await catchFaultText(writer.put(hangs(), { stack: 'shop', signal: controller.signal }))).not.toBe('null');
    writer.close();
    expect(() => process.kill(-pid, 0)).toThrow(/ESRCH/);
    expect(listSnapshotIds()).toEqual([]);
  });

  it('kills restic and its children when it stalls', async () => {
    setUp();
    const pids = join(world.dir, 'pids');
    const program = fakeRestic(
      world.dir,
      `[ "$1" = backup ] || exec restic "$@"; sleep 600 & echo $$ $! > ${pids}; trap '' TERM; wait; sleep 600`,
    );
    const writer = await open({ program, stallMs: 300 }).open(signal);
    expect(await catchFaultText(writer.put(chunksOf(randomBytes(2_000_000)), { stack: 'shop', signal }))).toMatch(
      /^ARCHIVE_FAILED .*no data for 0\.3 s/,
    );
    writer.close();
    for (const pid of readFileSync(pids, 'utf8').trim().split(' '))
      expect(() => process.kill(Number(pid), 0), pid).toThrow(/ESRCH/);
  });

  it('fails immediately on a full disk, which restic would retry for 15 minutes', async () => {
    setUp();
    const stderr = 'Save(<data/dddbb1eca0>) failed: write /repository/data/dd/x: no space left on device';
    const program = fakeRestic(
      world.dir,
      `[ "$1" = backup ] || exec restic "$@"; cat >/dev/null; echo "${stderr}" >&2; exec sleep 600`,
    );
    const writer = await open({ program }).open(signal);
    const work = writer.put(chunksOf(randomBytes(1_000_000)), { stack: 'shop', signal });
    expect(await catchFaultText(work)).toBe(`ARCHIVE_NO_SPACE ${stderr}`);
    writer.close();
  });

  it.each([
    ['ends with 3 although it names a snapshot', 'restic "$@"; exit 3', /^ARCHIVE_FAILED .*code 3/],
    ['reads only part of its input and reports success', 'head -c 1000 | restic "$@"', /^ARCHIVE_FAILED .*has 1000$/],
    [
      'names a snapshot that is not there',
      `cat >/dev/null; echo '{"message_type":"summary","snapshot_id":"${'ab'.repeat(32)}"}'`,
      /^ARCHIVE_FAILED .*has none/,
    ],
    [
      'names a short id',
      `cat >/dev/null; echo '{"message_type":"summary","snapshot_id":"abababab"}'`,
      /^ARCHIVE_FAILED .*no snapshot ID/,
    ],
    ['prints nothing', 'cat >/dev/null', /^ARCHIVE_FAILED .*no snapshot ID/],
    ['floods', 'cat >/dev/null; yes "{}" | head -c 5000000', /^ARCHIVE_FAILED/],
    [
      'runs out of disk space',
      'cat >/dev/null; echo "Fatal: write: no space left on device" >&2; exit 1',
      /^ARCHIVE_NO_SPACE .*no space left/,
    ],
    ['exits immediately', 'exit 1', /^ARCHIVE_FAILED/],
  ])('fails when restic %s', async (_, script, expected) => {
    setUp();
    const program = fakeRestic(world.dir, `[ "$1" = backup ] || exec restic "$@"; ${script}`);
    const writer = await open({ program }).open(signal);
    expect(await catchFaultText(writer.put(chunksOf(randomBytes(1_000_000)), { stack: 'shop', signal }))).toMatch(
      expected,
    );
    writer.close();
  });

  it('is garbage-collected if restic stored a snapshot anyway', async () => {
    setUp();
    const program = fakeRestic(world.dir, '[ "$1" = backup ] || exec restic "$@"; restic "$@"; exit 3');
    const writer = await open({ program }).open(signal);
    expect(await catchFaultText(writer.put(chunksOf(randomBytes(1_000_000)), { stack: 'shop', signal }))).toMatch(
      /^ARCHIVE_/,
    );
    writer.close();
    expect(listSnapshotIds()).toHaveLength(1);
    await open().collect(none);
    expect([listSnapshotIds(), listCleanupRecords()]).toEqual([[], []]);
  });

  it('is cleaned up after kill -9 of its writer, and the next backup works', async () => {
    setUp();
    const before = await put(open(), Buffer.from('before'));
    const child = spawn(
      process.execPath,
      [
        resolve(import.meta.dirname, '../adapters/restic/crashing-writer.ts'),
        join(world.dir, 'traces'),
        world.repository,
        world.passwordFile,
        join(world.dir, 'cache'),
      ],
      { stdio: ['ignore', 'pipe', 'inherit'] },
    );
    await new Promise<void>((done) => child.stdout.once('data', () => done()));
    child.kill('SIGKILL');
    await new Promise((done) => child.once('exit', done));
    const after = await put(open(), Buffer.from('after'));
    // The orphaned restic sees the end of its input and may still store a snapshot, which no manifest references.
    // It may also die and leave its lock, so the wait has an end.
    for (let tries = 0; world.restic('list', 'locks', '--no-lock').trim() !== '' && tries < 150; tries++)
      await sleep(200);
    expect(listCleanupRecords().length).toBe(3);
    await open().collect(keep(before.restic, after.restic));
    expect(listSnapshotIds().sort()).toEqual([before.restic.snapshot, after.restic.snapshot].sort());
    expect(listCleanupRecords()).toEqual([]);
    expect((await readAll(open().read(after.restic, after.blob))).toString()).toBe('after');
  });
});

describe('checking a restic repository', () => {
  it('reports whether it is usable without creating it', async () => {
    setUp('empty');
    expect(await open().readId(signal)).toBeNull();
    expect(existsSync(world.repository)).toBe(false);
    const { restic } = await put(open(), Buffer.from('x'));
    expect(await open().readId(signal)).toBe(restic.repository);
    rmSync(world.repository, { recursive: true });
    await expect(open().readId(signal)).rejects.toMatchObject({ code: 'REPOSITORY_REFUSED', data: { found: null } });
    chmodSync(world.passwordFile, 0o644);
    expect(await catchFaultText(open().readId(signal))).toMatch(/^REPOSITORY_REFUSED .*chmod 600/);
  });
});

describe('garbage collection', () => {
  it('removes and prunes released snapshots, unless a manifest still references them', async () => {
    setUp();
    const repository = open();
    const [gone, named] = [
      await put(repository, randomBytes(4_000_000)),
      await put(repository, randomBytes(1_000_000)),
    ];
    await repository.markReferenced([gone.restic, named.restic]);
    expect(listCleanupRecords()).toEqual([]);
    await repository.markUnreferenced([gone.restic, named.restic]);
    const before = sizeBelow(world.repository);
    expect(await repository.collect(keep(named.restic))).toBe(1);
    expect(listSnapshotIds()).toEqual([named.restic.snapshot]);
    expect(before - sizeBelow(world.repository)).toBeGreaterThan(3_000_000);
    expect(listCleanupRecords()).toEqual([]);
    expect(await readAll(repository.read(named.restic, named.blob))).toHaveLength(1_000_000);
  });

  it('removes no snapshot without a cleanup record, even if there are no manifests', async () => {
    setUp();
    const repository = open();
    const { restic } = await put(repository, Buffer.from('named'));
    await repository.markReferenced([restic]);
    writeFileSync(join(world.dir, 'by-hand'), 'by hand');
    world.restic('backup', '--tag', 'windlass', '--host', 'windlass', join(world.dir, 'by-hand'));
    const other = open({ directory: join(world.dir, 'traces-of-another') });
    await put(other, Buffer.from('of another controller'));
    await repository.markUnreferenced([{ ...restic, snapshot: 'f'.repeat(64) }]);
    expect(await repository.collect(none)).toBe(0);
    expect(listSnapshotIds()).toHaveLength(3);
  });

  it('removes nothing when the manifests cannot be read', async () => {
    setUp();
    const repository = open();
    const { restic } = await put(repository, Buffer.from('x'));
    await repository.markUnreferenced([restic]);
    const failure = await catchFaultText(
      repository.collect(() => Promise.reject(new Fault('ARCHIVE_DAMAGED', 'unreadable'))),
    );
    expect(failure).toMatch(/^ARCHIVE_DAMAGED/);
    expect(listSnapshotIds()).toEqual([restic.snapshot]);
    expect(listCleanupRecords()).toHaveLength(2);
  });

  it('respects the lock of a running process, and clears it after that process is killed', async () => {
    setUp();
    const repository = open();
    const { restic } = await put(repository, Buffer.from('x'));
    await repository.markUnreferenced([restic]);
    const { pid, end } = await startOtherBackup();
    expect(await catchFaultText(repository.collect(none))).toMatch(
      new RegExp(`^REPOSITORY_LOCKED .*process ${pid} on `),
    );
    expect(listSnapshotIds()).toEqual([restic.snapshot]);
    // A backup needs only a shared lock.
    await put(repository, Buffer.from('beside'));
    await end();
    expect(readdirSync(join(world.repository, 'locks'))).toHaveLength(1);
    expect(await repository.collect(none)).toBe(2);
    expect(readdirSync(join(world.repository, 'locks'))).toEqual([]);
  });

  it('takes none of the locks of restic for reading, so that locks never block a restore', async () => {
    setUp();
    const { restic, blob } = await put(open(), Buffer.from('x'));
    const { end } = await startOtherBackup();
    const writer = await open().open(signal);
    expect((await readAll(open().read(restic, blob))).toString()).toBe('x');
    writer.close();
    await end();
  });
});
