// The variant that runs fixtures/shop, while a client writes orders through its proxy.
import { join } from 'node:path';
import type { Variant } from '../history.ts';
import type { Choices } from '../model/choices.ts';
import { run } from '../system/run.ts';
import { COMMIT_STEPS } from './commits.ts';
import { DATA_STEPS } from './data.ts';
import { INCIDENT_STEPS } from './incidents.ts';
import { ShopJudge } from './judge.ts';
import type { Release } from './release.ts';
import { isReady, type Scene, type Step } from './step.ts';
import { ShopWorld } from './world.ts';

const LENGTH = 5;
/** Shorter than the conversion of the database's files, so that an order arrives during it. */
const PAUSE_MS = 1000;

const drawRelease = (choices: Choices): Release => ({
  version: 1,
  schema: 1,
  migration: choices.chance(0.6) ? 'hook' : 'one-shot',
  isStartFirst: choices.chance(0.5),
  rollsBack: choices.chance(0.35),
  hasBackupHooks: false,
  declaresDatabase: choices.chance(0.5),
  safeUpdates: choices.pick([false, false, true, 'when-possible']),
  database: 'db',
  connections: 20,
  format: 1,
  uploadLimit: 1,
  defect: null,
});

async function startWithCompose({ world, judge }: Scene): Promise<void> {
  const { release } = world.head;
  const compose = (...args: string[]) => run(['docker', 'compose', ...args], join(world.overlay, world.stack));
  if (release.migration === 'hook') await compose('run', '--rm', 'app', 'sh', 'bin/migrate');
  await compose('up', '--detach');
  await judge.expectService(release);
}

export const SHOP_VARIANT: Variant<Step> = {
  salt: 'shop',
  minLength: LENGTH,
  steps: [...COMMIT_STEPS, ...INCIDENT_STEPS, ...DATA_STEPS],
  createRun(seed, note) {
    const world = new ShopWorld();
    const scene: Scene = { model: { phase: 'ready', incidents: 0 }, world, judge: new ShopJudge(world), note };
    const isTakeover = seed % 2 === 0;
    const whileWriting = (work: Promise<void>): Promise<void> => {
      world.client.start(PAUSE_MS);
      return work.finally(() => world.client.stop());
    };
    return {
      world,
      startName: isTakeover ? 'take over the shop' : 'install the shop',
      async start(choices) {
        const release = drawRelease(choices);
        note(`migrations in a ${release.migration}`);
        if (release.isStartFirst) note('start-first');
        if (release.rollsBack) note('onFailure: rollback');
        if (release.declaresDatabase) note('databases');
        if (release.safeUpdates) note(`safeUpdates: ${release.safeUpdates}`);
        await world.create(release);
        if (isTakeover) await startWithCompose(scene);
        world.windlass.start();
        await whileWriting(scene.judge.expectReady());
      },
      allows: (step, done) => (done < LENGTH || !isReady(scene.model)) && step.isPossible(scene.model),
      perform: (step, choices) => whileWriting(step.run(scene, choices)),
    };
  },
};
