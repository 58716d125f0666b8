// The steps that rotate the shop's secret, which must reach the version that runs, and the key that its data depends on.

import { requireSuccess, runCommand } from '../steps/step.ts';
import { takeBackup } from './data.ts';
import { DATA_KEY, ENCRYPT } from './release.ts';
import { prepareRollback, rollBack } from './remedies.ts';
import { restore } from './restores.ts';
import { isReady, isServing, type Scene, type Step } from './step.ts';

/** The backup is taken while the new key waits to be deployed, so its data can only be read with the old key. */
async function restoreAcrossKeyChange(scene: Scene): Promise<void> {
  const { world, judge } = scene;
  requireSuccess(await runCommand(world, 'suspend', world.stack));
  await world.rotateKey();
  await takeBackup(scene);
  requireSuccess(await runCommand(world, 'resume', world.stack));
  await judge.waitForStatus('G1', 'the app gets the new key, and encrypts its uploads with it', () =>
    world.runIn('app', `[ $${DATA_KEY.variable} = ${world.key} ] && ${ENCRYPT}`).then(
      () => true,
      () => false,
    ),
  );
  await judge.expectReady();
  await restore(scene);
}

export const SECRET_STEPS: readonly Step[] = [
  { name: 'restore across a change of the key', weight: 25, isPossible: isReady, run: restoreAcrossKeyChange },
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
