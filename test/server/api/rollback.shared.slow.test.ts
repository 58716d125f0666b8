// Rollbacks through the API and with `--server`: what runs is what was shown.
import { expect, it, onTestFinished, vi } from 'vitest';
import { StackReconciler } from '../../../src/controller/stack-reconciler.ts';
import { nameOperation } from '../../../src/core/status/event.ts';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { EffectiveRevisions } from '../../../src/operations/reconcile/effective-revision.ts';
import { QUIET_CALL } from '../../app/quiet-call.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { OPERATOR_TOKEN } from '../test-server.ts';
import { compose, serveFleet } from './served-fleet.ts';

const PATH = '/stacks/shop/rollback';

/** Deploys the versions 1 to 3 of the shop. */
async function serveVersions() {
  const fleet = await serveFleet();
  const { sim } = fleet;
  const push = (version: number) =>
    sim.source.push({ 'stacks/shop/compose.yaml': compose(`labels: { v: "${version}" }`) });
  const commits: string[] = [];
  for (const version of [1, 2, 3]) {
    commits.push(push(version));
    await sim.apply();
  }
  const waitForRevision = async (commit: string | undefined) => {
    while (sim.deps.store.applied('shop')?.revision !== commit) await sim.run(sim.clock.sleep(100));
  };
  return { ...fleet, push, commits, waitForRevision };
}

it('has the controller run the plan, although a container and other files have changed, and records who asked', async () => {
  const { sim, server, get, post, listActions, commits, waitForRevision } = await serveVersions();
  sim.source.push({ 'README.md': 'a fix' });
  await server.startController();
  await sim.run(sim.clock.sleep(1_000));
  const { body: plan } = await get(PATH);
  expect(plan).toMatchObject({ from: { id: commits[2] }, to: { id: commits[1] }, isUndeployed: false, hold: null });
  expect(plan.diff.changes).toMatchObject([{ service: 'web', repair: 'recreate' }]);
  sim.source.push({ 'README.md': 'another fix' });
  await post('/reconcile');
  for (const container of sim.world.engine.containers.values())
    await sim.run(sim.deps.engine.restart(container.id, QUIET_CALL.signal));
  expect((await post(PATH, { digest: plan.digest })).body).toEqual({ stack: 'shop', to: commits[1], by: 'controller' });
  await waitForRevision(commits[1]);
  expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })).toMatchObject([
    { operation: 'rollback', trigger: expect.stringContaining('api:operator') },
  ]);
  expect(listActions().at(-1)?.message).toMatch(/^rollback .* operator$/);
});

it.each(['a fix is pushed', 'a fix is deployed', 'the target differs', 'a colleague has rolled back'])(
  'refuses a plan once %s',
  async (change) => {
    const { sim, get, post, push, commits } = await serveVersions();
    const { digest } = (await get(PATH)).body;
    if (change.startsWith('a fix')) push(4);
    if (change === 'a fix is deployed') await sim.apply();
    if (change.startsWith('a colleague')) await windlass(sim, ['rollback', 'shop', '--yes']);
    await sim.deps.source.fetch();
    const before = sim.deps.state.stack.rollbacks.get('shop');
    const reply = await post(PATH, { digest, ...(change === 'the target differs' && { to: commits[0] }) });
    expect(reply).toMatchObject({ status: 409, body: { error: { code: 'PLAN_STALE' } } });
    expect(sim.deps.state.stack.rollbacks.get('shop')).toEqual(before);
  },
);

it('ends a deploy that is still waiting for its health check', async () => {
  const { sim, server, get, post, commits } = await serveVersions();
  const { store } = sim.deps;
  await server.startController();
  sim.world.setBehaviour('shop/web', { kind: 'serve', readyMs: 3_600_000 });
  sim.source.push({ 'stacks/shop/compose.yaml': compose('healthcheck: { test: [CMD, "true"] }') });
  await post('/reconcile');
  while (!store.attempt('shop')?.converged) await sim.run(sim.clock.sleep(100));
  const { body: plan } = await get(PATH);
  expect(plan).toMatchObject({ to: { id: commits[2] }, isUndeployed: true });
  await post(PATH, { digest: plan.digest });
  while (store.attempt('shop')) await sim.run(sim.clock.sleep(100));
  expect(store.runs({ stack: 'shop', limit: 2 })).toMatchObject([
    { operation: 'rollback', outcome: 'succeeded' },
    { operation: 'deploy', outcome: 'superseded' },
  ]);
});

it('does not reject a fix that is pushed while the local command waits for its confirmation', async () => {
  const { sim, server, push } = await serveVersions();
  const call = { ...QUIET_CALL, onPreview() {}, confirm: async () => void push(4) };
  await expect(server.app.deployments.rollback({ stack: 'shop' }, call)).rejects.toMatchObject({ code: 'PLAN_STALE' });
  expect(sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
});

it('passes --hold on with --server', async () => {
  const { sim, server } = await serveVersions();
  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  expect((await windlass(null, ['rollback', 'shop', '--hold', '--yes'], { env })).code).toBe(0);
  expect(sim.deps.state.stack.rollbacks.get('shop')).toMatchObject({ isHeld: true });
});

it('returns only to commits that were deployed, and needs a digest', async () => {
  const { sim, get, post, push, commits } = await serveVersions();
  const skipped = push(4);
  push(5);
  await sim.apply();
  expect((await get(`${PATH}?to=${commits[0]?.slice(0, 12)}`)).body.to.id).toBe(commits[0]);
  expect((await get(`${PATH}?to=${skipped}`)).status).toBe(404);
  expect((await post(PATH, { to: skipped, digest: '0' })).status).toBe(404);
  expect((await get(`${PATH}?to=main`)).status).toBe(400);
  expect((await post(PATH)).status).toBe(400);
});

it('rolls a suspended stack back with --server once it is resumed, and follows git after another resume', async () => {
  const { sim, server, post, commits, waitForRevision } = await serveVersions();
  await server.startController();
  await post('/stacks/shop/suspend');
  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  expect((await sim.run(windlass(null, ['rollback', 'shop'], { env }))).code).toBe(3);
  expect(sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
  const { code, err } = await sim.run(windlass(null, ['rollback', 'shop', '--yes'], { env }));
  expect([code, err]).toEqual([0, expect.stringMatching(/recreate[\s\S]*shop is suspended/)]);
  await post('/stacks/shop/resume');
  await waitForRevision(commits[1]);
  await post('/stacks/shop/resume');
  await waitForRevision(commits[2]);
});

it('says that the healthy release still runs after an invalid push, and can be resumed afterwards', async () => {
  const { sim, server, get, post, commits, waitForRevision } = await serveVersions();
  const invalid = sim.source.push({ 'stacks/shop/compose.yaml': compose('ports: [nonsense]') });
  await server.startController();
  await sim.run(sim.clock.sleep(1_000));
  const { body: plan } = await get(PATH);
  expect(plan.from.id).toBe(commits[2]);
  expect(plan.leavesHealthy).toBe(true);
  expect(plan.waiting).toMatchObject({ state: 'invalid', commit: { id: invalid } });
  const env = { WINDLASS_SERVER: server.url, WINDLASS_API_TOKEN: OPERATOR_TOKEN };
  const { err } = await sim.run(windlass(null, ['rollback', 'shop'], { env }));
  expect(err).toContain(
    `${invalid.slice(0, 7)} is invalid, and was never deployed; ${commits[2]?.slice(0, 7)} still runs`,
  );

  await post(PATH, { digest: plan.digest });
  await waitForRevision(commits[1]);
  await sim.run(sim.clock.sleep(5_000));
  const { summary, resume } = (await get('/stacks/shop')).body;
  expect(summary.holds).toMatchObject([{ kind: 'rollback', rollback: { to: commits[1], isDone: true } }]);
  expect(summary.waiting).toMatchObject({ state: 'invalid', commit: { id: invalid } });
  expect(resume).toEqual({ lifted: [], endsRollback: true });
});

it('lists a pushed revert as such, even if the retry of the failed deploy finds it', async () => {
  const { sim, server, get, post, push } = await serveVersions();
  sim.source.push({ 'stacks/shop/compose.yaml': compose('command: [sh, -c, "exit 1"]') });
  await server.startController();
  await sim.run(sim.clock.sleep(20_000));
  expect(sim.deps.store.attempt('shop')?.touched).toBe(true);
  const { reconcile } = StackReconciler.prototype;
  const spy = vi.spyOn(StackReconciler.prototype, 'reconcile');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementation(function (this: StackReconciler, name) {
    return reconcile.call(this, name, new Set(['retry']));
  });
  push(3);
  await post('/reconcile');
  await sim.run(sim.clock.sleep(60_000));
  const [run] = (await get('/stacks/shop/history')).body;
  expect(nameOperation(run)).toBe('revert');
  expect(run.trigger).toBe('new revision');
});

it('does not deploy what it has evaluated before a rollback', async () => {
  const { sim, server, post, push, commits, waitForRevision } = await serveVersions();
  await server.startController();
  await sim.run(sim.clock.sleep(1_000));
  const { evaluate } = EffectiveRevisions.prototype;
  const spy = vi.spyOn(EffectiveRevisions.prototype, 'evaluate');
  const reconcile = vi.spyOn(StackReconciler.prototype, 'reconcile');
  onTestFinished(() => void vi.restoreAllMocks());
  const fourth = push(4);
  let isRolledBack = false;
  spy.mockImplementation(async function (...args) {
    const evaluations = await evaluate.apply(this, args);
    const isOfReconcile = reconcile.mock.calls.length > 0 && args[1].revision.commit === fourth;
    if (isOfReconcile && !isRolledBack) {
      isRolledBack = true;
      await recordManualRollback(sim.ctx, 'shop', args[1], commits[1], 'cli', { hold: true });
    }
    return evaluations;
  });
  await post('/reconcile');
  await waitForRevision(commits[1]);
  expect(sim.deps.store.runs({ stack: 'shop' }).map(({ revision }) => revision)).not.toContain(fourth);
});
