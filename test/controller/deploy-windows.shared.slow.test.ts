// Deploy windows under the controller, with a simulated clock.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { createPlan } from '../../src/app/deployments/plan.ts';
import { Controller } from '../../src/controller/controller.ts';
import type { DeployWindow } from '../../src/core/status/deploy-window.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const HOUR = 3_600_000;
const web = (image: string) => `services:\n  web:\n    image: windlass-test/${image}\n`;
const NIGHT: DeployWindow = { allow: '0 22 * * *', durationMs: 4 * HOUR, timezone: 'UTC' };
const stack = (window: string) => `apiVersion: windlass/v1\nkind: Stack\nwindows: [${window}]\n`;
const FREEZE = '{ deny: "0 20 * * *", duration: 2h }';
const FROZEN_FLEET = { 'fleet.yaml': `apiVersion: windlass/v1\nkind: Fleet\ndefaults: { windows: [${FREEZE}] }\n` };
const OPEN_STACK = { 'stacks/shop/stack.yaml': stack('{ allow: "0 20 * * *", duration: 4h }') };
const FROZEN_STACK = { 'stacks/shop/stack.yaml': stack(FREEZE) };

describe('a deploy window', () => {
  let sim: SimEnvironment;
  let controller: Controller;
  beforeEach(async () => {
    sim = new SimEnvironment();
    // Advance to 21:58 UTC.
    const day = 24 * HOUR;
    const nowMs = sim.clock.nowMs();
    await sim.clock.advance(Math.ceil(nowMs / day) * day + 22 * HOUR - 120_000 - nowMs);
  });
  afterEach(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });

  const condition = (type: string) => sim.deps.store.conditions('shop').find((entry) => entry.type === type);
  const until = async (isDone: () => boolean, step = 500): Promise<void> => {
    for (let tries = 0; tries < 600 && !isDone(); tries++) await sim.run(sim.clock.sleep(step));
    expect(isDone()).toBe(true);
  };
  const readImage = () => sim.world.containersOf('shop').map((container) => container.spec.image)[0];

  /** Installs the stack without windows, then pushes a change under the controller's `windows` or those in `files`. */
  async function pushUnder(
    windows: readonly DeployWindow[],
    files: Record<string, string | null>,
    installed = {},
  ): Promise<void> {
    sim.source.push({ 'stacks/shop/compose.yaml': web('busybox:1'), ...installed });
    await sim.apply();
    sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, windows } };
    controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 3_600_000, log: () => {} });
    await sim.run(controller.start());
    sim.source.push({ 'stacks/shop/compose.yaml': web('web:1'), ...files });
  }

  const cases: readonly [string, readonly DeployWindow[], Record<string, string>][] = [
    [
      'of a stack',
      [],
      {
        'stacks/shop/stack.yaml':
          'apiVersion: windlass/v1\nkind: Stack\nwindows: [{ allow: "0 22 * * *", duration: 4h, timezone: UTC }]\n',
      },
    ],
    ['of the controller', [NIGHT], {}],
    ['that the controller freezes', [{ deny: '0 20 * * *', durationMs: 2 * HOUR, timezone: 'UTC' }], OPEN_STACK],
    ['that the fleet freezes', [], { ...OPEN_STACK, ...FROZEN_FLEET }],
    [
      "of the controller, beside a stack's freeze,",
      [NIGHT],
      { 'stacks/shop/stack.yaml': stack('{ deny: "0 3 * * *", duration: 1h }') },
    ],
  ];
  it.each(cases)('%s holds a change back until it opens, and heals drift meanwhile', async (_whose, windows, files) => {
    await pushUnder(windows, files);
    await until(() => condition('Ready')?.reason === 'OutsideWindow');
    expect(condition('Ready')?.message).toMatch(/T22:00:00/);
    const [running] = sim.world.containersOf('shop');
    sim.world.kill(running!.id);
    await until(() => sim.world.containersOf('shop').every((container) => container.state === 'running'));
    expect(readImage()).toBe('windlass-test/busybox:1');
    expect(new Date(sim.clock.nowMs()).getUTCHours()).toBe(21);
    await until(() => readImage() === 'windlass-test/web:1');
    expect(new Date(sim.clock.nowMs()).getUTCHours()).toBe(22);
  });

  it.each([
    ["a removal, by the stack's last windows", FROZEN_STACK, {}],
    ['a removal, by a new freeze of the fleet', {}, FROZEN_FLEET],
    ['a rename, by the windows of the old name', FROZEN_STACK, { 'store/compose.yaml': web('busybox:1') }],
    [
      'a rename, by the windows of the new name',
      {},
      { 'store/compose.yaml': web('busybox:1'), 'store/stack.yaml': stack(FREEZE) },
    ],
  ])('holds back %s', async (_, installed, files) => {
    await pushUnder([], { 'stacks/shop': null, ...files }, { ...installed, 'blog/compose.yaml': web('web:2') });
    expect((await createPlan(sim.ctx)).closedWindows).toBeDefined();
    const isRenamed = () => sim.world.containersOf('store').length > 0;
    await until(() => readImage() === undefined || isRenamed());
    expect(new Date(sim.clock.nowMs()).getUTCHours()).toBe(22);
    await until(() => readImage() === undefined && isRenamed() === 'store/compose.yaml' in files);
  });

  it.each([
    ['failed', `${web('busybox:1')}    command: sh -c "exit 1"\n`, 22],
    ['was in sync', web('busybox:1'), 21],
  ])('of a removal follows what was deployed, if the commit that dropped it %s', async (_, compose, hour) => {
    const files = { 'stacks/shop/stack.yaml': null, 'stacks/shop/compose.yaml': compose };
    await pushUnder([], files, { ...FROZEN_STACK, 'blog/compose.yaml': web('web:2') });
    await sim.run(sim.clock.sleep(30_000));
    sim.source.push({ 'stacks/shop': null });
    await until(() => readImage() === undefined);
    expect(new Date(sim.clock.nowMs()).getUTCHours()).toBe(hour);
  });

  it('is not needed to heal the applied revision while the newest one is invalid', async () => {
    await pushUnder([], { 'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nnonsense: true\n' });
    await until(() => condition('Ready')?.reason === 'InvalidSpec' || condition('Stalled')?.reason === 'InvalidSpec');
    const [running] = sim.world.containersOf('shop');
    sim.world.kill(running!.id);
    await until(() => sim.world.containersOf('shop').every((container) => container.state === 'running'));
    expect(readImage()).toBe('windlass-test/busybox:1');
    await until(() => condition('Stalled')?.reason === 'InvalidSpec');
  });

  it("of a stack overrides the controller's", async () => {
    await pushUnder([NIGHT], {
      'stacks/shop/stack.yaml':
        'apiVersion: windlass/v1\nkind: Stack\nwindows: [{ allow: "0 20 * * *", duration: 4h, timezone: UTC }]\n',
    });
    await until(() => readImage() === 'windlass-test/web:1');
    expect(new Date(sim.clock.nowMs()).getUTCHours()).toBe(21);
  });
});
