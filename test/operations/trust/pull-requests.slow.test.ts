// Tests requests that arrive through pull requests: merge methods, early rejections and removals.
import { describe, expect, it } from 'vitest';
import { listRequests } from '../../../src/app/requests/list.ts';
import type { RequestHost } from '../../../src/operations/requests/request-host.ts';
import { runRequests } from '../../../src/operations/requests/run-requests.ts';
import { acceptRevision } from '../../../src/operations/source/accept-revision.ts';
import { previewRequests } from '../../../src/operations/trust/preview-requests.ts';
import { loadTrustSnapshot } from '../../../src/operations/trust/trust-snapshot.ts';
import { type Fleet, HOUR, open } from './signed-fleet.ts';

const PATH = 'requests/one.yaml';

/** Opens the branch `pr` with a request that is signed by a commit and a tag, and leaves main checked out. */
function propose(fleet: Fleet, from = 'main'): { readonly subject: string; readonly head: string } {
  const main = fleet.git('rev-parse', 'main');
  fleet.git('checkout', '-q', '-b', 'pr', from);
  const subject = fleet.request('one');
  const head = fleet.git('rev-parse', 'HEAD');
  fleet.tag(`${fleet.git('log', '-1', '--format=%B')}\n`, 'anna', head);
  fleet.git('checkout', '-q', '-B', 'main', main);
  return { subject, head };
}

function approveByTags(fleet: Fleet, subject: string, target = 'HEAD'): void {
  for (const key of ['bert', 'cleo']) fleet.tag(fleet.message('approve', subject), key, target);
}

function signAgain(fleet: Fleet, subject: string, target = 'HEAD'): void {
  fleet.tag(fleet.message('request', subject), 'anna', target);
  approveByTags(fleet, subject, target);
}

function squash(fleet: Fleet): void {
  fleet.git('merge', '-q', '--squash', 'pr');
  fleet.git('commit', '-q', '--no-edit');
}

function rebase(fleet: Fleet, mergeFlag: string): void {
  fleet.git('rebase', '-q', 'main', 'pr');
  fleet.git('checkout', '-q', 'main');
  fleet.git('merge', '-q', '--no-edit', mergeFlag, 'pr');
}

const MERGE_METHODS: Readonly<Record<string, (fleet: Fleet) => void>> = {
  merge: (fleet) => fleet.git('merge', '-q', '--no-edit', '--no-ff', 'pr'),
  rebase: (fleet) => rebase(fleet, '--ff-only'),
  'rebase and merge': (fleet) => rebase(fleet, '--no-ff'),
  squash,
};

async function evaluate(fleet: Fleet) {
  const { deps } = fleet.ctx;
  return (await loadTrustSnapshot(deps, await deps.source.fetch())).requests[0]?.evaluation;
}

describe('a pull request', () => {
  it.each(Object.entries(MERGE_METHODS))('counts each statement once after a %s', async (_, merge) => {
    const fleet = await open();
    const { subject, head } = propose(fleet);
    fleet.tag(fleet.message('approve', subject), 'bert', head);
    fleet.commit({ 'a.txt': 'main moves on' });
    expect(await fleet.poll()).toEqual({});
    merge(fleet);
    fleet.git('branch', '-qD', 'pr');
    expect(await evaluate(fleet)).toMatchObject({ state: 'awaitingApprovals', missing: 1, ignored: [] });
    fleet.tag(fleet.message('approve', subject), 'cleo', head);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    expect(fleet.ctx.deps.trust!.ledger!.receipt('one')?.statements).toHaveLength(3);
  });

  it("runs although it branched off before a new ledger's first commit", async () => {
    const fleet = await open();
    fleet.commit({ 'a.txt': 'main moves on' });
    fleet.deleteLedger();
    await fleet.poll();
    const { subject, head } = propose(fleet, 'main~1');
    approveByTags(fleet, subject, head);
    squash(fleet);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    fleet.recreateVolume('shop_data');
    fleet.deleteLedger();
    expect(await fleet.poll()).toEqual({ one: 'verifying request-predates-ledger' });
  });

  it('reports a squashed statement that has no tag', async () => {
    const fleet = await open();
    const { subject } = propose(fleet);
    const main = fleet.git('rev-parse', 'main');
    fleet.git('checkout', '-q', 'pr');
    fleet.approve(subject, 'bert');
    fleet.git('checkout', '-q', '-B', 'main', main);
    squash(fleet);
    expect(await evaluate(fleet)).toMatchObject({ missing: 2, ignored: [{ reason: 'trailers-not-last' }] });
  });

  it('is previewed without starting its delay', async () => {
    const fleet = await open({ minDelay: '2h' });
    const { subject, head } = propose(fleet);
    approveByTags(fleet, subject, head);
    const { deps } = fleet.ctx;
    const trust = await loadTrustSnapshot(deps, await deps.source.fetch());
    expect((await previewRequests(deps, trust, head, [PATH, 'README.md'])).requests).toMatchObject([
      { id: 'one', evaluation: { reason: 'delay-running', missing: 0, requester: { principal: 'anna' }, ignored: [] } },
    ]);
    await fleet.sim.clock.advance(3 * HOUR);
    expect(await fleet.poll()).toEqual({});
    squash(fleet);
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
  });

  it.each([
    ['reject', 'cleo', 'rejected rejected-by-approver'],
    ['withdraw', 'anna', 'withdrawn withdrawn-by-requester'],
    ['withdraw', 'bert', 'awaitingApprovals approvals-missing'],
  ] as const)('keeps a %s of %s whose tag is overwritten before the merge', async (type, key, expected) => {
    const fleet = await open();
    const { subject, head } = propose(fleet);
    approveByTags(fleet, subject, head);
    const name = fleet.tag(fleet.message(type, subject), key, head);
    expect(await fleet.poll()).toEqual({});
    fleet.git('tag', '-f', name, head);
    squash(fleet);
    expect(await fleet.poll()).toEqual({ one: expected });
  });

  it('is not claimed if a rejection tag arrives while it is planned', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    approveByTags(fleet, subject);
    const { source, trust } = fleet.ctx.deps;
    const tip = await source.fetch();
    const host: RequestHost = {
      getTip: () => tip,
      async runUnlocked(work) {
        fleet.tag(fleet.message('reject', subject), 'cleo');
        await source.fetch();
        return work();
      },
    };
    await fleet.sim.run(runRequests(fleet.ctx, tip, new AbortController().signal, undefined, undefined, host));
    expect(trust?.ledger?.claims()).toEqual([]);
    expect(await fleet.poll()).toEqual({ one: 'rejected rejected-by-approver' });
  });

  it("lists a signer's reason once for a commit and its tag", async () => {
    const fleet = await open();
    const message = fleet.message('reject', fleet.request('one'), { body: 'Reason: too early' });
    fleet.tag(message, 'cleo', fleet.commit({}, message, 'cleo'));
    const [view] = await listRequests(fleet.ctx, { id: 'one' });
    expect(view?.said).toMatchObject([{ type: 'reject', principal: 'cleo' }]);
  });

  it('does not revive a withdrawn approval that a rebase signs again', async () => {
    const fleet = await open();
    const subject = fleet.request('one');
    const approval = fleet.message('approve', subject);
    fleet.tag(approval, 'bert');
    fleet.tag(fleet.message('withdraw', subject), 'bert');
    await fleet.sim.clock.advance(2_000);
    fleet.commit({}, approval, 'bert');
    expect(await evaluate(fleet)).toMatchObject({ approvals: [], ignored: [{ reason: 'approval-withdrawn' }] });
  });
});

function remove(fleet: Fleet, path = PATH): void {
  fleet.git('rm', '-q', path);
  fleet.git('commit', '-q', '-m', 'remove');
}

const RETURNS: Readonly<Record<string, (fleet: Fleet, text: string) => void>> = {
  'a revert': (fleet) => {
    remove(fleet);
    fleet.git('revert', '--no-edit', 'HEAD');
  },
  'an edit, a removal and the old content': (fleet, text) => {
    fleet.commit({ [PATH]: `${text}# edited\n` });
    remove(fleet);
    fleet.commit({ [PATH]: text });
  },
  'a copy that outlives the original': (fleet, text) => {
    fleet.commit({ 'requests/two.yaml': text });
    remove(fleet);
  },
  'a merge that keeps the tree from before the removal': (fleet) => {
    remove(fleet);
    const merge = fleet.git('commit-tree', '-p', 'HEAD~1', '-p', 'HEAD', '-m', 'merge', 'HEAD~1^{tree}');
    fleet.git('merge', '-q', '--ff-only', merge);
  },
  'a removal inside a merge commit': (fleet, text) => {
    const merge = fleet.git('commit-tree', '-p', 'HEAD~1', '-p', 'HEAD', '-m', 'merge', 'HEAD~1^{tree}');
    fleet.git('merge', '-q', '--ff-only', merge);
    fleet.commit({ [PATH]: text });
  },
};

describe('a removed request', () => {
  it.each(Object.entries(RETURNS))('needs new signatures after %s that no controller saw', async (_, bringBack) => {
    const fleet = await open();
    const subject = fleet.request('one');
    const signedCommit = fleet.git('rev-parse', 'HEAD');
    approveByTags(fleet, subject);
    bringBack(fleet, fleet.file(PATH));
    await fleet.sim.clock.advance(HOUR);
    // A later date does not make a signature new.
    signAgain(fleet, subject, signedCommit);
    expect(Object.values(await fleet.poll())).toEqual(['verifying request-cancelled']);
    fleet.tag(fleet.message('request', subject), 'anna');
    expect(await evaluate(fleet)).toMatchObject({ state: 'awaitingApprovals', missing: 2 });
    approveByTags(fleet, subject);
    expect(Object.values(await fleet.poll())).toEqual(['succeeded done']);
  });

  it('stays cancelled when a force push erases the removal', async () => {
    const fleet = await open({ minDelay: '2h' });
    const subject = fleet.request('one');
    approveByTags(fleet, subject);
    await fleet.poll();
    remove(fleet);
    await fleet.poll();
    fleet.git('reset', '-q', '--hard', 'HEAD~1');
    await fleet.sim.clock.advance(3 * HOUR);
    await acceptRevision(fleet.ctx.deps, await fleet.ctx.deps.source.fetch(), { rewritten: true });
    expect(await fleet.poll()).toEqual({ one: 'verifying request-cancelled' });
    signAgain(fleet, subject);
    expect(await fleet.poll()).toEqual({ one: 'scheduled delay-running' });
  });

  it('is not cancelled by an edit that is undone, or by an earlier request with its ID', async () => {
    const fleet = await open();
    fleet.request('one', 'anna', '[other]');
    remove(fleet);
    approveByTags(fleet, fleet.request('one'));
    const text = fleet.file(PATH);
    fleet.commit({ [PATH]: `${text}# edited\n` });
    fleet.commit({ [PATH]: text });
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
    RETURNS['a revert']!(fleet, text);
    expect(await fleet.poll()).toEqual({ one: 'succeeded done' });
  });
});

it('a machine without a ledger reports an unknown outcome, also after the expiry', async () => {
  const fleet = await open();
  const subject = fleet.request('one');
  fleet.deleteLedger();
  expect(await evaluate(fleet)).toMatchObject({ state: 'awaitingApprovals' });
  approveByTags(fleet, subject);
  expect(await evaluate(fleet)).toMatchObject({ state: 'unknown', reason: 'outcome-unknown', missing: 0 });
  await fleet.sim.clock.advance(72 * HOUR);
  expect(await evaluate(fleet)).toMatchObject({ state: 'unknown', reason: 'outcome-unknown' });
});
