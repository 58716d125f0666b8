// Tests the way to a standby repository and back, with real git, signatures and ledger.
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { openSource } from '../../../src/adapters/git/git-source.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { checkRevision } from '../../../src/operations/source/check-revision.ts';
import { type Fleet, open, runCommand } from './signed-fleet.ts';

/** The fleet's own repository plays the git server. `change` commits in it, and those commits move to the standby. */
async function useStandby(fleet: Fleet, change: () => void): Promise<void> {
  const folder = join(fleet.dir, 'standby.git');
  const before = fleet.git('rev-parse', 'HEAD');
  expect((await runCommand(fleet.ctx.deps, 'standby', folder)).code).toBe(0);
  expect((await runCommand(fleet.ctx.deps, 'standby', folder)).code).toBe(3);
  change();
  fleet.git('push', '-q', folder, 'main');
  fleet.git('branch', 'outage');
  fleet.git('reset', '-q', '--hard', before);
  const { sim } = fleet;
  const spec = { name: 'main', url: folder, ref: 'main' };
  const source = openSource({ spec, mirrorDir: join(sim.dir, 'mirror.git'), clock: sim.clock, tags: true });
  onTestFinished(() => source.close());
  fleet.ctx = new OperationContext({ ...fleet.ctx.deps, source });
  await fleet.poll();
}

function approvePurge(fleet: Fleet): void {
  const subject = fleet.request('purge');
  for (const key of ['bert', 'cleo']) fleet.tag(fleet.message('approve', subject), key);
}

const purgeOnStandby = (fleet: Fleet) =>
  useStandby(fleet, () => {
    approvePurge(fleet);
    fleet.git('push', '-q', join(fleet.dir, 'standby.git'), '--tags');
  });

async function checkServer(fleet: Fleet, deploy: 'none' | 'head' | 'all' = 'none'): Promise<string> {
  const ctx = fleet.open(deploy);
  return (await checkRevision(ctx, await ctx.deps.source.fetch()))?.code ?? 'accepted';
}

it.each(['none', 'head', 'all'] as const)(
  'returns without a merge under `%s`, and never runs the request again',
  async (deploy) => {
    const fleet = await open();
    fleet.commit({ 'a.txt': '1' }, 'change', 'anna');
    await fleet.poll();
    await purgeOnStandby(fleet);
    expect(fleet.removed).toEqual(['shop_data']);
    fleet.recreateVolume('shop_data');

    expect(await checkServer(fleet, deploy)).toBe('accepted');
    await fleet.poll();
    fleet.git('merge', '-q', '--ff-only', 'outage');
    expect(await fleet.poll()).toEqual({ purge: expect.stringMatching(/^succeeded/) });
    expect(fleet.removed).toEqual(['shop_data']);

    fleet.git('reset', '-q', '--hard', 'HEAD~1');
    expect(await checkServer(fleet)).toBe('HISTORY_REWRITTEN');
  },
);

it('refuses a server that has lost a commit of its own, even one that only added a request', async () => {
  const fleet = await open();
  fleet.request('earlier');
  await fleet.poll();
  await purgeOnStandby(fleet);
  fleet.git('reset', '-q', '--hard', 'HEAD~1');
  expect(await checkServer(fleet)).not.toBe('accepted');
});

it.each<[string, (fleet: Fleet) => unknown]>([
  ['a stack', (fleet) => fleet.commit({ 'requests/compose.yaml': 'services: {}\n' })],
  ['a policy version', (fleet) => fleet.commit({ 'trust/policy/v0002.yaml': fleet.policy(2) })],
  ['the removal of a request', (fleet) => [fleet.git('rm', '-q', 'requests/earlier.yaml'), fleet.commit({})]],
])('refuses a server that lacks %s from the standby, until that is pushed', async (_name, change) => {
  const fleet = await open();
  fleet.request('earlier');
  await fleet.poll();
  await useStandby(fleet, () => [change(fleet), fleet.request('purge')]);
  expect(await checkServer(fleet)).toBe('COMMIT_NOT_PUSHED');
  fleet.git('merge', '-q', '--ff-only', 'outage');
  expect(await checkServer(fleet)).toBe('accepted');
});
