// The steps that change how the shop's data is protected, and the backups that other steps take.
import { Violation } from '../judges/violation.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { BACKUP_OBSTACLE } from './release.ts';
import { isReady, type Scene, type Step } from './step.ts';

/** Commits the settings of `protect`, which must leave the app running. */
export async function protect({ world, judge, note }: Scene): Promise<void> {
  const app = await judge.identifyApp();
  note(`protect sets ${Object.keys(await world.protect()).join(', ')}`);
  await judge.expectReady();
  if ((await judge.identifyApp()) !== app) throw new Violation('G1', 'the settings of protect have restarted the app');
}

/** After a failed release, the archive has the last version that worked, with the data as it is. */
export async function takeBackup({ model, world, note }: Scene): Promise<void> {
  const { client } = world;
  const release = model.decisions.wanted;
  note(`back up version ${release.version}`);
  if (world.head.release.hasBackupHooks || release.hasBackupHooks) await world.runIn('app', `rm -f ${BACKUP_OBSTACLE}`);
  const orders = [...client.acknowledged];
  const output = await runCommand(world, 'backup', world.stack, '-o', 'json');
  requireSuccess(output);
  const id = /"archive": ?"(\w+)"/.exec(output.out)![1]!;
  model.archive = { id, release, orders, lastOrder: client.lastId };
}

export async function backUp(scene: Scene): Promise<void> {
  await takeBackup(scene);
  await scene.judge.expectCurrent();
}

export const DATA_STEPS: readonly Step[] = [
  {
    name: 'change the protection',
    weight: 5,
    isPossible: isReady,
    async run({ world, judge, note }, choices) {
      const { release } = world.head;
      const change = choices.pick([
        { declaresDatabase: !release.declaresDatabase },
        { safeUpdates: !release.safeUpdates && choices.pick([true, 'when-possible']) },
      ]);
      note(JSON.stringify(change));
      const app = await judge.identifyApp();
      await world.commit({ ...release, ...change }, 'Change the protection');
      await judge.expectReady();
      if ((await judge.identifyApp()) !== app) throw new Violation('G1', 'a setting alone has restarted the app');
    },
  },
];
