// The variant that runs fixtures/shop, while a client writes orders through its proxy.
import { join } from 'node:path';
import type { Variant } from '../history.ts';
import type { Choices } from '../model/choices.ts';
import { isProtectedSeed } from '../system/protection.ts';
import { run } from '../system/run.ts';
import { COMMIT_STEPS } from './commits.ts';
import { DATA_STEPS, protect } from './data.ts';
import { Decisions } from './decisions.ts';
import { INCIDENT_STEPS } from './incidents.ts';
import { ShopJudge } from './judge.ts';
import { expectStock, REHEARSAL_STEPS } from './rehearsals.ts';
import { DATA_KEY, type Release, SECRET } from './release.ts';
import { REMEDY_STEPS } from './remedies.ts';
import { RESTORE_STEPS } from './restores.ts';
import { SECRET_STEPS } from './secrets.ts';
import { SLOW_STEPS } from './slow-work.ts';
import { isReady, type Model, type Scene, type Step } from './step.ts';
import { ShopWorld } from './world.ts';

const LENGTH = 3;
/** An incident that is still open may take this many more steps of any kind. After that, only cures follow. */
const OVERTIME = 2;
/** Shorter than the conversion of the database's files, so that an order arrives during it. */
const PAUSE_MS = 1000;

const drawRelease = (choices: Choices): Release => ({
  version: 1,
  schema: 1,
  migration: choices.chance(0.4) ? 'hook' : 'one-shot',
  hasStrictTool: choices.chance(0.7),
  isStartFirst: choices.chance(0.5),
  rollsBack: choices.chance(0.35),
  hasBackupHooks: false,
  declaresDatabase: choices.chance(0.5),
  safeUpdates: choices.pick([false, false, false, false, true, 'when-possible']),
  database: 'db',
  connections: 20,
  format: 1,
  uploadLimit: 1,
  isBuilt: choices.chance(0.25),
  uploadFormat: 1,
  isFrozen: false,
  hasFrequentJob: choices.chance(0.5),
  needsStock: choices.chance(0.5),
  hasSlowTest: false,
  purge: null,
  defect: null,
});

async function startWithCompose({ world, judge }: Scene): Promise<void> {
  const { release } = world.head;
  const compose = (...args: string[]) =>
    run(['docker', 'compose', ...args], join(world.overlay, world.stack), {
      [SECRET]: world.secret,
      [DATA_KEY.variable]: world.key,
    });
  if (release.migration === 'hook') await compose('run', '--rm', 'app', 'sh', 'bin/migrate');
  await compose('up', '--detach');
  await judge.expectService(release);
}

export const SHOP_VARIANT: Variant<Step> = {
  salt: 'shop',
  minLength: LENGTH,
  steps: [
    ...COMMIT_STEPS,
    ...INCIDENT_STEPS,
    ...DATA_STEPS,
    ...REMEDY_STEPS,
    ...SLOW_STEPS,
    ...RESTORE_STEPS,
    ...REHEARSAL_STEPS,
    ...SECRET_STEPS,
  ],
  createRun(seed, note) {
    const world = new ShopWorld();
    const model: Model = { phase: 'ready', incidents: 0, decisions: new Decisions(), archive: null };
    const scene: Scene = { model, world, judge: new ShopJudge(world, model.decisions), note };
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
        if (release.isBuilt) note('built in each deploy');
        if (release.hasStrictTool) note('strict migration tool');
        if (release.hasFrequentJob) note('frequent job');
        if (release.needsStock) note('depends on the second stack');
        if (release.isStartFirst) note('start-first');
        if (release.rollsBack) note('onFailure: rollback');
        if (release.declaresDatabase) note('databases');
        if (release.safeUpdates) note(`safeUpdates: ${release.safeUpdates}`);
        await world.create(release);
        if (isTakeover) await startWithCompose(scene);
        world.windlass.start();
        await whileWriting(scene.judge.expectReady());
        await expectStock(scene);
        if (isProtectedSeed(seed)) await whileWriting(protect(scene));
      },
      allows: (step, done) =>
        (done < LENGTH || (!isReady(model) && (done < LENGTH + OVERTIME || step.isCure === true))) &&
        step.isPossible(model, world),
      async perform(step, choices) {
        await whileWriting(step.run(scene, choices));
        await scene.judge.orders.check();
      },
    };
  },
};
