// An archive holds the secrets that its data ran with, and a restore takes none back unannounced.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import type { Restore } from '../../../src/core/spec/kinds/request.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const FILES = {
  'shop/stack.yaml':
    'apiVersion: windlass/v1\nkind: Stack\nvars: { KEY: "ref+vault://KEY", TOKEN: "ref+env://TOKEN" }\n',
  'shop/compose.yaml': `services:
  app:
    image: windlass-test/busybox:1
    environment: { KEY: "\${KEY}", TOKEN: "\${TOKEN}", SALT: "\${SALT}" }
    volumes: ["data:/data"]
volumes: { data: {} }
`,
};

const toValues = (age: string) => ({ KEY: `${age}-key`, TOKEN: `${age}-token`, SALT: `${age}-salt` });

/** Deploys a stack with old values from the vault, the controller's environment and a host file. */
async function deployShop() {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  const overlay = join(sim.dir, 'overlay');
  mkdirSync(join(overlay, 'shop'), { recursive: true });
  sim.useOverlay(overlay);
  world.restart();
  let values = toValues('old');
  sim.deps = { ...sim.deps, providers: { env: { read: async () => values.TOKEN } } };
  sim.ctx = new OperationContext(sim.deps);
  const rotate = (age: string): void => {
    values = toValues(age);
    world.secrets.set('stack/shop KEY', values.KEY);
    writeFileSync(join(overlay, 'shop/.env'), `SALT=${values.SALT}\n`);
  };
  const deploy = async () => expect((await sim.apply())?.failures).toEqual(new Map());
  rotate('old');
  sim.source.push(FILES);
  await deploy();
  const plan = (request: Restore) => sim.run(planRequestOperation(sim.ctx, request, never));
  return {
    world,
    rotate,
    deploy,
    plan,
    readEnvironment: async () =>
      (await sim.run(sim.deps.engine.readSettings(sim.world.container('shop-app-1').id))).container.environment,
    /** Returns a request to restore the new archive. */
    async backUp(): Promise<Restore> {
      const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal: never }));
      return { apiVersion: 'windlass/v1', kind: 'Restore', stack: 'shop', archive, reason: '', expires: '' };
    },
    async restore(request: Restore, afterPlanning = () => {}): Promise<string> {
      const planned = await plan(request);
      if (planned.kind === 'wait') throw new Error(planned.why);
      afterPlanning();
      return sim.run(executeRequestOperation(sim.ctx, sim.clock.id(), planned.work, { signal: never }));
    },
  };
}

it('archives the deployed values of every source while newer ones wait, also for a restored stack', async () => {
  const { rotate, deploy, backUp, restore, readEnvironment } = await deployShop();
  rotate('newer');
  const request = await backUp();
  await deploy();
  expect(await readEnvironment()).toMatchObject(toValues('newer'));
  await restore(request);
  expect(await readEnvironment()).toMatchObject(toValues('old'));
  await restore(await backUp());
  expect(await readEnvironment()).toMatchObject(toValues('old'));
});

it('reads a vault value from the containers if the deploy recorded none', async () => {
  const { world, backUp, restore, readEnvironment } = await deployShop();
  world.sim.deps.state.stack.runningInputs.delete('shop');
  world.secrets.set('stack/shop KEY', 'newer-key');
  await restore(await backUp());
  expect(await readEnvironment()).toMatchObject(toValues('old'));
});
