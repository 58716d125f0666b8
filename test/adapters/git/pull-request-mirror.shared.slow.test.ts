// Tests that pull requests are readable in their own mirror, within limits, and never in the source's.
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { fetchRevision } from '../../../src/adapters/git/fetch-revision.ts';
import { openSource } from '../../../src/adapters/git/git-source.ts';
import { GitPullRequestMirror } from '../../../src/adapters/git/pull-request-mirror.ts';
import { run, spawnStream } from '../../../src/adapters/process/run.ts';
import { SimulatedClock } from '../../sim/simulated-clock.ts';

const { signal } = new AbortController();

async function setUp() {
  const dir = mkdtempSync(join(tmpdir(), 'wlt-pulls-'));
  const url = join(dir, 'fleet');
  const env = { PATH: process.env['PATH'] ?? '', HOME: dir, GIT_CONFIG_NOSYSTEM: '1' };
  const identity = ['-c', 'user.name=Test', '-c', 'user.email=test@example.org'];
  const git = (...args: string[]) => execFileSync('git', ['-C', url, ...identity, ...args], { env, encoding: 'utf8' });
  const commit = (path: string, content: string | Buffer): string => {
    writeFileSync(join(url, path), content);
    git('add', path);
    git('commit', '-qm', path);
    return git('rev-parse', 'HEAD').trim();
  };
  execFileSync('git', ['init', '-q', '-b', 'main', url], { env });
  // The tracked branch is above the limit for a pull request, and must not count towards it.
  const base = commit('large', randomBytes(100_000));
  const clock = new SimulatedClock({ seed: 1 });
  const upstreamDir = join(dir, 'main.git');
  const mirrorDir = join(dir, 'pulls');
  const upstream = openSource({ spec: { name: 'main', url, ref: 'main' }, mirrorDir: upstreamDir, clock });
  await upstream.fetch();
  const limits = { maxFetchBytes: 50_000, maxTotalBytes: 20_000 };
  const programs = { run, spawnStream };
  const mirror = new GitPullRequestMirror({ upstream, url, upstreamDir, mirrorDir, clock, programs, ...limits });
  onTestFinished(async () => {
    await mirror.close();
    await upstream.close();
    rmSync(dir, { recursive: true, force: true });
  });
  const propose = (number: number, content: string | Buffer): string => {
    git('switch', '-q', '--detach', base);
    const head = commit('proposed', content);
    git('update-ref', `refs/pull/${number}/head`, head);
    git('switch', '-q', 'main');
    return head;
  };
  const scratch = join(dir, 'scratch');
  const fetch = (name: string) => fetchRevision({ upstream, url, upstreamDir, clock, programs }, scratch, name, signal);
  return { upstream, mirror, mirrorDir, base, commit, propose, git, scratch, fetch };
}

it('reads a pull request and later commits of the tracked branch, and leaves the source without it', async () => {
  const { upstream, mirror, mirrorDir, base, commit, propose } = await setUp();
  const head = propose(1, 'text');
  await mirror.fetch('refs/pull/1/head', head, signal);
  const { entries } = await mirror.source.list(head);
  expect(entries.map(({ path }) => path)).toEqual(['large', 'proposed']);
  expect(Buffer.from(await mirror.source.blob(entries[1]!.oid, 100)).toString()).toBe('text');
  await expect(upstream.commit(head)).rejects.toMatchObject({ code: 'GIT_OBJECT_MISSING' });

  const tip = commit('later', '');
  await upstream.fetch();
  expect((await mirror.source.commit(tip)).parents).toEqual([base]);
  expect(await mirror.findMergeBase(head, tip, signal)).toBe(base);
  await mirror.clear();
  expect(existsSync(mirrorDir)).toBe(false);
});

it('refuses an oversized pull request, a ref without the commit and a ref pattern', async () => {
  const { mirror, propose } = await setUp();
  const large = propose(1, randomBytes(100_000));
  await expect(mirror.fetch('refs/pull/1/head', large, signal)).rejects.toMatchObject({ code: 'GIT_TOO_LARGE' });
  await expect(mirror.source.commit(large)).rejects.toMatchObject({ code: 'GIT_OBJECT_MISSING' });
  propose(2, 'small');
  await expect(mirror.fetch('refs/pull/2/head', large, signal)).rejects.toMatchObject({ code: 'GIT_REF_MISSING' });
  await expect(mirror.fetch('refs/*', large, signal)).rejects.toMatchObject({ code: 'GIT_REFUSED' });
});

it('starts afresh when it has outgrown its limit', async () => {
  const { mirror, propose } = await setUp();
  const [first, second] = [propose(1, randomBytes(30_000)), propose(2, 'small')];
  await mirror.fetch('refs/pull/1/head', first, signal);
  await mirror.fetch('refs/pull/2/head', second, signal);
  await expect(mirror.source.commit(first)).rejects.toMatchObject({ code: 'GIT_OBJECT_MISSING' });
  expect((await mirror.source.commit(second)).id).toBe(second);
});

it('fetches a named revision into a temporary mirror, and into no other', async () => {
  const { upstream, mirror, propose, git, scratch, fetch } = await setUp();
  const [head, other] = [propose(1, 'text'), propose(2, 'other')];
  await mirror.fetch('refs/pull/2/head', other, signal);
  git('branch', 'renovate/postgres-16.x', head);
  git('tag', '-a', '-m', 'release', 'v1.2', head);
  for (const name of [head, 'renovate/postgres-16.x', 'v1.2', 'pull/1/head', 'refs/pull/1/head']) {
    const { commit, source, close } = (await fetch(name))!;
    expect([commit, (await source.list(commit)).entries.length]).toEqual([head, 2]);
    await close();
  }
  expect([await fetch('missing'), await fetch('1'.repeat(40))]).toEqual([null, null]);
  git('branch', 'v1.2', other);
  for (const name of ['v1.2', 'refs/*', '--all']) await expect(fetch(name)).rejects.toMatchObject({ code: 'USAGE' });
  for (const source of [upstream, mirror.source])
    await expect(source.commit(head)).rejects.toMatchObject({ code: 'GIT_OBJECT_MISSING' });
  expect([(await mirror.source.commit(other)).id, readdirSync(scratch)]).toEqual([other, []]);
});
