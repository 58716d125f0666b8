// The steps that change how the shop's data is protected, and the one that restores it.
import { Violation } from '../judges/violation.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { BACKUP_OBSTACLE } from './release.ts';
import { isReady, isServing, pushAny, type Scene, type Step } from './step.ts';

/** Commits the settings of `protect`, which must leave the app running. */
export async function protect({ world, judge, note }: Scene): Promise<void> {
  const app = await judge.identifyApp();
  note(`protect sets ${Object.keys(await world.protect()).join(', ')}`);
  await judge.expectReady();
  if ((await judge.identifyApp()) !== app) throw new Violation('G1', 'the settings of protect have restarted the app');
}

export async function backUp({ model, world, judge, note }: Scene): Promise<void> {
  const { client } = world;
  const release = model.decisions.wanted;
  note(`back up version ${release.version}`);
  await world.runIn('app', `rm -f ${BACKUP_OBSTACLE}`);
  const orders = [...client.acknowledged];
  const output = await runCommand(world, 'backup', world.stack, '-o', 'json');
  requireSuccess(output);
  const id = /"archive": ?"(\w+)"/.exec(output.out)![1]!;
  model.archive = { id, release, orders, lastOrder: client.lastId };
  await judge.expectCurrent();
}

async function restore({ world, judge }: Scene, archive: string): Promise<void> {
  const { windlass, repository } = world;
  const id = `restore-${world.versions.length}`;
  const flags = ['--archive', archive, '--id', id, '--reason', 'a test', '--allow-unknown', '--approve', '--yes'];
  await windlass.runIn(repository.path, 'request', 'restore', world.stack, ...flags);
  world.versions.push({ ...world.head, commit: await repository.readHead() });
  await judge.waitForStatus('G5', 'the restore succeeds', async () => {
    const { snapshot } = (await windlass.call('GET', `requests/${id}`)) ?? {};
    if (snapshot?.state === 'failed') throw new Violation('G5', `the restore failed: ${snapshot.detail}`);
    return snapshot?.state === 'succeeded';
  });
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
  {
    name: 'restore',
    weight: 14,
    isPossible: (model) => isServing(model) && model.decisions.last !== 'restore',
    async run(scene, choices) {
      const { model, world, judge, note } = scene;
      const { client } = world;
      if (!model.archive) {
        await backUp(scene);
        if (isReady(model) && choices.chance(0.5)) await pushAny(scene, choices);
        await judge.expectCurrent();
      }
      const { id, release, orders, lastOrder } = model.archive!;
      note(`to version ${release.version}`);
      await client.stop();
      const lastLostOrder = client.lastId;
      await restore(scene, id);
      model.decisions.recordRestore(release);
      model.phase = 'diverted';
      client.acknowledged.splice(0, Infinity, ...orders);
      await judge.expectWanted();
      for (const kind of ['orders', 'uploads'] as const)
        if ((await client.list(kind)).some((order) => order > lastOrder && order <= lastLostOrder))
          throw new Violation('G7', `the restored ${kind} are not those of the archive`);
    },
  },
];
