// The step that rotates the shop's secret, which must reach the version that runs, and bring no other.
import { requireSuccess, runCommand } from '../steps/step.ts';
import { prepareRollback, rollBack } from './remedies.ts';
import { isReady, isServing, type Step } from './step.ts';

export const SECRET_STEPS: readonly Step[] = [
  {
    name: 'rotate the secret',
    weight: 18,
    isPossible: isServing,
    async run(scene, choices) {
      const { model, world, judge } = scene;
      if (isReady(model) && choices.chance(0.6)) {
        await prepareRollback(scene, choices);
        await rollBack(scene, choices.chance(0.3));
      }
      await world.rotateSecret();
      requireSuccess(await runCommand(world, 'reconcile', world.stack));
      // A freeze and the hold of a restore keep the new value waiting.
      if (!world.head.release.isFrozen && model.decisions.last !== 'restore') await judge.expectSecret();
      // The value may reach the right version first, and bring the rejected one only in the following reconcile.
      if (!isReady(model)) await judge.expectCurrent();
      await judge.expectCurrent();
    },
  },
];
