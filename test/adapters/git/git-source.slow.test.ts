import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { chmodSync, cpSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { buildMirrorArguments } from '../../../src/adapters/git/git-command.ts';
import { DEFAULT_SOURCE_LIMITS } from '../../../src/adapters/git/git-source.ts';
import { CatFileReader } from '../../../src/adapters/git/objects/cat-file-reader.ts';
import { InProcessReader } from '../../../src/adapters/git/objects/in-process-reader.ts';
import { type Programs, type RunInput, run, spawnStream } from '../../../src/adapters/process/run.ts';
import type { Source } from '../../../src/ports/source.ts';
import { catchFault, commitBytes, createGitFixture, TestRepository, treeBytes } from './fixture.ts';

const ctx = createGitFixture();
const { openTestSource: openHere } = ctx;
let folder = '';
let mirror = '';
let repository: TestRepository;
beforeEach(() => {
  ({ folder, mirror, repository } = ctx);
});

const decode = (bytes: Uint8Array): string => Buffer.from(bytes).toString('utf8');
const listPaths = async (source: Source, commit: string): Promise<readonly string[]> =>
  (await source.list(commit)).entries.map(({ path }) => path);

/** Records every command that is run. */
function recordRuns(): { readonly programs: Programs; readonly runs: RunInput[] } {
  const runs: RunInput[] = [];
  const watchedRun = ((input: RunInput) => {
    runs.push(input);
    return run(input);
  }) as Programs['run'];
  return { runs, programs: { run: watchedRun, spawnStream } };
}

const countFetches = (runs: readonly RunInput[]): number => runs.filter(({ args }) => args.includes('fetch')).length;

describe('fetching a local repository', () => {
  test('provides the tip, its commit, its files and its blobs', async () => {
    const first = repository.commit('one', { 'stacks/shop/compose.yaml': 'services: {}\n', README: 'hello' });
    repository.write({ 'bin/run': '#!/bin/sh\n' });
    chmodSync(join(repository.path, 'bin/run'), 0o755);
    const tip = repository.commit('two: a subject\n\nand a body', { 'stacks/a-b': 'x', 'stacks/a/b': 'y' });
    const source = openHere();
    expect(await source.tip()).toBeNull();
    expect(await source.fetch()).toBe(tip);
    expect(await source.tip()).toBe(tip);
    expect(await source.commit(tip)).toEqual({
      id: tip,
      tree: repository.git('rev-parse', 'HEAD^{tree}'),
      parents: [first],
      subject: 'two: a subject',
      author: 'Ada <ada@example.org>',
      committedAtMs: 1_700_000_001_000,
    });
    const listing = await source.list(tip);
    const expected = repository
      .git('ls-tree', '-r', '-z', '--full-tree', tip)
      .split('\0')
      .filter((line) => line !== '')
      .map((line) => /^(\d+) \w+ (\w+)\t(.*)$/s.exec(line)!.slice(1));
    expect(listing.entries.map(({ mode, oid, path }) => [mode, oid, path])).toEqual(expected);
    expect(listing.entries.find(({ path }) => path === 'bin/run')?.mode).toBe('100755');
    expect(listing.trees.get('stacks/shop')).toBe(repository.git('rev-parse', 'HEAD:stacks/shop'));
    expect([...listing.trees.keys()].sort()).toEqual(['', 'bin', 'stacks', 'stacks/a', 'stacks/shop']);
    expect(decode(await source.blob(repository.git('rev-parse', 'HEAD:README'), 100))).toBe('hello');
  });

  test('supports bare repositories, working trees, linked worktrees, file:// URLs, packed refs and tags', async () => {
    const tip = repository.commit('one', { a: '1' });
    const bare = join(folder, 'bare repo');
    execFileSync('git', ['clone', '-q', '--bare', repository.path, bare]);
    repository.git('worktree', 'add', '-q', '-b', 'side', join(folder, 'linked'));
    repository.git('tag', '-a', '-m', 'v1', 'v1');
    const cases: [string, string][] = [
      [bare, 'main'],
      [`file://${bare.replace(' ', '%20')}`, 'main'],
      [join(folder, 'linked'), 'side'],
      [repository.path, 'refs/tags/v1'],
      [join(repository.path, '.git'), 'main'],
    ];
    for (const [index, [url, ref]] of cases.entries()) {
      for (const isPacked of [false, true]) {
        if (isPacked) repository.git('pack-refs', '--all');
        const { programs, runs } = recordRuns();
        const source = openHere({ url, ref, programs, mirror: join(folder, `kind-${index}-${isPacked}.git`) });
        expect(await source.fetch()).toBe(tip);
        expect(await source.fetch()).toBe(tip);
        // The second fetch read the ref in process.
        expect(countFetches(runs)).toBe(1);
      }
    }
  });

  test('starts no process when nothing changed', async () => {
    repository.commit('one');
    const { programs, runs } = recordRuns();
    const source = openHere({ programs });
    await source.fetch();
    const before = runs.length;
    for (let index = 0; index < 5; index += 1) await source.fetch();
    expect(runs.length).toBe(before);
  });

  test('the tip survives a restart while the source is unreachable', async () => {
    const tip = repository.commit('one', { a: '1' });
    const source = openHere();
    await source.fetch();
    await source.close();
    renameSync(repository.path, `${repository.path}.away`);
    const again = openHere();
    expect(await again.tip()).toBe(tip);
    expect(await listPaths(again, tip)).toEqual(['a']);
    expect((await catchFault(again.fetch())).code).toBe('GIT_UNREACHABLE');
    expect(await again.tip()).toBe(tip);
  });

  test('changing the source resets the tip and keeps the pins', async () => {
    const tip = repository.commit('one');
    const source = openHere();
    await source.fetch();
    await source.pin('shop', tip);
    await source.close();
    execFileSync('git', [`--git-dir=${mirror}`, 'pack-refs', '--all']);
    const other = new TestRepository(join(folder, 'other'));
    const otherTip = other.commit('other');
    const again = openHere({ url: other.path });
    expect(await again.tip()).toBeNull();
    expect(await again.fetch()).toBe(otherTip);
    expect((await again.commit(tip)).subject).toBe('one');
    expect(
      execFileSync('git', [`--git-dir=${mirror}`, 'rev-parse', 'refs/windlass/pins/shop'], { encoding: 'utf8' }).trim(),
    ).toBe(tip);
  });

  test.runIf(process.getuid?.() === 0)('reads a source that another user owns', async () => {
    const tip = repository.commit('one');
    execFileSync('chown', ['-R', '65534:65534', repository.path]);
    expect(await openHere().fetch()).toBe(tip);
  });
});

describe('history changes', () => {
  test('after a fast-forward, the tip descends from the previous tip', async () => {
    const first = repository.commit('one');
    const source = openHere();
    await source.fetch();
    const second = repository.commit('two');
    expect(await source.fetch()).toBe(second);
    expect([await source.descends(second, first), await source.descends(second, second)]).toEqual([true, true]);
    expect(await source.descends(first, second)).toBe(false);
  });

  test('after a force push, the previous tip is not an ancestor but stays readable', async () => {
    const base = repository.commit('base', { a: '0' });
    const old = repository.commit('old', { a: '1' });
    const source = openHere();
    await source.fetch();
    repository.git('reset', '-q', '--hard', base);
    const rewritten = repository.commit('rewritten', { a: '2' });
    repository.git('reflog', 'expire', '--expire=now', '--all');
    repository.git('gc', '-q', '--prune=now');
    expect(await source.fetch()).toBe(rewritten);
    expect(await source.descends(rewritten, old)).toBe(false);
    expect(await source.descends(rewritten, base)).toBe(true);
    expect(await listPaths(source, old)).toEqual(['a']);
    const git = (...args: string[]) =>
      execFileSync('git', [`--git-dir=${mirror}`, ...args], { encoding: 'utf8' }).trim();
    expect(git('rev-parse', 'refs/windlass/previous')).toBe(old);
  });

  test('ancestry is correct in a long history with merges', async () => {
    repository.commit('root');
    const stream: string[] = [];
    for (let index = 1; index <= 900; index += 1) {
      stream.push(
        `commit refs/heads/long`,
        `mark :${index}`,
        `committer A <a@b> ${1_700_000_000 + index} +0000`,
        'data 1',
        'x',
      );
      if (index > 1) stream.push(`from :${index - 1}`);
      if (index > 10 && index % 50 === 0) stream.push(`merge :${index - 7}`);
      stream.push('');
    }
    repository.gitWith(`${stream.join('\n')}\n`, 'fast-import', '--quiet');
    const all = repository.git('rev-list', '--reverse', 'long').split('\n');
    repository.setMain(all.at(-1)!);
    const source = openHere();
    const tip = await source.fetch();
    for (const index of [0, 100, 500, 898]) {
      expect(await source.descends(tip, all[index]!)).toBe(true);
      expect(await source.descends(all[index]!, tip)).toBe(false);
    }
    expect(await source.descends(tip, 'f'.repeat(40))).toBe(false);
    const withoutClient = openHere({ client: 'none' });
    expect(await withoutClient.descends(tip, all[0]!)).toBe(true);
    expect(await withoutClient.descends(all[899 - 400]!, tip)).toBe(false);
  });

  test('concurrent callers share fetches, and none gets a tip older than its call', async () => {
    repository.commit('one');
    const { programs, runs } = recordRuns();
    const source = openHere({ programs });
    await source.fetch();
    const before = countFetches(runs);
    const tip = repository.commit('two');
    const first = Promise.all(Array.from({ length: 6 }, () => source.fetch()));
    await new Promise((resolve) => setTimeout(resolve, 5));
    const newest = repository.commit('three');
    const late = await source.fetch();
    expect(late).toBe(newest);
    expect(new Set(await first).size).toBe(1);
    expect([tip, newest]).toContain((await first)[0]);
    expect(countFetches(runs) - before).toBeLessThanOrEqual(2);
  });

  test('two processes may fetch into one mirror at once', async () => {
    const first = openHere();
    const second = openHere();
    for (let index = 0; index < 4; index += 1) {
      const tip = repository.commit(`change ${index}`);
      expect(await Promise.all([first.fetch(), second.fetch()])).toEqual([tip, tip]);
    }
  });

  test('one caller’s abort does not cancel a shared fetch', async () => {
    const tip = repository.commit('one');
    const source = openHere();
    const controller = new AbortController();
    const aborted = catchFault(source.fetch(controller.signal));
    const kept = source.fetch();
    controller.abort(new Error('not needed'));
    expect((await aborted).code).toBe('CANCELLED');
    expect(await kept).toBe(tip);
    expect((await catchFault(source.fetch(controller.signal))).code).toBe('CANCELLED');
  });
});

describe('a fetch that fails leaves everything as it was', () => {
  let good = '';
  let source: Source;
  beforeEach(async () => {
    good = repository.commit('good', { a: '1' });
    source = openHere();
    await source.fetch();
  });
  const expectUnharmed = async (): Promise<void> => {
    expect(await source.tip()).toBe(good);
    expect(await listPaths(source, good)).toEqual(['a']);
  };

  test('a missing branch is reported with the existing branches', async () => {
    repository.git('branch', '-m', 'main', 'trunk');
    const fault = await catchFault(source.fetch());
    expect([fault.code, fault.data['branches']]).toEqual(['GIT_REF_MISSING', ['trunk']]);
    expect(fault.data['ref']).toBe('refs/heads/main');
    expect(fault.message).toContain('trunk');
    await expectUnharmed();
  });

  test('an empty repository lacks the branch', async () => {
    const empty = new TestRepository(join(folder, 'empty'));
    const fault = await catchFault(openHere({ url: empty.path, mirror: join(folder, 'empty.git') }).fetch());
    expect(fault).toMatchObject({
      code: 'GIT_REF_MISSING',
      data: { source: 'fleet', ref: 'refs/heads/main', branches: [] },
    });
    expect(fault.message).toContain('no branches');
  });

  test('a folder that is not a repository is unreachable', async () => {
    mkdirSync(join(folder, 'nothing'));
    const fault = await catchFault(openHere({ url: join(folder, 'nothing'), mirror: join(folder, 'n.git') }).fetch());
    expect(fault.code).toBe('GIT_UNREACHABLE');
  });

  test('a SHA-256 repository is rejected', async () => {
    const sha256 = new TestRepository(join(folder, 'sha256'), ['--object-format=sha256']);
    sha256.commit('one');
    const fault = await catchFault(openHere({ url: sha256.path, mirror: join(folder, 's.git') }).fetch());
    expect(fault.code).toBe('GIT_REFUSED');
    expect(fault.message).toContain('SHA-256');
  });

  test('a shallow clone is rejected with advice', async () => {
    repository.commit('two');
    const shallow = join(folder, 'shallow');
    execFileSync('git', ['clone', '-q', '--depth=1', `file://${repository.path}`, shallow]);
    const fault = await catchFault(openHere({ url: shallow, mirror: join(folder, 's.git') }).fetch());
    expect([fault.code, fault.message.includes('--unshallow')]).toEqual(['GIT_REFUSED', true]);
  });

  test('a ref that does not point to a commit is rejected', async () => {
    const blob = repository.gitWith('x', 'hash-object', '-w', '--stdin');
    repository.git('tag', 'odd', blob);
    repository.git('tag', 'odd-later', good);
    for (const [ref, dir] of [
      ['odd', 'o'],
      ['odd-later', 'l'],
    ]) {
      const tagged = openHere({ ref: `refs/tags/${ref}`, mirror: join(folder, `${dir}.git`) });
      if (ref === 'odd-later') {
        expect(await tagged.fetch()).toBe(good);
        repository.git('tag', '-f', 'odd-later', blob);
      }
      // A rejected ref must fail every time, and not count as unchanged.
      for (let tries = 0; tries < 3; tries += 1) expect((await catchFault(tagged.fetch())).code).toBe('GIT_REFUSED');
      expect(await tagged.tip()).toBe(ref === 'odd-later' ? good : null);
    }
  });

  test.each([
    [
      'a folder named .git',
      (blob: string) => treeBytes([['40000', '.git', repository.store('tree', treeBytes([['100644', 'x', blob]]))]]),
    ],
    [
      'a name twice',
      (blob: string) =>
        treeBytes([
          ['100644', 'a', blob],
          ['100644', 'a', blob],
        ]),
    ],
    [
      'names out of order',
      (blob: string) =>
        treeBytes([
          ['100644', 'b', blob],
          ['100644', 'a', blob],
        ]),
    ],
  ])('a tree with %s is rejected at the tip but tolerated in history', async (_what, make) => {
    const blob = repository.gitWith('x', 'hash-object', '-w', '--stdin');
    const hostile = repository.store('commit', commitBytes(repository.store('tree', make(blob)), [good]));
    repository.setMain(hostile);
    const fault = await catchFault(source.fetch());
    expect([fault.code, fault.message]).toEqual(['GIT_REFUSED', expect.stringContaining('malformed')]);
    await expectUnharmed();
    const fixed = repository.store('commit', commitBytes((await source.commit(good)).tree, [hostile]));
    repository.setMain(fixed);
    expect(await source.fetch()).toBe(fixed);
  });

  test('a tree that git itself cannot pack is a fault of the source', async () => {
    const blob = repository.gitWith('x', 'hash-object', '-w', '--stdin');
    const tree = repository.store('tree', treeBytes([['100644', '', blob]]));
    repository.setMain(repository.store('commit', commitBytes(tree, [good])));
    expect((await catchFault(source.fetch())).code).toBe('GIT_OBJECT_MISSING');
    await expectUnharmed();
  });

  test('an oversized fetch is rejected and its pack is deleted', async () => {
    await source.close();
    source = openHere({ limits: { ...DEFAULT_SOURCE_LIMITS, fetchBytes: 300_000 } });
    const packs = readdirSync(join(mirror, 'objects/pack'));
    repository.commit('big', { big: randomBytes(1_000_000) });
    for (let tries = 0; tries < 2; tries += 1) {
      const fault = await catchFault(source.fetch());
      expect([fault.code, fault.data['fetchBytes']]).toEqual(['GIT_TOO_LARGE', 300_000]);
      expect(readdirSync(join(mirror, 'objects/pack'))).toEqual(packs);
    }
    await expectUnharmed();
    repository.git('reset', '-q', '--hard', good);
    const next = repository.commit('small', { a: '2' });
    expect(await source.fetch()).toBe(next);
  });

  test('an oversized pack is also deleted if git finished before the abort', async () => {
    await source.close();
    const late = (async (input: RunInput) => {
      const { signal, ...rest } = input;
      const done = await run(rest);
      // On a slow machine, the abort may have come before git finished.
      if (input.args.includes('fetch') && signal?.aborted === false)
        await new Promise((resolve) => signal.addEventListener('abort', resolve));
      signal?.throwIfAborted();
      return done;
    }) as Programs['run'];
    const limits = { ...DEFAULT_SOURCE_LIMITS, fetchBytes: 300_000 };
    source = openHere({ limits, programs: { run: late, spawnStream } });
    const packs = readdirSync(join(mirror, 'objects/pack'));
    repository.commit('big', { big: randomBytes(1_000_000) });
    expect((await catchFault(source.fetch())).code).toBe('GIT_TOO_LARGE');
    expect(readdirSync(join(mirror, 'objects/pack'))).toEqual(packs);
    await expectUnharmed();
  });

  test('a repository with a missing object is rejected', async () => {
    const tip = repository.commit('two', { b: 'lost' });
    const blob = repository.git('rev-parse', `${tip}:b`);
    rmSync(join(repository.path, '.git/objects', blob.slice(0, 2), blob.slice(2)));
    const fault = await catchFault(source.fetch());
    expect(['GIT_OBJECT_MISSING', 'GIT_UNREACHABLE']).toContain(fault.code);
    await expectUnharmed();
  });

  test('the tip is unchanged after ten consecutive failures', async () => {
    const away = `${repository.path}.away`;
    renameSync(repository.path, away);
    for (let cycle = 0; cycle < 10; cycle += 1) expect((await catchFault(source.fetch())).code).toBe('GIT_UNREACHABLE');
    await expectUnharmed();
    renameSync(away, repository.path);
    expect(await source.fetch()).toBe(good);
  });

  test('an unwritable mirror is FILES_FAILED', async () => {
    await source.close();
    writeFileSync(join(folder, 'file'), '');
    const fault = await catchFault(openHere({ mirror: join(folder, 'file', 'm.git') }).tip());
    expect(fault.code).toBe('FILES_FAILED');
  });
});

describe('malformed and unexpected objects', () => {
  test('a commit with a malformed author, date or message is read', async () => {
    const tree = treeBytes([['100644', 'a', repository.gitWith('x', 'hash-object', '-w', '--stdin')]]);
    const treeOid = repository.store('tree', tree);
    let tip = repository.commit('good');
    const source = openHere();
    for (const author of [
      'nobody',
      'A <a@b',
      'A <a@b> never',
      'A <a@b> 99999999999999999999 +0000',
      '',
      '<> 1 +9999',
      'A <a@b> 1 +0000 x',
    ]) {
      tip = repository.store('commit', commitBytes(treeOid, [tip], { author, message: '\u001b[31mred\u001b[0m\nx' }));
      repository.setMain(tip);
      expect(await source.fetch()).toBe(tip);
      const facts = await source.commit(tip);
      expect([facts.tree, facts.subject]).toEqual([treeOid, '[31mred [0m']);
    }
    expect(await source.descends(tip, repository.git('rev-list', '--max-parents=0', tip))).toBe(true);
  });

  test.each([
    ['names a tree again below', (commit: string, tree: string) => commit.replace('\n\n', `\ntree ${tree}\n\n`)],
    ['names a parent again below', (commit: string) => commit.replace('\n\n', `\nparent ${'a'.repeat(40)}\n\n`)],
    [
      'names its tree in capitals',
      (commit: string) => commit.replace(/^tree .*/, (line) => `tree ${line.slice(5).toUpperCase()}`),
    ],
    [
      'names its parent in capitals',
      (commit: string) => commit.replace(/\nparent (.*)/, (_, id: string) => `\nparent ${id.toUpperCase()}`),
    ],
    [
      'has an overflowing date',
      (commit: string) => commit.replace(' 1700000001 +0100', ' 99999999999999999999999 +9999'),
    ],
    ['has a negative date', (commit: string) => commit.replace(' 1700000001 +0100', ' -5 +0000')],
    ['has a NUL in its header', (commit: string) => commit.replace('Ada <', 'Ada \0 <')],
    ['has no blank line', (commit: string) => commit.slice(0, commit.indexOf('\n\n'))],
    ['has a truncated header', (commit: string) => commit.slice(0, commit.indexOf('\ncommitter'))],
  ])('history continues through a commit that %s', async (_what, spoil) => {
    const before = repository.commit('before');
    const tree = repository.git('rev-parse', `${before}^{tree}`);
    const malformed = repository.store('commit', spoil(commitBytes(tree, [before]), tree));
    const tip = repository.store('commit', commitBytes(tree, [malformed]));
    repository.setMain(tip);
    const source = openHere();
    expect(await source.fetch()).toBe(tip);
    expect(await source.descends(tip, before)).toBe(true);
    expect(await source.descends(before, tip)).toBe(false);
    expect(await source.commitsSince(tip, before, 10)).toEqual([tip, malformed]);
    // Fetch into an empty mirror, and again when the object is already present.
    const fresh = openHere({ mirror: `${mirror}-anew` });
    expect([await fresh.fetch(), await fresh.fetch()]).toEqual([tip, tip]);
    expect(await fresh.descends(tip, before)).toBe(true);
  });

  test('an overflowing commit date does not hang git gc', async () => {
    const before = repository.commit('before');
    const tree = repository.git('rev-parse', `${before}^{tree}`);
    const malformed = commitBytes(tree, [before]).replace(' 1700000001 +0100', ' 99999999999999999999999 +9999');
    let tip = repository.store('commit', malformed);
    for (let above = 0; above < 3; above += 1) tip = repository.store('commit', commitBytes(tree, [tip]));
    repository.setMain(tip);
    await openHere().fetch();
    execFileSync('git', [...buildMirrorArguments(mirror), 'gc', '--quiet'], { timeout: 15_000, killSignal: 'SIGKILL' });
  });

  test('a mirror without its objects folder is reported as damaged, with advice', async () => {
    const tip = repository.commit('one', { a: '1' });
    await openHere().fetch();
    rmSync(join(mirror, 'objects'), { recursive: true });
    const fault = await catchFault(openHere().commit(tip));
    expect(fault.code).toBe('GIT_UNREACHABLE');
    for (const part of [tip, mirror, 'remove that folder']) expect(fault.message).toContain(part);
    rmSync(mirror, { recursive: true });
    expect(await openHere().fetch()).toBe(tip);
  });

  test('a commit whose message is not UTF-8 is read', async () => {
    const source = openHere();
    repository.git('config', 'i18n.commitEncoding', 'ISO-8859-1');
    repository.write({ message: Buffer.from('gr\u00fc\u00df', 'latin1') });
    repository.git('commit', '-q', '--allow-empty', '-F', join(repository.path, 'message'));
    const tip = await source.fetch();
    expect((await source.commit(tip)).subject).toBe('gr\ufffd\ufffd');
  });

  test('a wrong object type or an incomplete ID is rejected', async () => {
    const tip = repository.commit('one', { a: '1' });
    const source = openHere();
    await source.fetch();
    const { tree } = await source.commit(tip);
    expect((await catchFault(source.blob(tree, 100))).code).toBe('GIT_REFUSED');
    expect((await catchFault(source.commit(tree))).code).toBe('GIT_REFUSED');
    expect((await catchFault(source.blob('f'.repeat(40), 100))).code).toBe('GIT_OBJECT_MISSING');
    for (const rev of ['main', 'HEAD', tip.slice(0, 10), `${tip}\n${tip}`, '--help', `${tip}:a`]) {
      expect((await catchFault(source.commit(rev))).code).toBe('GIT_OBJECT_MISSING');
      expect((await catchFault(source.descends(tip, rev))).code).toBe('GIT_OBJECT_MISSING');
    }
  });

  test('an oversized blob is rejected without affecting other reads', async () => {
    const tip = repository.commit('one', { big: 'x'.repeat(3_000_000), small: 'y' });
    const source = openHere();
    await source.fetch();
    const oids = Object.fromEntries((await source.list(tip)).entries.map(({ path, oid }) => [path, oid]));
    const [big, small] = await Promise.allSettled([
      source.blob(oids['big']!, 1_000),
      source.blob(oids['small']!, 1_000),
    ]);
    expect(big.status === 'rejected' && big.reason.code).toBe('GIT_TOO_LARGE');
    expect(small.status === 'fulfilled' && decode(small.value)).toBe('y');
    expect((await source.blob(oids['big']!, 3_000_000)).length).toBe(3_000_000);
  });
});

describe('a pin', () => {
  test('keeps a commit when the source and the mirror drop it', async () => {
    const base = repository.commit('base');
    const old = repository.commit('old', { a: '1' });
    const source = openHere();
    await source.fetch();
    await source.pin('shop', old);
    for (let index = 0; index < 2; index += 1) {
      repository.git('reset', '-q', '--hard', base);
      repository.commit(`rewritten ${index}`, { a: `${index + 2}` });
      await source.fetch();
    }
    execFileSync('git', [`--git-dir=${mirror}`, 'reflog', 'expire', '--expire=now', '--all']);
    execFileSync('git', [`--git-dir=${mirror}`, 'gc', '-q', '--prune=now']);
    await source.close();
    const again = openHere();
    expect(decode(await again.blob((await again.list(old)).entries[0]!.oid, 10))).toBe('1');
    await again.pin('shop', base);
    expect((await catchFault(again.pin('shop', 'f'.repeat(40)))).code).toBe('GIT_OBJECT_MISSING');
    for (const name of ['', '../x', '-x', 'a b', 'a.lock', 'a..b', 'a/b', '.a', 'a.']) {
      await expect(again.pin(name, base)).rejects.toThrow('invalid pin name');
    }
  });
});

describe('the in-process reader and the git client', () => {
  test('agree on packed, loose, missing, oversized and damaged objects', async () => {
    for (let index = 0; index < 20; index += 1) {
      repository.commit(`change ${index}`, {
        'big.txt': `${'line of text\n'.repeat(5_000)}${index}`,
        [`d${index % 3}/f${index}`]: `${index}`,
        binary: randomBytes(1_000),
        empty: '',
      });
    }
    repository.git('tag', '-a', '-m', 'tag', 'v1');
    repository.git('repack', '-q', '-a', '-d');
    repository.commit('loose', { loose: 'x' });
    const gitDir = join(repository.path, '.git');
    const all = repository.git('cat-file', '--batch-all-objects', '--batch-check=%(objectname)').split('\n');
    expect(all.length).toBeGreaterThan(80);
    const client = new CatFileReader(gitDir, { run, spawnStream });
    const inProcess = new InProcessReader(gitDir);
    const damaged = repository.gitWith('damaged', 'hash-object', '-w', '--stdin');
    const path = join(gitDir, 'objects', damaged.slice(0, 2), damaged.slice(2));
    const other = repository.gitWith('another', 'hash-object', '-w', '--stdin');
    chmodSync(path, 0o644);
    cpSync(join(gitDir, 'objects', other.slice(0, 2), other.slice(2)), path);
    const requests: [string, number][] = [
      ...all.map((oid) => [oid, 10_000_000] as [string, number]),
      ...all.slice(0, 20).map((oid) => [oid, 10] as [string, number]),
      ['0'.repeat(40), 100],
      [damaged, 100],
    ];
    const readAll = async (reader: CatFileReader | InProcessReader) =>
      (await Promise.allSettled(requests.map(([oid, max]) => reader.read(oid, max)))).map((result) =>
        result.status === 'fulfilled'
          ? `${result.value.type} ${Buffer.from(result.value.bytes).toString('hex')}`
          : result.reason.code,
      );
    const [first, second] = [await readAll(client), await readAll(inProcess)];
    expect(first.at(-1)).toBe('GIT_OBJECT_MISSING');
    expect(second).toEqual(first);
    await client.close();
    await inProcess.close();
  });

  test('distinguish a damaged object from a missing one', async () => {
    repository.commit('one');
    const gitDir = join(repository.path, '.git');
    const oid = repository.gitWith('damaged', 'hash-object', '-w', '--stdin');
    const path = join(gitDir, 'objects', oid.slice(0, 2), oid.slice(2));
    const readFaultData = async (reader: CatFileReader | InProcessReader) => {
      const { data } = await catchFault(reader.read(oid, 1_000));
      await reader.close();
      return data;
    };
    const both = async () => [
      await readFaultData(new CatFileReader(gitDir, { run, spawnStream })),
      await readFaultData(new InProcessReader(gitDir)),
    ];
    chmodSync(path, 0o644);
    writeFileSync(path, 'no object of git');
    expect(await both()).toEqual([{ damaged: oid }, { damaged: oid }]);
    rmSync(path);
    expect(await both()).toEqual([{ oid }, { oid }]);
  });

  test('restart git when it is killed while reading packs beyond the memory budget', async () => {
    const tip = repository.commit('one', { a: '1' });
    const pids: number[] = [];
    const programs: Programs = {
      run,
      spawnStream: async (input) => {
        const child = await spawnStream(input);
        pids.push(child.pid);
        return child;
      },
    };
    const source = openHere({ programs, limits: { ...DEFAULT_SOURCE_LIMITS, packBytes: 0 } });
    await source.fetch();
    const oid = repository.git('rev-parse', `${tip}:a`);
    process.kill(pids[0]!, 'SIGKILL');
    const reads = Promise.all(Array.from({ length: 20 }, () => source.blob(oid, 10)));
    expect((await reads).map(decode).join('')).toBe('1'.repeat(20));
    expect(pids.length).toBe(2);
  });
});

test('a repeatedly killed git process is GIT_UNREACHABLE, not a missing object', async () => {
  repository.commit('root');
  const stream = Array.from({ length: 400 }, (_, index) => [
    'commit refs/heads/long',
    `mark :${index + 1}`,
    `committer A <a@b> ${1_700_000_000 + index} +0000`,
    'data 1',
    'x',
    ...(index > 0 ? [`from :${index}`] : []),
    '',
  ]);
  repository.gitWith(`${stream.flat().join('\n')}\n`, 'fast-import', '--quiet');
  const tip = repository.git('rev-parse', 'long');
  const root = repository.git('rev-list', '--max-parents=0', 'long');
  repository.setMain(tip);
  let isKilled = false;
  const programs: Programs = {
    run: (async (input: RunInput) => ({
      ...(await run(input)),
      ...(isKilled ? { exitCode: -1, signal: 'SIGKILL' } : {}),
    })) as Programs['run'],
    spawnStream: async (input) => {
      const child = await spawnStream(input);
      if (isKilled) process.kill(child.pid, 'SIGKILL');
      return child;
    },
  };
  const source = openHere({ programs });
  await source.fetch();
  expect(await source.descends(tip, root)).toBe(true);
  isKilled = true;
  expect((await catchFault(source.descends(tip, root))).code).toBe('GIT_UNREACHABLE');
  expect((await catchFault(source.commitsSince(tip, null, 1_000))).code).toBe('GIT_UNREACHABLE');
  const unread = new CatFileReader(mirror, programs);
  expect((await catchFault(unread.read(root, 1_000))).code).toBe('GIT_UNREACHABLE');
  await unread.close();
});

test('many packs are compacted in the background', async () => {
  repository.commit('one', { a: '1' });
  const source = openHere();
  await source.fetch();
  const folderOfPacks = join(mirror, 'objects/pack');
  const packs = (): readonly string[] => readdirSync(folderOfPacks).filter((name) => name.endsWith('.pack'));
  const [pack] = packs();
  for (let index = 0; index < 50; index += 1) {
    for (const end of ['pack', 'idx']) {
      cpSync(
        join(folderOfPacks, pack!.replace(/\.pack$/, `.${end}`)),
        join(folderOfPacks, `pack-${String(index).padStart(40, '0')}.${end}`),
      );
    }
  }
  const tip = repository.commit('two', { b: '2' });
  await source.fetch();
  for (let tries = 0; packs().length >= 10 && tries < 500; tries += 1)
    await new Promise((resolve) => setTimeout(resolve, 20));
  expect(packs().length).toBeLessThan(10);
  expect(await source.tip()).toBe(tip);
  expect(await listPaths(source, tip)).toEqual(['a', 'b']);
});

test('a fleet of 1,000 stacks is read without starting git cat-file', async () => {
  const stream = ['commit refs/heads/main', 'committer A <a@b> 1700000000 +0000', 'data 4', 'many'];
  for (let index = 0; index < 1_000; index += 1) {
    const text = `services: { web: { image: "i:${index}" } }`;
    stream.push(`M 100644 inline stacks/s${index}/compose.yaml`, `data ${text.length}`, text);
    stream.push(`M 100644 inline stacks/s${index}/.env`, `data ${`${index}`.length}`, `${index}`);
  }
  repository.gitWith(`${stream.join('\n')}\n`, 'fast-import', '--quiet');
  const source = openHere({ programs: { run, spawnStream: () => Promise.reject(new Error('started git cat-file')) } });
  const { entries } = await source.list(await source.fetch());
  expect(entries).toHaveLength(2_000);
  expect(decode(await source.blob(entries.find(({ path }) => path === 'stacks/s500/.env')!.oid, 10))).toBe('500');
});

describe('statement tags', () => {
  test('are listed completely or not at all, so that no rejection is missed', async () => {
    repository.commit('one', { a: '1' });
    repository.git('tag', '-a', '-m', 'said', 'windlass/reject/one');
    const source = openHere({ tags: true });
    await source.fetch();
    expect(await source.tags()).toEqual([{ oid: repository.git('rev-parse', 'windlass/reject/one') }]);
    const oid = (await source.tags())[0]?.oid;
    execFileSync('git', ['update-ref', '--stdin'], {
      cwd: mirror,
      input: Array.from({ length: 10_000 }, (_, index) => `create refs/windlass/tags/a${index} ${oid}\n`).join(''),
    });
    expect((await catchFault(source.tags())).code).toBe('GIT_TOO_LARGE');
    expect((await catchFault(openHere({ tags: true, client: 'none' }).tags())).code).toBe('GIT_UNREACHABLE');
    expect(await openHere().tags()).toEqual([]);
  });
});

describe('a commit whose message is larger than any statement', () => {
  test('works as a tip and as an ancestor, with and without the git client', async () => {
    const first = repository.commit('one', { a: '1' });
    const messageFile = join(ctx.folder, 'words');
    writeFileSync(messageFile, 'x'.repeat(9 * 1024 * 1024));
    repository.git('commit', '-q', '--allow-empty', '-F', messageFile);
    const large = repository.git('rev-parse', 'HEAD');
    const source = openHere();
    expect(await source.fetch()).toBe(large);
    expect((await catchFault(source.object(large))).code).toBe('GIT_TOO_LARGE');
    expect(await source.commit(large)).toMatchObject({
      tree: repository.git('rev-parse', 'HEAD^{tree}'),
      parents: [first],
      committedAtMs: 1_700_000_001_000,
    });
    expect([...(await source.list(large)).entries].map(({ path }) => path)).toEqual(['a']);
    const last = repository.commit('three', { a: '3' });
    expect(await source.fetch()).toBe(last);
    for (const candidate of [source, openHere({ client: 'none' })]) {
      expect(await candidate.descends(last, first)).toBe(true);
      expect(await candidate.descends(first, last)).toBe(false);
      expect(await candidate.commitsSince(last, null, 10)).toEqual([last, large, first]);
    }
    repository.git('tag', '-a', '-F', messageFile, 'huge');
    expect(
      (await catchFault(openHere({ ref: 'refs/tags/huge', mirror: join(ctx.folder, 'other.git') }).fetch())).code,
    ).toBe('GIT_TOO_LARGE');
  });
});
