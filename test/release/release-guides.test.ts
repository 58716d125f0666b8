// Follows "Release from CI" and "Promote from staging to production" with the shop, a real Gitea and a real registry.
// The guides check exit codes and output. This file adds the commit statuses, and asks the shop. Each test continues the last.
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { performStep } from '../integration/guides/perform-step.ts';
import { readSteps } from '../integration/guides/steps.ts';
import type { ShopClient } from '../shop/client.ts';
import { startReleaseTeam } from './release-team.ts';

const POLL = { timeout: 360_000, interval: 500 };
const CRASHING = { 'app/bin/serve': 'echo "panic: PAYMENT_URL is not set"; exit 2\n' };
const WITHOUT_ORDERS = { 'app/www/cgi-bin/api': "#!/bin/sh\nprintf 'Status: 500 Broken\\r\\n\\r\\n'\n" };

const resources = new AsyncDisposableStack();
let team: Awaited<ReturnType<typeof startReleaseTeam>>;

beforeAll(async () => {
  team = await startReleaseTeam(resources);
}, 900_000);
beforeEach(({ onTestFailed }) => onTestFailed(() => console.error(team.readLog())));
afterAll(() => resources.disposeAsync());

const followGuide =
  (page: string) =>
  async (...headings: string[]): Promise<void> => {
    for (const step of headings.flatMap((heading) => readSteps(`guides/${page}.md#${heading}`)))
      await performStep(team.terminal, step);
  };

/** Returns the commit, which by default is the last one that the job has pushed. */
async function expectStatus(state: string, description: string, commit?: string): Promise<string> {
  const id = commit ?? (await team.run('git rev-parse HEAD'));
  await expect
    .poll(() => team.repository.listStatuses(id), POLL)
    .toEqual([{ context: 'windlass', state, description: expect.stringContaining(description) }]);
  return id;
}

const expectVersion = (shop: ShopClient, version: number) => expect.poll(() => shop.readVersion(), POLL).toBe(version);

describe('Release from CI', { timeout: 600_000 }, () => {
  const follow = followGuide('release-from-ci');
  let crashed: string;

  it('passes a good release', async () => {
    await team.publish(1);
    await follow('Put the version into git', 'Give CI a token');
    await expect.poll(() => team.staging.write(), POLL).toBe(true);
    await team.publish(2);
    await follow('Release');
    await expectStatus('success', '1 stack succeeded');
  });

  it("fails a crashing release, and a bot's bump that would bring it back", async () => {
    await team.publish(3, { files: CRASHING });
    await follow('When a release crashes');
    crashed = await expectStatus('failure', '1 stack rolled back');
    await expectVersion(team.staging, 2);
    const { head, number } = await team.proposeBump('first-bump');
    await expectStatus('failure', 'Plan', head);
    const [comment] = await team.repository.listComments(number);
    expect(comment?.body).toContain('windlass resume');
    expect(comment?.body).not.toContain('PAYMENT_URL');
    await team.repository.api('PATCH', `/pulls/${number}`, { state: 'closed' });
  });

  it('fails during an outage of the registry, and deploys by itself afterwards', async () => {
    await team.publish(4);
    team.registry.isDown = true;
    await follow('When the registry is down');
    await expectStatus('failure', '1 stack failed');
    expect(await team.staging.readVersion()).toBe(2);
    team.registry.isDown = false;
    await expectStatus('success', '1 stack succeeded');
    await expectVersion(team.staging, 4);
    await team.run('sh release.sh 4 shop-staging');
    await expectStatus('failure', 'Deploy', crashed);
  });

  it('follows a moving tag', async () => {
    await team.publish(50, { tag: 'main' });
    await team.run('sh release.sh main shop-staging');
    await team.publish(51, { tag: 'main' });
    await follow('Follow a moving tag instead');
    expect(await team.staging.readVersion()).toBe(51);
    expect(await team.staging.listMissing()).toEqual([]);
  });
});

describe('Promote from staging to production', { timeout: 600_000 }, () => {
  const follow = followGuide('promote-to-production');

  it('releases to production only what has passed on staging', async () => {
    await team.publish(6);
    await follow('Let production follow staging', 'Release to both');
    await expectStatus('success', '2 stacks succeeded');
    expect(await team.run('windlass get shop-production')).toMatch(/^job +report/m);
    expect(await team.run('windlass get shop-staging')).not.toMatch(/^job +report/m);
    await expect.poll(() => team.production.write(), POLL).toBe(true);
    await team.publish(7, { files: WITHOUT_ORDERS });
    await team.publish(8);
    await follow('When staging fails');
    await expectStatus('success', '2 stacks succeeded');
    const failed = await expectStatus('failure', 'Deploy', await team.run('git rev-parse HEAD~'));
    expect(await team.run('windlass history shop-production -o json')).not.toContain(failed);
  });

  it("lets only an operator roll production back, and passes a bot's bump only after a resume", async () => {
    for (const command of ['rollback shop-production --yes', 'reconcile shop-production'])
      expect(await team.terminal.run(`windlass ${command}`)).toEqual({
        exitCode: 1,
        output: expect.stringContaining('[FORBIDDEN]'),
      });
    await follow('Roll production back');
    await team.run('windlass wait shop-production --for Stalled');
    const { head } = await team.proposeBump('second-bump');
    await expectStatus('failure', 'Plan', head);
    await follow('Try the same release again', 'Check the result');
    await expectStatus('success', 'Plan', head);
    expect(await team.production.listMissing()).toEqual([]);
  });
});
