// The steps that change how the shop's data is protected, and the one that restores it.
import { Violation } from '../judges/violation.ts';
import { requireSuccess, runCommand } from '../steps/step.ts';
import { run } from '../system/run.ts';
import { BACKUP_OBSTACLE } from './release.ts';
import { isReady, pushAny, type Scene, type Step } from './step.ts';

async function backUp({ world }: Scene): Promise<string> {
  const { Id } = (await world.findContainer('app'))!;
  await run(['docker', 'exec', Id, 'rm', '-f', BACKUP_OBSTACLE], world.folder);
  const output = await runCommand(world, 'backup', world.stack, '-o', 'json');
  requireSuccess(output);
  return /"archive": ?"(\w+)"/.exec(output.out)![1]!;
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
    name: 'back up, restore and resume',
    weight: 10,
    isPossible: isReady,
    async run(scene, choices) {
      const { world, judge } = scene;
      const { client } = world;
      const { release } = world.head;
      // An order that arrives during the backup may be in the archive or not.
      const before = client.acknowledged.length;
      const archive = await backUp(scene);
      await client.stop();
      const after = client.acknowledged.length;
      if (choices.chance(0.5)) await pushAny(scene, choices);
      await judge.expectReady();
      await restore(scene, archive);

      const later = client.acknowledged.slice(after);
      client.acknowledged.length = before;
      await judge.expectService(release);
      for (const kind of ['orders', 'uploads'] as const)
        if ((await client.list(kind)).some((id) => later.includes(id)))
          throw new Violation('G6', `the restored ${kind} are not those of the archive`);
      requireSuccess(await runCommand(world, 'resume', world.stack));
      await judge.expectReady();
    },
  },
];
