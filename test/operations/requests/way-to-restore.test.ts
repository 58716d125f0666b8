// Tests what the pages and pull requests say on the way from an archive to its restore. Evaluation is mocked.
import { expect, it, vi } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { Fault } from '../../../src/core/fault.ts';
import { formatRequest } from '../../../src/core/markdown/request.ts';
import { formatRestoreCommand } from '../../../src/core/request/commands.ts';
import { choosePublishFlag } from '../../../src/core/request/publish-flag.ts';
import * as receipts from '../../../src/operations/requests/read-receipt.ts';
import { recordDrill } from '../../../src/state/failed-drills.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { COMPOSE, setUpRequests } from './signed-requests.ts';

const trustMock = vi.hoisted(() => ({ load: (): unknown => ({}) }));
vi.mock('../../../src/operations/trust/trust-snapshot.ts', () => ({ loadTrustSnapshot: async () => trustMock.load() }));

function buildPolicy(fields: object) {
  const people = ['anna', 'bert'];
  return {
    rules: [{ operation: 'restore', stacks: ['*'], requesters: people, approvers: people, threshold: 2, ...fields }],
  };
}

async function setUp() {
  const fixture = await setUpRequests(trustMock);
  const { sim } = fixture.world;
  const app = new App(fixture.deps);
  const review = async (id: string) => (await sim.run(app.requests.review({ id }, QUIET_CALL))).requests[0]!;
  return { ...fixture, sim, app, review };
}

it('shows a drill that fails while the request waits for its approvals', async () => {
  const { sign, review, deps, archive } = await setUp();
  await sign('back', {});
  expect((await review('back')).archive?.failedDrill).toBeUndefined();
  const failedDrill = { atMs: 5, code: 'HOOK_FAILED', message: 'no orders' };
  recordDrill(deps.state, 'shop', { ...failedDrill, archive, outcome: 'failed', durationMs: 1 });
  const summary = await review('back');
  expect(summary.archive?.failedDrill).toEqual(failedDrill);
  expect(summary.warnings).toContainEqual(expect.stringContaining('no orders'));
  expect(formatRequest({ summary, isMerged: false, fields: [], nowMs: 9 })).toContain('| Last drill | **failed**');
});

it('calls the approved restore of a damaged archive blocked, and offers its withdrawal', async () => {
  const { sign, poll, review, deps } = await setUp();
  await sign('back', {});
  expect((await review('back')).isBlocked).toBe(false);
  vi.spyOn(deps.archives!.store, 'manifest').mockRejectedValue(new Fault('ARCHIVE_DAMAGED', 'a digest differs'));
  await poll('back');
  const summary = await review('back');
  expect(summary.isBlocked).toBe(true);
  expect(summary.headline).toBe('Approved, but blocked');
  expect(summary.detail).toContain('a digest differs');
  expect(summary.withdrawCommand).toBe(`windlass withdraw back --push --sha256 ${summary.subject?.slice(0, 16)}`);
  expect(formatRequest({ summary, isMerged: true, fields: [], nowMs: 9 })).toContain(summary.withdrawCommand);
});

it('offers a request without the failed hooks that is pushed from the tip of the remote', async () => {
  const { sign, poll, ledger, sim, backUp } = await setUp();
  Object.assign(sim.source.spec, { url: '/srv/fleet.git' });
  sim.source.push({
    'stacks/shop/compose.yaml': COMPOSE,
    'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nhooks: { post_restore: [{ job: fail }] }\n',
    'stacks/shop/fail.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: exit 3\n',
  });
  await sim.apply();
  vi.spyOn(receipts, 'readReceiptPolicy').mockReturnValue({
    policy: buildPolicy({ requesterMayApprove: true }),
  } as never);
  await sign('back', { archive: await backUp('shop') });
  await poll('back');
  expect(ledger.snapshot('back')?.detail).toContain("--hooks skip --reason 'a hook failed in back' --approve --push`");
});

it.each([
  ['--push', 'git@example.org:fleet', false],
  ['--push', 'file:///srv/fleet.git', false],
  ['--pr', 'https://example.org/fleet.git', true],
  [null, '/home/anna/fleet', false],
  [null, 'file:///home/anna/fleet/.git', false],
])('offers requests with %s for the source %s', (flag, url, hasForge) => {
  const deps = { source: { spec: { url } }, forge: hasForge ? {} : undefined };
  expect(choosePublishFlag(deps)).toBe(flag);
});

it.each([
  ['counts', { requesterMayApprove: true }, ' --approve --push'],
  ['does not count', {}, ' --push'],
  ['counts only for some', { requesterMayApprove: true, requesters: ['anna', 'dora'] }, ' --push'],
])("offers the restore of an archive where the requester's approval %s", async (_what, fields, flags) => {
  const { app, sim, archive } = await setUp();
  Object.assign(sim.source.spec, { url: '/srv/fleet.git' });
  trustMock.load = () => ({ chain: { effective: { policy: buildPolicy(fields) } } });
  const offer = await sim.run(app.requests.offerRestore({ id: archive.slice(0, 12) }));
  expect(formatRestoreCommand(offer)).toBe(`windlass request restore shop --archive ${archive}${flags}`);
});
