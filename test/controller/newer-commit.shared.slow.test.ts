// A newer commit ends the waits of a deploy, but not a migration that it does not fix. Other services are healed meanwhile.
import { describe, expect, it } from 'vitest';
import { behaviours } from '../sim/docker/behaviour.ts';
import { HookFleet, hooksIn, job, shop } from './hook-fleet.ts';

const fleet = new HookFleet();
const CHECKED = 'healthcheck: { test: ["CMD", "true"] }';
const dependent = (version: number, on = 'web', condition = 'service_healthy', more = '') =>
  `  site: { image: "windlass-test/web:${version}", depends_on: { ${on}: { condition: ${condition} } }, ${more} }\n`;
const migration = (script: string, version = 1) =>
  `  migrate: { image: "windlass-test/web:${version}", command: [sh, -c, "${script}"] }\n${dependent(1, 'migrate', 'service_completed_successfully')}`;
const isRunning = (name: string) =>
  fleet.sim.world
    .containersOf('shop')
    .some((container) => container.name.includes(name) && container.state === 'running');

async function hang(files: Record<string, string>) {
  fleet.sim.source.push(files);
  await fleet.pass(8_000);
  expect(fleet.runs()[0]).toMatch(/^deploy running/);
}

describe('a wait for a service that never becomes healthy', () => {
  const START_FIRST = 'deploy: { update_config: { order: start-first } }';
  it.each<[string, (version: number) => Parameters<typeof shop>[0]]>([
    ['while the stack settles', () => ({})],
    ['inside Compose', (version) => ({ services: dependent(version) })],
    ['between stages', (version) => ({ services: dependent(version, 'web', 'service_healthy', START_FIRST) })],
    ['of a start-first update', () => ({ web: `${CHECKED}, ${START_FIRST}` })],
  ])('%s ends with the fix, and other services are healed meanwhile', async (_title, more) => {
    const version = (version: number, note = '') =>
      shop({ version, web: `${CHECKED}, ${note}`, hooks: hooksIn('pre_update', 'post_update'), ...more(version) });
    await fleet.deploy(version(1));
    fleet.sim.world.setBehaviour('shop/web', behaviours.slowStart(3_600_000));
    await hang(version(2));
    expect(fleet.condition('Healthy')?.status).not.toBe('True');
    fleet.sim.world.remove('shop-side-1');
    await fleet.until(() => isRunning('side'));
    expect(fleet.runs()[0]).toMatch(/^deploy running/);
    fleet.sim.world.setBehaviour('shop/web', behaviours.serve);
    await fleet.deploy(version(1, 'environment: { FIXED: "1" }'));
    expect(fleet.runs().slice(0, 2)).toEqual([
      expect.stringMatching(/succeeded: .*post_update$/),
      'deploy superseded: pre_update',
    ]);
  });
});

describe('a hook that waits', () => {
  it.each([
    ['pre_update', '{ sleep: 1h }'],
    ['post_update', '{ sleep: 1h }'],
    ['post_update', '{ job: work, retries: 100 }'],
    ['post_update', '{ scale: { side: 0 } }, { wait-healthy: side }'],
  ])('in %s with %s ends with the next commit', async (phase, actions) => {
    await fleet.deploy(shop());
    await hang(shop({ version: 2, hooks: `  ${phase}: [${actions}]\n`, work: job('false') }));
    expect(isRunning('side')).toBe(!actions.includes('scale'));
    await fleet.deploy(shop({ version: 2, hooks: hooksIn('post_update') }));
    expect(fleet.runs().slice(0, 2)).toEqual([
      'deploy succeeded: post_update',
      `deploy superseded: ${phase}(superseded)`,
    ]);
  });

  it('ends with the next commit after it was resumed from a crash', async () => {
    const { sim } = fleet;
    sim.source.push(shop());
    await sim.apply();
    sim.source.push(shop({ version: 2, hooks: '  post_update: [{ sleep: 1h }]\n' }));
    sim.apply().catch(() => {});
    while (!sim.deps.state.hookJournal.all()[0]?.current) await sim.clock.sleep(100);
    sim.crash();
    await fleet.start();
    await fleet.pass(3_000);
    await fleet.deploy(shop({ version: 2, hooks: hooksIn('post_update') }));
    expect(fleet.runs()[0]).toBe('deploy succeeded: post_update');
  });
});

describe('a running hook job', () => {
  const hooks = '  pre_update: [{ job: work }]\n';

  it('finishes before an ordinary update, and a service that it may have stopped stays so', async () => {
    await fleet.deploy(shop({ hooks }));
    await hang(shop({ hooks, version: 2, work: job('sleep 60') }));
    fleet.sim.source.push(shop({ hooks, web: 'environment: { NEW: "1" }', work: job('sleep 60') }));
    fleet.sim.world.stop('shop-side-1');
    await fleet.pass(20_000);
    expect([isRunning('pre_update-work'), isRunning('side')]).toEqual([true, false]);
    expect(fleet.condition()?.message).toContain('job work');
    expect(fleet.condition('Healthy')).toMatchObject({ status: 'False', message: expect.stringContaining('side') });
    await fleet.until(() => fleet.runs().length === 3);
    expect(fleet.sim.deps.store.runs({ stack: 'shop' })[1]?.hooks).toMatchObject([{ actions: [{ result: 'done' }] }]);
  });

  it('is stopped by a commit that changes its script', async () => {
    await fleet.deploy(shop({ hooks }));
    await hang(shop({ hooks, version: 2, work: job('sleep infinity') }));
    await fleet.deploy(shop({ hooks, version: 2 }));
    expect(fleet.runs()[1]).toBe('deploy superseded: pre_update(superseded)');
  });
});

it('lets a one-shot finish if only its image changes, and replaces it once its command is fixed', async () => {
  await fleet.deploy(shop({ services: migration('true') }));
  await hang(shop({ services: migration('sleep infinity') }));
  const { id } = fleet.container('migrate')!;
  fleet.sim.source.push(shop({ services: migration('sleep infinity', 2) }));
  await fleet.pass(20_000);
  expect(fleet.container('migrate')).toMatchObject({ id, state: 'running' });
  expect(fleet.condition()?.message).toContain('docker stop shop-migrate-1');
  await fleet.deploy(shop({ services: migration('echo fixed', 2) }));
});
