// A running controller follows env files in the overlay without a commit.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

it('deploys once a missing env file appears, follows edits, and stops when it vanishes', async () => {
  const sim = new SimEnvironment();
  const overlay = join(sim.dir, 'checkout');
  const dotenv = join(overlay, 'shop/.env');
  mkdirSync(join(overlay, 'shop'), { recursive: true });
  sim.useOverlay(overlay);
  sim.source.push({
    'shop/compose.yaml': `services:
  web: { image: "windlass-test/busybox:1", env_file: .env }
  other: { image: "windlass-test/busybox:1" }
`,
  });
  const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 3_600_000, log: () => {} });
  onTestFinished(async () => {
    await sim.run(controller.stop());
    sim.dispose();
  });
  const conditions = () => sim.deps.store.conditions('shop');
  const isInvalid = (): boolean => conditions().some(({ reason }) => reason === 'InvalidSpec');
  const isReady = (): boolean => conditions().some(({ type, status }) => type === 'Ready' && status === 'True');
  const containerIds = (): string[] => sim.world.containersOf('shop').map(({ id }) => id);
  const until = async (condition: () => boolean): Promise<void> => {
    for (let tries = 0; tries < 100 && !condition(); tries++) await sim.run(sim.clock.sleep(500));
    expect(condition()).toBe(true);
  };

  await sim.run(controller.start());
  await until(isInvalid);
  writeFileSync(dotenv, 'A=1');
  await until(isReady);
  const first = containerIds();

  writeFileSync(dotenv, 'A=22');
  await until(() => isReady() && containerIds().some((id) => !first.includes(id)));
  const second = containerIds();
  expect(second.filter((id) => first.includes(id))).toHaveLength(1);

  rmSync(dotenv);
  await until(isInvalid);
  expect(containerIds()).toEqual(second);
});
