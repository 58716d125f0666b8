// Deletes tags from the repository, and checks what the controller's mirror keeps and which requests run.
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, vi } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { pruneTags } from '../../../src/operations/trust/prune-tags.ts';
import { type Fleet, HOUR, open } from './signed-fleet.ts';

const inMirror = (fleet: Fleet, ...args: string[]): string =>
  fleet.git(`--git-dir=${join(fleet.sim.dir, 'mirror.git')}`, ...args);

const listMirrored = (fleet: Fleet): string[] =>
  inMirror(fleet, 'for-each-ref', '--format=windlass/%(refname:lstrip=3)', 'refs/windlass/tags')
    .split('\n')
    .filter(Boolean);

const prune = (fleet: Fleet): Promise<void> => pruneTags(fleet.ctx.deps, new AbortController().signal);

/** Deletes the tags after a fetch has brought them, but before any evaluation has seen them. */
async function deleteFetched(fleet: Fleet, ...tags: string[]): Promise<void> {
  await fleet.ctx.deps.source.fetch();
  fleet.git('tag', '-d', ...tags);
  await prune(fleet);
}

/** Commits a request whose statements are all tags, as after a squash. */
function requestWithTags(fleet: Fleet, id: string): { subject: string; tags: string[] } {
  const subject = fleet.request(id, null);
  const request = fleet.tag(fleet.message('request', subject), 'anna');
  const approvals = ['bert', 'cleo'].map((name) => fleet.tag(fleet.message('approve', subject), name));
  return { subject, tags: [request, ...approvals] };
}

it('runs requests again once too many tags are deleted, except one that was rejected meanwhile', async () => {
  const fleet = await open();
  const { sim } = fleet;
  const rejected = requestWithTags(fleet, 'rejected');
  const rejection = fleet.tag(fleet.message('reject', rejected.subject), 'bert');
  requestWithTags(fleet, 'wanted');
  // The flood is written to packed-refs, because loose refs would take many seconds.
  const oid = fleet.git('rev-parse', rejection);
  const formatFlood = (prefix: string): string =>
    Array.from({ length: 10_001 }, (_, index) => `${oid} ${prefix}/old/${index}\n`).join('');
  await fleet.ctx.deps.source.fetch();
  writeFileSync(join(fleet.bare, 'packed-refs'), formatFlood('refs/tags/windlass'));
  writeFileSync(join(sim.dir, 'mirror.git', 'packed-refs'), formatFlood('refs/windlass/tags'));
  const controller = new Controller({ deps: fleet.ctx.deps, pollMs: 1e9, intervalMs: 1e9, log: () => {} });
  try {
    await sim.run(controller.start());
    expect(fleet.states()).toEqual({});
    rmSync(join(fleet.bare, 'packed-refs'));
    fleet.git('tag', '-d', rejection);
    await sim.clock.advance(60_000);
    await sim.run(controller.refresh('poll'));
    expect(fleet.states()).toEqual({ rejected: 'rejected rejected-by-approver', wanted: 'succeeded done' });
  } finally {
    await controller.stop();
  }
}, 120_000);

it('drops the tags of a finished request, which does not run again when they return', async () => {
  const fleet = await open();
  const { tags } = requestWithTags(fleet, 'one');
  const oids = tags.map((tag) => fleet.git('rev-parse', tag));
  expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  await deleteFetched(fleet, ...tags);
  expect(listMirrored(fleet)).toEqual([]);
  fleet.recreateVolume('shop_data');
  expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  for (const [index, tag] of tags.entries()) fleet.git('tag', tag, oids[index]);
  await fleet.poll();
  expect(fleet.removed).toEqual(['shop_data']);
});

it('keeps a signed policy tag, and drops what is no statement whatever its name', async () => {
  const fleet = await open();
  const message = fleet.message('policy', fleet.subject('trust/policy/v0001.yaml'));
  const signed = fleet.tag(message, 'anna');
  fleet.git('tag', 'windlass/policy/copy', signed);
  fleet.git('tag', '-a', '--cleanup=verbatim', '-m', message, 'windlass/policy/unsigned');
  fleet.git('tag', 'windlass/policy/light');
  fleet.git('tag', 'windlass/blob', 'HEAD:README.md');
  fleet.git('tag', 'windlass/present');
  await deleteFetched(
    fleet,
    ...fleet
      .git('tag')
      .split('\n')
      .filter((tag) => tag !== 'windlass/present'),
  );
  expect(listMirrored(fleet)).toEqual(['windlass/present', signed]);
});

it('no longer counts a deleted approval', async () => {
  const fleet = await open();
  const { tags } = requestWithTags(fleet, 'one');
  await deleteFetched(fleet, tags[2]);
  expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
});

it.each([
  ['reject', 'bert', 'rejected rejected-by-approver'],
  ['withdraw', 'anna', 'withdrawn withdrawn-by-requester'],
] as const)('keeps a deleted tag of the type %s until the ledger has it', async (type, signer, state) => {
  const fleet = await open();
  const { subject, tags } = requestWithTags(fleet, 'one');
  const cancellation = fleet.tag(fleet.message(type, subject), signer);
  // No signature verifies while the revocation list is damaged.
  writeFileSync(join(fleet.dir, 'revoked'), 'damaged\n');
  await fleet.poll();
  await deleteFetched(fleet, cancellation);
  expect(listMirrored(fleet)).toContain(cancellation);
  rmSync(join(fleet.dir, 'revoked'));
  expect(await fleet.poll()).toEqual({ one: state });
  await deleteFetched(fleet, ...tags);
  expect(listMirrored(fleet)).toEqual([]);
  expect(await fleet.poll()).toEqual({ one: state });
  expect(fleet.removed).toEqual([]);
});

it('applies a rejection from the ledger after git has discarded its tag and commit', async () => {
  const fleet = await open();
  const subject = fleet.request('one', null);
  const unmerged = fleet.git('commit-tree', '-m', 'unmerged', '-p', 'HEAD', 'HEAD^{tree}');
  const rejection = fleet.tag(fleet.message('reject', subject), 'bert', unmerged);
  await fleet.poll();
  await deleteFetched(fleet, rejection);
  inMirror(fleet, 'gc', '--quiet', '--prune=now');
  expect(() => inMirror(fleet, 'cat-file', '-e', unmerged)).toThrow();
  fleet.open();
  fleet.tag(fleet.message('request', subject), 'anna');
  for (const name of ['bert', 'cleo']) fleet.approve(subject, name);
  expect(await fleet.poll()).toEqual({ one: 'rejected rejected-by-approver' });
});

it('keeps a withdrawn approval until it expires, so that a rebased copy of it does not count', async () => {
  const fleet = await open();
  const subject = fleet.request('one');
  fleet.approve(subject, 'bert');
  const message = fleet.message('approve', subject);
  const approval = fleet.tag(message, 'cleo');
  await fleet.sim.clock.advance(60_000);
  fleet.tag(fleet.message('withdraw', subject), 'cleo');
  await fleet.sim.clock.advance(60_000);
  fleet.commit({}, message, 'cleo');
  await deleteFetched(fleet, approval);
  expect(await fleet.poll()).toEqual({ one: 'awaitingApprovals approvals-missing' });
  await fleet.sim.clock.advance(25 * HOUR);
  await prune(fleet);
  expect(listMirrored(fleet)).not.toContain(approval);
});

it('drops no tag that only one answer of the repository lacks', async () => {
  const fleet = await open();
  const { source } = fleet.ctx.deps;
  fleet.git('tag', 'windlass/present');
  fleet.git('tag', 'windlass/deleted');
  await source.fetch();
  fleet.git('tag', '-d', 'windlass/present', 'windlass/deleted');
  await source.dropDeletedTags(async (tags) => {
    fleet.git('tag', 'windlass/present');
    return tags;
  }, new AbortController().signal);
  expect(listMirrored(fleet)).toEqual(['windlass/present']);
});

it('runs a claimed request whose tags are deleted before it starts', async () => {
  const fleet = await open();
  const { tags } = requestWithTags(fleet, 'one');
  const ledger = fleet.ctx.deps.trust!.ledger!;
  const { claim } = ledger;
  vi.spyOn(ledger, 'claim').mockImplementationOnce((...args) => {
    claim(...args);
    throw new Error('crash');
  });
  await fleet.poll().catch(() => {});
  expect(fleet.states()).toEqual({ one: 'claimed claimed' });
  await deleteFetched(fleet, ...tags);
  expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
});

it('keeps the delay and the rejection of requests whose tags all vanish and return', async () => {
  const fleet = await open({ minDelay: '1h' });
  requestWithTags(fleet, 'wanted');
  await fleet.poll();
  fleet.tag(fleet.message('reject', requestWithTags(fleet, 'rejected').subject), 'bert');
  const tags = fleet.git('tag').split('\n');
  const oids = tags.map((tag) => fleet.git('rev-parse', tag));
  await deleteFetched(fleet, ...tags);
  await fleet.poll();
  await prune(fleet);
  expect(listMirrored(fleet)).toEqual([]);
  await fleet.sim.clock.advance(HOUR);
  for (const [index, tag] of tags.entries())
    if (!fleet.git('cat-file', 'tag', oids[index]).includes('\nreject ')) fleet.git('tag', tag, oids[index]);
  expect(await fleet.poll()).toEqual({ wanted: 'succeeded done', rejected: 'rejected rejected-by-approver' });
});

it('drops nothing while the repository cannot be read', async () => {
  const fleet = await open();
  fleet.git('tag', 'windlass/one');
  await fleet.poll();
  renameSync(fleet.bare, `${fleet.bare}.away`);
  await expect(prune(fleet)).rejects.toMatchObject({ code: expect.stringMatching(/^GIT_/) });
  expect(listMirrored(fleet)).toEqual(['windlass/one']);
});
