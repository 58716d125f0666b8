// The steps in which the operator decides which version runs: freezes, rollbacks, holds, resumes and fixes.
import { Violation } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { backUp } from './data.ts';
import { isDeployable, isDiverted, isReady, type Model, push, type Scene, type Step } from './step.ts';

export const canRollBack = (model: Model): boolean =>
  isReady(model) || model.phase === 'down' || (isDiverted(model) && model.decisions.canGoBack);

/** Deploys a release that works, but that the operator may take back. */
export async function deployRelease(scene: Scene, choices: Choices): Promise<void> {
  const change = choices.pick(['release', 'release with a migration', 'change the app and the database']);
  scene.note(change);
  await push(scene, change);
  await scene.judge.expectReady();
}

/** Makes sure that a stack which follows git has a known version to return to. */
export async function prepareRollback(scene: Scene, choices: Choices): Promise<void> {
  if (isReady(scene.model) && !scene.model.decisions.canGoBack) await deployRelease(scene, choices);
}

export async function rollBack({ model, world, judge, note }: Scene, isHeld: boolean): Promise<void> {
  const { decisions } = model;
  // A second rollback keeps the hold of the first.
  const holds = isHeld || decisions.last === 'held rollback';
  decisions.recordRollback({ isHeld: holds, followsFailure: model.phase === 'down' });
  note(`to version ${decisions.wanted.version}${holds ? ' with --hold' : ''}`);
  requireSuccess(await runCommand(world, 'rollback', world.stack, '--yes', ...(holds ? ['--hold'] : [])));
  model.phase = 'diverted';
  await judge.expectWanted();
}

/** Requires that the stack follows git again, and that a new version passes the gate on its way. */
async function expectGit({ model, world, judge }: Scene): Promise<void> {
  const { commit, release } = world.head;
  const isNew = release.version > judge.lastGood.release.version;
  await judge.expectReady();
  model.phase = 'ready';
  if (isNew && release.safeUpdates && (await world.readStatus())?.lastRehearsal?.revision !== commit)
    throw new Violation('G6', `version ${release.version} was deployed without a rehearsal`);
}

export const REMEDY_STEPS: readonly Step[] = [
  {
    name: 'roll back',
    weight: 20,
    isPossible: canRollBack,
    async run(scene, choices) {
      if (isReady(scene.model) && choices.chance(0.3)) {
        await backUp(scene);
        await deployRelease(scene, choices);
      }
      if (isReady(scene.model) && choices.chance(0.3)) await deployRelease(scene, choices);
      await prepareRollback(scene, choices);
      await rollBack(scene, choices.chance(0.5));
    },
  },
  {
    name: 'release during a freeze',
    weight: 12,
    isPossible: isReady,
    async run(scene, choices) {
      const { model, world, judge } = scene;
      await prepareRollback(scene, choices);
      await push(scene, 'release', { isFrozen: true });
      model.phase = 'diverted';
      await judge.expectSeen(world.head.commit);
      await judge.expectWanted();
    },
  },
  {
    name: 'release that cannot be rolled back',
    weight: 6,
    isPossible: isReady,
    async run(scene, choices) {
      const { world, judge, note } = scene;
      await push(scene, 'release', { uploadFormat: world.head.release.uploadFormat + 1 });
      await judge.expectReady();
      const earlierAlerts = world.alerts.received.length;
      const { code } = await runCommand(world, 'rollback', world.stack, '--yes');
      await judge.expectFailedRollback(code, earlierAlerts);
      const resumes = choices.chance(0.5);
      note(resumes ? 'then resume' : 'then fix');
      if (resumes) requireSuccess(await runCommand(world, 'resume', world.stack));
      else await push(scene, 'release');
      await judge.expectReady();
    },
  },
  {
    name: 'resume',
    weight: 8,
    isCure: true,
    // A resume would only try a commit again that cannot work.
    isPossible: (model, world) => isDiverted(model) && model.decisions.last !== 'git' && isDeployable(world),
    async run(scene) {
      const { model, world, judge } = scene;
      requireSuccess(await runCommand(world, 'resume', world.stack));
      if (!world.head.release.isFrozen) return expectGit(scene);
      model.decisions.last = 'git';
      await judge.expectWanted();
    },
  },
  {
    name: 'push the fix',
    weight: 12,
    isCure: true,
    isPossible: isDiverted,
    async run(scene, choices) {
      const { model, world, judge, note } = scene;
      await push(scene, 'release', { isFrozen: false });
      if (model.decisions.last !== 'held rollback') return expectGit(scene);
      note('which the hold keeps out');
      await judge.expectSeen(world.head.commit);
      await judge.expectWanted();
      if (choices.chance(0.3)) return;
      note('until the resume');
      requireSuccess(await runCommand(world, 'resume', world.stack));
      await expectGit(scene);
    },
  },
];
