// The steps that push commits to the shop, good and bad, and those that take them back.
import type { Choices } from '../model/choices.ts';
import type { Defect, Release } from './release.ts';
import { rollBack } from './remedies.ts';
import {
  CHANGES,
  type Change,
  isDeployable,
  isReady,
  isServing,
  push,
  pushAny,
  type Scene,
  type Step,
  waitForMoment,
} from './step.ts';

const WEIGHTS: Partial<Record<Change, number>> = { 'release with a migration': 7, 'convert the database files': 5 };

/** The commits in which each defect may arrive. Only the gate can contain a destructive migration. */
const DEFECTS: Record<
  Exclude<Defect, 'destructive migration'>,
  { readonly weight: number; readonly changes: readonly Change[] }
> = {
  'failing migration': { weight: 4, changes: ['release with a migration', 'change the app and the database'] },
  'crashing app': { weight: 5, changes: ['release', 'release with a migration'] },
  'crashing worker': { weight: 1, changes: ['release', 'release with a migration'] },
  'database typo': { weight: 5, changes: ['tune the database', 'change the app and the database'] },
  'proxy typo': { weight: 1, changes: ['edit the proxy'] },
  'failing conversion': { weight: 2, changes: ['convert the database files'] },
  'failing build': { weight: 1, changes: ['change the app and the database'] },
  'invalid file': { weight: 1, changes: ['release'] },
};

/** Pushes a release that migrates the data and then crashes. It skips the gate, which would hold it. */
export async function breakRelease(scene: Scene, choices: Choices, more: Partial<Release> = {}): Promise<void> {
  const { model, world, judge, note } = scene;
  // A backup in maintenance mode needs the app.
  const defect = world.head.release.hasBackupHooks || choices.chance(0.4) ? 'crashing worker' : 'crashing app';
  const oldApp = await judge.identifyApp();
  note(defect);
  await push(scene, 'release with a migration', { defect, safeUpdates: false, ...more });
  model.phase = (await judge.expectFailure(oldApp)) ? 'contained' : 'down';
}

export async function fix({ model, world, judge }: Scene, more: Partial<Release> = {}): Promise<void> {
  await world.commit({ ...world.head.release, defect: null, ...more }, 'fix');
  await judge.expectReady();
  model.phase = 'ready';
}

const changeSteps = (Object.keys(CHANGES) as Change[]).map(
  (change): Step => ({
    name: change,
    weight: WEIGHTS[change] ?? 2,
    isPossible: isReady,
    async run(scene) {
      await push(scene, change);
      await scene.judge.expectReady();
    },
  }),
);

const defectSteps = Object.entries(DEFECTS).map(
  ([defect, { weight, changes }]): Step => ({
    name: defect,
    weight,
    isPossible: (model, { head }) => isReady(model) && (defect !== 'failing build' || head.release.isBuilt),
    async run(scene, choices) {
      const { model, judge, note } = scene;
      const change = choices.pick(changes);
      const oldApp = await judge.identifyApp();
      note(change);
      await push(scene, change, { defect: defect as Defect });
      model.phase = (await judge.expectFailure(oldApp)) ? 'contained' : 'down';
    },
  }),
);

const cureSteps = ['fix', 'revert'].map(
  (name): Step => ({
    name,
    weight: name === 'fix' ? 12 : 6,
    isCure: true,
    isPossible: (model) => !isServing(model),
    async run(scene) {
      const { model, world, judge, note } = scene;
      await judge.requireLimitedAttempts();
      await world.commit(name === 'fix' ? { ...world.head.release, defect: null } : judge.lastGood.release, name);
      if (!isDeployable(world) && (await judge.isRefusedByOldTool())) {
        note('which the old migration tool refuses, so roll back');
        model.phase = 'down';
        return rollBack(scene, false);
      }
      await judge.expectReady();
      model.phase = 'ready';
    },
  }),
);

export const COMMIT_STEPS: readonly Step[] = [
  ...changeSteps,
  ...defectSteps,
  ...cureSteps,
  {
    name: 'push twice',
    weight: 3,
    isPossible: isReady,
    async run(scene, choices) {
      await pushAny(scene, choices);
      await waitForMoment(scene, choices);
      await push(scene, 'release with a migration');
      await scene.judge.expectReady();
    },
  },
];
