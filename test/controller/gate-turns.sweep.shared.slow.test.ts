// Tests what may stop an update after its rehearsal, and whose work the fix of a stack that is down may overtake.
import { describe, expect, it } from 'vitest';
import { sweep } from '../sweep.ts';
import { compose, SlowWorkFleet, stack } from './slow-work-fleet.ts';

const HEAD = 'apiVersion: windlass/v1\n';
const GATE = 'hooks: { pre_update: [{ rehearse: true }] }';
const FREEZE = 'windows: [{ deny: "0 1 * * *", duration: 2m }]';
const MINUTE_MS = 60_000;

const countRehearsals = (fleet: SlowWorkFleet, commit: string) =>
  fleet.listRuns('rehearsal').filter(({ revision }) => revision === commit).length;

/** Returns when the controller's rehearsal of version 3 hangs. */
async function startRehearsal(settings = GATE) {
  const fleet = await SlowWorkFleet.deploy(settings);
  await fleet.startController();
  fleet.slowStep = 'write';
  const commit = fleet.release(3);
  await fleet.until(() => fleet.isHanging);
  return { fleet, commit };
}

async function expectHeal(fleet: SlowWorkFleet) {
  fleet.sim.world.engine.remove(fleet.getContainer('web'));
  await fleet.until(() => fleet.getContainer('web')?.state === 'running');
  expect(fleet.getContainer('web').spec.labels.version).toBe('2');
}

describe('after its rehearsal, an update', () => {
  it('obeys a suspension, and goes on with the same result', async () => {
    const { fleet, commit } = await startRehearsal();
    await fleet.sim.run(fleet.commands.stacks.suspend({ stack, reason: 'not today', untilMs: 0 }, fleet.call));
    fleet.slowStep = null;
    await fleet.until(() => fleet.listRuns('deploy')[0].outcome !== 'running');
    expect(fleet.listRuns('deploy')[0]).toMatchObject({
      outcome: 'superseded',
      message: expect.stringContaining('not today'),
    });
    await fleet.until(() => fleet.status.reason === 'Suspended');
    expect(fleet.runs(2)).toBe(true);
    await fleet.sim.run(fleet.commands.stacks.resume({ stack }, fleet.call));
    await fleet.until(() => fleet.runs(3));
    expect(countRehearsals(fleet, commit)).toBe(1);
  });

  it.each(sweep(['the controller', 'a local reconcile'], ['the controller']))(
    'obeys a freeze that has begun, in %s',
    async (who) => {
      const fleet = await SlowWorkFleet.deploy(`${GATE}\n${FREEZE}`);
      fleet.sim.clock.jump(Date.UTC(2026, 0, 1, 0, 59));
      if (who === 'the controller') await fleet.startController();
      fleet.slowStep = 'write';
      const commit = fleet.release(3);
      const { confirm: _confirm, ...unconfirmed } = fleet.call;
      if (who !== 'the controller')
        fleet.start(fleet.commands.deployments.reconcile({ stacks: [], timeoutMs: MINUTE_MS }, unconfirmed));
      await fleet.until(() => fleet.isHanging);
      await fleet.within(MINUTE_MS, () => false);
      fleet.slowStep = null;
      await fleet.until(() => fleet.status.reason === 'OutsideWindow');
      expect(fleet.runs(2)).toBe(true);
      if (who !== 'the controller') await fleet.startController('OutsideWindow');
      await expectHeal(fleet);
      await fleet.until(() => fleet.runs(3));
      expect(countRehearsals(fleet, commit)).toBe(1);
    },
  );

  it('goes on if only another stack has changed', { tags: 'release-only' }, async () => {
    const { fleet } = await startRehearsal();
    fleet.sim.source.push({ 'blog/compose.yaml': compose(1) });
    await fleet.until(() => fleet.sim.deps.store.applied('blog'));
    fleet.slowStep = null;
    await fleet.until(() => fleet.runs(3));
    expect(fleet.listRuns('deploy').map(({ outcome }) => outcome)).not.toContain('superseded');
  });
});

it.each(sweep(['a commit', 'a reconcile'], ['a commit']))(
  'keeps a cancelled rehearsal cancelled until %s',
  async (end) => {
    const { fleet, commit } = await startRehearsal('safeUpdates: when-possible');
    await fleet.sim.run(fleet.commands.stacks.cancel({ stack }, fleet.call));
    fleet.slowStep = null;
    await fleet.until(() => fleet.status.reason === 'RehearsalInconclusive');
    await fleet.sim.run(fleet.commands.backups.create({ stack }, fleet.call));
    await expectHeal(fleet);
    expect(await fleet.within(2 * MINUTE_MS, () => countRehearsals(fleet, commit) > 1)).toBe(false);
    expect(fleet.status.reason).toBe('RehearsalInconclusive');
    expect(fleet.status.message).toContain('push a commit or run `windlass reconcile');
    if (end === 'a commit') fleet.sim.source.push({ 'README.md': 'more' });
    else fleet.start(fleet.commands.deployments.reconcile({ stacks: [stack], timeoutMs: MINUTE_MS }, fleet.call));
    await fleet.until(() => fleet.runs(3));
  },
);

describe('another stack', () => {
  const SLOW_GATE = 'hooks: { pre_update: [{ rehearse: true }], test: [{ job: slow }] }';
  const slowRelease = {
    'shop/compose.yaml': compose(3),
    'shop/stack.yaml': `${HEAD}kind: Stack\n${SLOW_GATE}\n`,
    'shop/slow.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: sleep 150\n`,
  };

  async function deployBlog(settings: string, { hasController = true } = {}) {
    const fleet = await SlowWorkFleet.deploy();
    const { sim, commands, call } = fleet;
    sim.source.push({ 'blog/compose.yaml': compose(1), 'blog/stack.yaml': `${HEAD}kind: Stack\n${settings}\n` });
    await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call));
    fleet.world.data.set('blog_data', 'posts');
    await sim.run(commands.backups.create({ stack: 'blog' }, call));
    if (hasController) await fleet.startController();
    const readReady = () => sim.deps.store.conditions('blog').find(({ type }) => type === 'Ready');
    return {
      fleet,
      readReady,
      /** The new service must not make a healthy stack look as if it were down. */
      release: () =>
        sim.source.push({
          'blog/compose.yaml': compose(2).replace('services:', 'services:\n  more: { image: "windlass-test/web:1" }'),
        }),
      isUpdated: () => sim.world.containersOf('blog').some(({ spec }) => spec.labels.version === '2'),
      async breakDown() {
        sim.world.setHealth('blog-web-1', 'unhealthy');
        if (hasController) await fleet.until(() => readReady().reason === 'Unhealthy');
      },
    };
  }

  const isTesting = ({ sim }: SlowWorkFleet) =>
    sim.world.containersOf('shop-drill').some(({ name }) => /slow/.test(name));

  it.each(
    sweep(
      [
        [true, ['succeeded', 'cancelled']],
        [false, ['succeeded']],
      ],
      ([isDown]) => isDown,
    ),
  )('takes the node from a rehearsal, which runs again, only if it is down (%s)', async (isDown, outcomes) => {
    const blog = await deployBlog(GATE);
    const { fleet } = blog;
    fleet.sim.source.push(slowRelease);
    await fleet.until(() => isTesting(fleet));
    if (isDown) await blog.breakDown();
    blog.release();
    expect(await fleet.within(MINUTE_MS, blog.isUpdated)).toBe(isDown);
    expect(await fleet.within(5 * MINUTE_MS, () => fleet.runs(3) && blog.isUpdated())).toBe(true);
    expect(fleet.listRuns('rehearsal').map(({ outcome }) => outcome)).toEqual(outcomes);
  });

  it('that is down interrupts the drill of an operator, which then completes', async () => {
    const blog = await deployBlog(GATE);
    const { fleet } = blog;
    await blog.breakDown();
    fleet.slowStep = 'write';
    const drill = fleet.start(fleet.commands.backups.drill({ stack }, fleet.call));
    await fleet.until(() => fleet.isHanging);
    blog.release();
    await fleet.until(() => fleet.listRuns('drill').at(-1).outcome === 'cancelled');
    fleet.slowStep = null;
    await fleet.sim.run(drill);
    await fleet.until(blog.isUpdated);
    expect(fleet.listRuns('drill').map(({ outcome }) => outcome)).toEqual(['succeeded', 'cancelled']);
  });

  const failingRelease = { ...slowRelease, 'shop/slow.job.yaml': `${HEAD}kind: Job\nservice: db\nscript: exit 1\n` };
  const HOLDS: Record<string, (fleet: SlowWorkFleet) => unknown> = {
    'is suspended': (fleet) =>
      fleet.sim.run(fleet.commands.stacks.suspend({ stack, reason: 'later', untilMs: 0 }, fleet.call)),
    'has failed its rehearsal': (fleet) => fleet.sim.source.push(failingRelease),
    'is being rehearsed': (fleet) => fleet.sim.source.push(slowRelease),
  };

  it.each(sweep(Object.keys(HOLDS), ['has failed its rehearsal']))(
    'waits for a healthy dependency that %s only until it is down itself',
    async (hold) => {
      const blog = await deployBlog('dependsOn: [shop]');
      const { fleet } = blog;
      await HOLDS[hold](fleet);
      await fleet.until(() => fleet.status.reason !== 'Succeeded');
      blog.release();
      await fleet.until(() => blog.readReady().reason === 'DependencyNotReady');
      fleet.sim.world.setHealth('blog-web-1', 'unhealthy');
      expect(await fleet.within(MINUTE_MS, blog.isUpdated)).toBe(true);
    },
  );

  it('that is down does not wait for the rehearsal of a dependency that the same commit changes', async () => {
    const blog = await deployBlog('dependsOn: [shop]');
    await blog.breakDown();
    blog.fleet.sim.source.push(slowRelease);
    blog.release();
    expect(await blog.fleet.within(MINUTE_MS, blog.isUpdated)).toBe(true);
  });

  it('that is down still waits for a dependency that is down too', async () => {
    const blog = await deployBlog('dependsOn: [shop]');
    const { fleet } = blog;
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    await fleet.until(() => fleet.status.reason === 'Unhealthy');
    await blog.breakDown();
    blog.release();
    expect(await fleet.within(MINUTE_MS, blog.isUpdated)).toBe(false);
  });

  it.each([true, false])(
    'is applied although the gate holds its dependency only if it is down (%s)',
    async (isDown) => {
      const blog = await deployBlog('dependsOn: [shop]', { hasController: false });
      const { sim, commands, call } = blog.fleet;
      if (isDown) await blog.breakDown();
      sim.source.push(failingRelease);
      blog.release();
      await sim.run(commands.deployments.apply({ stacks: [], prune: false }, call).catch(() => {}));
      expect(blog.fleet.status.reason).toBe('RehearsalFailed');
      expect(blog.isUpdated()).toBe(isDown);
    },
  );
});
