// The steps that restore the shop, also after a failed release, and the one whose restore fails when it already serves.
import { Violation } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { breakRelease, fix } from './commits.ts';
import { backUp, takeBackup } from './data.ts';
import { PARTS } from './orders.ts';
import { RESTORE_HOOK, SLOW_RESTORE } from './release.ts';
import { isReady, isServing, push, pushAny, type Scene, type Step } from './step.ts';

/** Requests the restore of the model's archive. */
async function requestRestore({ model, world, note }: Scene, ...options: readonly string[]): Promise<void> {
  const { windlass, repository } = world;
  const { id: archive, release } = model.archive!;
  note(`restore version ${release.version}`);
  const id = `restore-${world.versions.length}`;
  const flags = ['--archive', archive, '--id', id, '--reason', 'a test', '--allow-unknown', '--approve', '--yes'];
  await windlass.runIn(repository.path, 'request', 'restore', world.stack, ...flags, ...options);
  world.versions.push({ ...world.head, commit: await repository.readHead() });
  world.restores.push(id);
}

/** Waits for `test`, and requires that the newest restore does not end in the state `wrong` meanwhile. */
async function waitForRestore(
  { world, judge }: Scene,
  expectation: string,
  wrong: RegExp,
  test: (state: string) => boolean | Promise<boolean>,
): Promise<void> {
  await judge.waitForStatus('G5', expectation, async () => {
    const { snapshot } = (await world.windlass.call('GET', `requests/${world.restores.at(-1)}`)) ?? {};
    if (wrong.test(snapshot?.state))
      throw new Violation('G7', `expected that ${expectation}, but it has ${snapshot.state}: ${snapshot.detail}`);
    return test(snapshot?.state);
  });
}

export async function restore(scene: Scene): Promise<void> {
  const { model, world, judge } = scene;
  const { client } = world;
  const { release, orders, lastOrder } = model.archive!;
  const lastReplacedOrder = client.lastId;
  await requestRestore(scene);
  await waitForRestore(scene, 'the restore succeeds', /failed/, (state) => state === 'succeeded');
  await client.stop();
  judge.orders.displaceAllBut(orders);
  model.decisions.recordRestore(release);
  model.phase = 'diverted';
  await judge.expectWanted();
  for (const part of PARTS)
    if ((await client.list(part)).some((order) => order > lastOrder && order <= lastReplacedOrder))
      throw new Violation('G7', `the restored ${part} are not those of the archive`);
}

/** The app refuses to start on the archived schema, so it serves only if the restore has migrated the rows. */
async function restoreAcrossMigration(scene: Scene): Promise<void> {
  const { model, world, judge } = scene;
  const { client } = world;
  await takeBackup(scene);
  await push(scene, 'release with a migration');
  await judge.expectReady();
  const { orders, lastOrder } = model.archive!;
  const lastReplacedOrder = client.lastId;
  await requestRestore(scene, '--only', world.head.release.database);
  await waitForRestore(scene, 'the restore succeeds', /failed/, (state) => state === 'succeeded');
  await client.stop();
  const uploaded = [...client.acknowledged];
  judge.orders.displaceAllBut(orders);
  await judge.expectReady();
  const uploads = await client.list('uploads');
  if (uploaded.some((order) => !uploads.includes(order)))
    throw new Violation('G2', 'the restore of the database has taken uploads back');
  if ((await client.list('orders')).some((order) => order > lastOrder && order <= lastReplacedOrder))
    throw new Violation('G7', 'the restored orders are not those of the archive');
}

async function failLate(scene: Scene, choices: Choices): Promise<void> {
  const { model, world, judge, note } = scene;
  const { client } = world;
  // The hook's obstacle lies in the proxy's container, which an archive with another proxy would replace.
  if (model.archive?.release.uploadLimit !== model.decisions.wanted.uploadLimit) {
    await backUp(scene);
    if (isReady(model) && choices.chance(0.4)) {
      await push(scene, 'release with a migration');
      await judge.expectReady();
    }
  }
  await world.runIn('proxy', `rm -f ${RESTORE_HOOK.begun} ${RESTORE_HOOK.fail}; touch ${SLOW_RESTORE}`);
  const earlier = [...client.acknowledged];
  await requestRestore(scene);
  await waitForRestore(scene, 'the restore reaches its last hook', /failed|succeeded/, async () =>
    world.hasFile(await world.findContainer('proxy'), RESTORE_HOOK.begun),
  );
  await judge.waitForStatus('G6', 'the restored shop takes an order', () => client.write());
  await world.runIn('proxy', `touch ${RESTORE_HOOK.fail}`);
  if (choices.chance(0.3)) {
    note('kill the controller while it undoes the restore');
    await waitForRestore(scene, 'the restore is undone', /succeeded/, async (state) => {
      return state === 'failed' || (await world.findContainer('app'))?.State !== 'running';
    });
    await world.windlass.kill();
    world.windlass.start();
  }
  await waitForRestore(scene, 'the restore fails', /succeeded/, (state) => state === 'failed');
  await client.stop();
  judge.orders.displaceAllBut(earlier);
  await judge.expectCurrent();
  await world.runIn('proxy', `rm -f ${SLOW_RESTORE}`);
}

async function backUpFailedRelease(scene: Scene, choices: Choices): Promise<void> {
  const { judge, note } = scene;
  await breakRelease(scene, choices);
  await takeBackup(scene);
  const sequel = choices.pick(['restore', 'fix and restore', 'hasty fix']);
  note(sequel);
  if (sequel === 'hasty fix') {
    const safeUpdates = choices.pick(['when-possible', true]);
    await push(scene, 'release with a migration', { defect: 'destructive migration', safeUpdates });
    await judge.expectFailedRehearsal();
    return;
  }
  if (sequel === 'fix and restore') await fix(scene, { safeUpdates: judge.lastGood.release.safeUpdates });
  await restore(scene);
}

export const RESTORE_STEPS: readonly Step[] = [
  {
    name: 'restore',
    weight: 12,
    isPossible: (model) => isServing(model) && model.decisions.last !== 'restore',
    async run(scene, choices) {
      const { model, judge } = scene;
      if (!model.archive) {
        await backUp(scene);
        if (isReady(model) && choices.chance(0.5)) await pushAny(scene, choices);
        await judge.expectCurrent();
      }
      await restore(scene);
    },
  },
  { name: 'restore the database across a migration', weight: 25, isPossible: isReady, run: restoreAcrossMigration },
  { name: 'restore that fails late', weight: 14, isPossible: isServing, run: failLate },
  { name: 'back up a failed release', weight: 18, isPossible: isReady, run: backUpFailedRelease },
];
