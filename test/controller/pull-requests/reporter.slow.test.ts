// Tests the pull request reporter inside a running controller, with a forge in memory and a section of the test's own.
import { beforeEach, expect, it, onTestFinished, vi } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { Fault } from '../../../src/core/fault.ts';
import { listOpenPullRequests } from '../../../src/operations/pull-requests/follow.ts';
import type { Section, SectionInput } from '../../../src/operations/pull-requests/section.ts';
import type { PullRequestMirror } from '../../../src/ports/pull-request-mirror.ts';
import { MemoryForge } from '../../sim/memory-forge.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const section = vi.hoisted(() => vi.fn<(input: SectionInput) => Promise<Section | null>>());
vi.mock('../../../src/controller/pull-requests/sections.ts', () => ({ createSectionProviders: () => [section] }));

const POLL_MS = 1_000;
const web = (image: string) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/${image}\n`,
});

beforeEach(() => {
  section.mockReset().mockImplementation(async ({ changedPaths, mergeCommit }) => ({
    markdown: `${mergeCommit ? 'merged' : 'open'}: ${changedPaths.join()}`,
    state: 'success',
    description: 'fine',
  }));
});

async function start() {
  const sim = new SimEnvironment();
  const forge = new MemoryForge();
  const { source } = sim;
  const mirror = {
    source,
    fetch: vi.fn(async () => {}),
    clear: vi.fn(async () => {}),
    close: async () => {},
    async findMergeBase(a, b) {
      for (const commit of await source.commitsSince(a, null)) if (await source.descends(b, commit)) return commit;
      return null;
    },
  } satisfies PullRequestMirror;
  const create = () =>
    new Controller({
      deps: { ...sim.deps, forge, pullRequestMirror: mirror },
      pollMs: POLL_MS,
      intervalMs: 3_600_000,
      log: () => {},
    });
  let controller = create();
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  source.push(web('busybox:1'));
  await sim.run(controller.start());
  const wait = (ms = 3 * POLL_MS) => sim.run(sim.clock.sleep(ms));
  await wait();
  return {
    sim,
    forge,
    mirror,
    wait,
    /** Commits the files without moving the tracked branch. */
    branch(files: Record<string, string>): string {
      const tip = source.head;
      const head = source.push(files);
      source.push(Object.fromEntries(Object.keys(files).map((path) => [path, null])));
      source.head = tip;
      return head;
    },
    async restart(whileDown: () => void) {
      await sim.run(controller.stop());
      whileDown();
      sim.crash();
      controller = create();
      await sim.run(controller.start());
      await wait();
    },
    count: (method: string) => forge.calls.filter((call) => call === method).length,
    listForgeEvents: () =>
      sim.deps.store
        .events({ limit: 1_000 })
        .toSorted((a, b) => a.seq - b.seq)
        .flatMap(({ reason }) => (reason.startsWith('Forge') ? reason : [])),
  };
}

it('writes the comment and the status once, redacted, and again only when they change', async () => {
  const { sim, forge, branch, wait, count } = await start();
  sim.hidden.push('hunter2');
  const head = branch({ hunter2: '' });
  forge.open({ headCommit: head });
  await wait(10 * POLL_MS);
  expect(forge.commentsOn(1)).toEqual([expect.stringContaining('open: [redacted]')]);
  expect(forge.statuses.get(head)).toEqual([{ context: 'windlass', state: 'success', description: 'fine' }]);
  expect([count('upsertComment'), count('setCommitStatus')]).toEqual([1, 1]);

  section.mockResolvedValue({ markdown: 'rejected', state: 'failure', description: 'no' });
  await wait();
  expect(forge.commentsOn(1)).toEqual([expect.stringContaining('rejected')]);
  expect(forge.statusOf(head)?.state).toBe('failure');
});

it('passes a pull request without sections and writes no comment, but corrects an existing one', async () => {
  const { forge, branch, wait } = await start();
  forge.open({ headCommit: branch({ a: '' }) });
  await wait();
  section.mockResolvedValue(null);
  const { headCommit } = forge.open({ headCommit: branch({ b: '' }) });
  await wait();
  expect([forge.commentsOn(2), forge.statusOf(headCommit)?.state]).toEqual([[], 'success']);
  expect(forge.commentsOn(1)).toEqual([expect.not.stringContaining('open: a')]);
});

it('neither fetches nor reports forks by default, nor pull requests into other branches', async () => {
  const { sim, forge, mirror, branch, wait } = await start();
  forge.open({ headCommit: branch({ a: '' }), isFork: true });
  forge.open({ headCommit: branch({ b: '' }), baseBranch: 'staging' });
  forge.open({ headCommit: branch({ c: '' }), isFork: true });
  forge.merge(3, sim.source.push({ c: '' }));
  await wait();
  expect([mirror.fetch.mock.calls, forge.comments.size, forge.statuses.size]).toEqual([[], 0, 0]);
  forge.allowsForks = true;
  await wait();
  expect([...forge.comments.keys()]).toEqual([1]);
});

it.each(['squash', 'merge', 'fast-forward'])(
  'finds a %s that happened while it was down, and follows it across a restart until it is final',
  async (style) => {
    const { sim, forge, mirror, branch, restart, wait } = await start();
    const { source } = sim;
    section.mockResolvedValue({ markdown: 'deploying', state: 'pending', description: '' });
    await restart(() => {
      const head = branch({ a: '' });
      forge.open({ headCommit: head });
      if (style === 'fast-forward') source.head = head;
      else {
        const moved = source.push({ other: '' });
        source.push({ a: '' }, style === 'merge' ? [moved, head] : [moved]);
      }
      forge.merge(1, source.head!);
      source.push({ later: '' });
    });
    expect(forge.commentsOn(1)).toEqual([expect.stringContaining('deploying')]);
    const { mergeCommit } = forge.pullRequests.get(1)!;
    expect(section).toHaveBeenLastCalledWith(expect.objectContaining({ changedPaths: ['a'], mergeCommit }));

    await restart(() => section.mockResolvedValue({ markdown: 'deployed', state: 'success', description: '' }));
    expect(forge.commentsOn(1)).toEqual([expect.stringContaining('deployed')]);
    section.mockClear();
    await wait();
    expect(section).not.toHaveBeenCalled();
    expect(sim.deps.state.source.pullRequests.list()).toEqual([]);
    expect(mirror.clear).toHaveBeenCalledOnce();
  },
);

it('updates a closed pull request one last time', async () => {
  const { sim, forge, branch, wait } = await start();
  forge.open({ headCommit: branch({ a: '' }) });
  await wait();
  forge.update(1, { state: 'closed' });
  section.mockClear().mockResolvedValue({ markdown: 'rejected', state: 'failure', description: '' });
  await wait();
  expect(section).toHaveBeenCalledOnce();
  expect(forge.commentsOn(1)).toEqual([expect.stringContaining('rejected')]);
  expect(sim.deps.state.source.pullRequests.list()).toEqual([]);
});

it('follows a closed pull request while its request is live, also across a restart and a reopening', async () => {
  const { sim, forge, branch, restart, wait } = await start();
  let isLive = true;
  section.mockImplementation(async ({ isClosed }) => ({
    markdown: `${isClosed ? 'closed' : 'open'} and ${isLive ? 'live' : 'withdrawn'}`,
    state: 'success',
    description: '',
    outlivesClosing: isLive,
  }));
  forge.open({ headCommit: branch({ a: '' }) });
  for (const state of ['open', 'closed', 'open', 'closed'] as const) {
    forge.update(1, { state });
    await wait();
    expect(forge.commentsOn(1)).toEqual([expect.stringContaining(`${state} and live`)]);
    expect(listOpenPullRequests({ ...sim.deps, forge })).toHaveLength(state === 'open' ? 1 : 0);
  }
  await restart(() => {
    isLive = false;
  });
  expect(forge.commentsOn(1)).toEqual([expect.stringContaining('closed and withdrawn')]);
  expect(sim.deps.state.source.pullRequests.list()).toEqual([]);
});

it('deploys during an outage, reports the outage once, honours a rate limit and catches up', async () => {
  const { sim, forge, branch, wait, listForgeEvents } = await start();
  forge.failure = new Fault('FORGE_RATE_LIMITED', 'slow down', { data: { retryAfterMs: 20_000 } });
  forge.calls.length = 0;
  forge.open({ headCommit: branch({ a: '' }) });
  forge.merge(1, sim.source.push({ a: '', ...web('busybox:2') }));
  await wait(30_000);
  expect(sim.world.containersOf('shop').map(({ spec }) => spec.image)).toEqual(['windlass-test/busybox:2']);
  expect(forge.calls).toHaveLength(2);
  forge.failure = null;
  await wait(20_000);
  expect(forge.commentsOn(1)).toEqual([expect.stringContaining('merged: a')]);
  expect(listForgeEvents()).toEqual(['ForgeFailed', 'ForgeRecovered']);
});

it('deploys and shuts down while a section hangs', async () => {
  const { sim, forge, branch, wait } = await start();
  section.mockImplementation(
    ({ signal }) => new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason))),
  );
  forge.open({ headCommit: branch({ a: '' }) });
  await wait();
  sim.source.push(web('busybox:2'));
  await wait(10_000);
  expect(section).toHaveBeenCalledOnce();
  expect(sim.world.containersOf('shop').map(({ spec }) => spec.image)).toEqual(['windlass-test/busybox:2']);
});

it('never passes a pull request whose section failed, and keeps the error out of the comment', async () => {
  const { forge, branch, wait, listForgeEvents } = await start();
  section.mockRejectedValue(new Fault('FILES_FAILED', 'cannot read /srv/private'));
  const { headCommit } = forge.open({ headCommit: branch({ a: '' }) });
  await wait(5 * POLL_MS);
  expect(forge.statusOf(headCommit)?.state).toBe('pending');
  expect(forge.commentsOn(1)).toEqual([expect.not.stringContaining('/srv/private')]);
  expect(listForgeEvents()).toEqual(['ForgeFailed']);
});

it('fails an oversized pull request without fetching it again', async () => {
  const { forge, mirror, branch, wait } = await start();
  mirror.fetch.mockRejectedValue(new Fault('GIT_TOO_LARGE', 'too large'));
  const { headCommit } = forge.open({ headCommit: branch({ a: '' }) });
  await wait(5 * POLL_MS);
  expect(forge.statusOf(headCommit)?.state).toBe('failure');
  expect(mirror.fetch).toHaveBeenCalledOnce();
});

it('sets the status and serves other pull requests when one refuses comments', async () => {
  const { forge, branch, wait, listForgeEvents } = await start();
  const upsertComment = forge.upsertComment.bind(forge);
  forge.upsertComment = (number, ...rest) =>
    number === 2 ? Promise.reject(new Fault('FORGE_DENIED', 'locked')) : upsertComment(number, ...rest);
  forge.open({ headCommit: branch({ a: '' }) });
  const { headCommit } = forge.open({ headCommit: branch({ b: '' }) });
  await wait(5 * POLL_MS);
  expect([[...forge.comments.keys()], forge.statusOf(headCommit)?.state]).toEqual([[1], 'success']);
  expect(listForgeEvents()).toEqual(['ForgeFailed']);
});

it('gives a direct push its outcome, also across a restart, and keeps a broken commit red after its fix', async () => {
  const { sim, forge, restart, wait } = await start();
  const broken = sim.source.push({ 'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nnonsense: 1\n' });
  await wait();
  expect(forge.statusOf(broken)?.state).toBe('failure');
  const unrelated = sim.source.push({ 'README.md': '' });
  await wait();
  expect(forge.statusOf(unrelated)?.state).toBe('success');
  await restart(() => sim.source.push({ 'stacks/shop/stack.yaml': null, ...web('busybox:2') }));
  await wait(30_000);
  expect(forge.statusOf(sim.source.head!)).toMatchObject({
    state: 'success',
    description: 'Deploy: 1 stack succeeded',
  });
  expect(forge.statusOf(broken)?.state).toBe('failure');
  expect(sim.deps.state.source.pushes.list().flat()).toEqual([]);
  expect(forge.comments.size).toBe(0);
});

it('fails a push that the controller refuses', async () => {
  const { sim, forge, wait } = await start();
  const rewritten = sim.source.push(web('busybox:2'), []);
  await wait();
  expect(forge.statusOf(rewritten)?.state).toBe('failure');
});

it('warns once if the token may not set the status of pushes, and catches up', async () => {
  const { sim, forge, wait, listForgeEvents } = await start();
  const write = vi.spyOn(forge, 'setCommitStatus').mockRejectedValue(new Fault('FORGE_DENIED', 'protected'));
  const commits = [sim.source.push({ a: '' }), sim.source.push({ b: '' })];
  await wait(10 * POLL_MS);
  expect(write).toHaveBeenCalledTimes(2);
  expect(listForgeEvents()).toEqual(['ForgeFailed']);
  write.mockRestore();
  await wait(5 * 60_000);
  for (const commit of commits) expect(forge.statusOf(commit)?.state).toBe('success');
});
