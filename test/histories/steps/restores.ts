// The steps that back up and restore a stack, which may be healthy or may crash on its live data.
import { findDataMount, type Sightings } from '../judges/records.ts';
import { Violation, waitFor } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { addRepair } from '../model/edits.ts';
import { getDataKey, listDataKeys, listServers, type Service } from '../model/project.ts';
import { getDamageFile } from '../model/scripts.ts';
import { type Container, getService } from '../system/engine.ts';
import type { World } from '../system/world.ts';
import { MAX_DISTURBANCES } from './disturbances.ts';
import { requireSucceeded, runRequest, runRequestToEnd } from './requests.ts';
import { type Backup, expectHead, type Model, push, type Scene, type Step } from './step.ts';

/** The records that the services saw when they last answered. */
interface LiveData {
  readonly records: Sightings;
  readonly cached: Sightings;
}

interface Crash {
  readonly service: Service;
  readonly container: Container;
  readonly damage: string;
  readonly live: LiveData;
}

const isReadyWithData = (model: Model, { head }: World): boolean =>
  model.phase === 'ready' && listDataKeys(head.project).length > 0;

const hasSameStorage = ({ version }: Backup, { head }: World): boolean =>
  listDataKeys(version.project).join() === listDataKeys(head.project).join();

const listCaptured = (records: Sightings): string => [...records.keys()].sort().join();

async function readLiveData({ world, judge }: Scene): Promise<LiveData> {
  const { project } = world.head;
  return { records: await judge.records.read(project), cached: await judge.records.read(project, 'cache/records') };
}

/** Returns the archive's ID. */
async function createArchive({ windlass, stack }: World): Promise<string> {
  const result = await waitFor('G5', 'the backup gets the lock', async () => {
    const answer = await windlass.call('POST', `stacks/${stack}/backups`);
    return answer?.error?.code !== 'LOCK_HELD' && answer;
  });
  if (result.error) throw new Violation('G5', `the backup failed: ${result.error.message}`);
  return result.archive;
}

async function backUp(scene: Scene): Promise<void> {
  const { model, world, judge } = scene;
  const records = await judge.records.read(world.head.project);
  model.backup = { archive: await createArchive(world), version: world.head, records };
  await expectHead(scene, { operation: 'backup' });
}

/** Restores the last good backup. */
async function restore(scene: Scene, live: LiveData): Promise<void> {
  const { model, world, judge, note } = scene;
  const backup = model.backup!;
  const { archive, version, records } = backup;
  const { project } = world.head;
  note(`the backup of ${version.commit.slice(0, 7)}`);
  model.backup = null;
  const request = ['restore', world.stack, '--archive', archive];
  if (hasSameStorage(backup, world)) requireSucceeded(await runRequestToEnd(scene, ...request));
  else if ((await runRequest(scene, ...request)) !== null) return expectHead(scene);
  await judge.waitForHold();
  const visible = await judge.records.read(version.project);
  if (listCaptured(visible) !== listCaptured(records))
    throw new Violation('G6', `records ${listCaptured(records)} were archived, and ${listCaptured(visible)} restored`);
  const stillCached = await judge.records.read(version.project, 'cache/records');
  for (const [number, { key }] of project.excludesCache ? live.cached : [])
    if (key?.startsWith('volume') && listDataKeys(version.project).includes(key) && !stillCached.has(number))
      throw new Violation('G2', `the restore removed record ${number} from a path that backups exclude`);
  judge.records.noteRestore(records, version.project, live.records);
  await judge.check(version, { replaced: 'all', operation: 'restore' });
  Object.assign(model, { phase: 'restored', hasEarlierVersion: false });
}

/**
 * Damages the data of a service, which then crashes at each start. Unless the last backup holds that data, a good one is
 * taken first. Returns null if no archive can hold the service's data.
 */
async function crashOnData(scene: Scene, choices: Choices): Promise<Crash | null> {
  const { model, world, judge, note } = scene;
  const { project } = world.head;
  const service = choices.pick(listServers(project).filter(({ storage }) => storage));
  const container = (await world.listContainers()).find((found) => getService(found) === service.name)!;
  const { Name, Source } = findDataMount(container)!;
  if (service.storage!.kind === 'anonymous volume' && !Name) {
    note(`none, because Compose has passed a folder on to ${service.name}`);
    return null;
  }
  const archived = model.backup && hasSameStorage(model.backup, world) ? [...model.backup.records.values()] : [];
  if (!archived.some(({ path, key }) => path === Source && key === getDataKey(service))) {
    note('back up');
    await backUp(scene);
    await judge.records.append();
  }
  const live = await readLiveData(scene);
  const damage = String(world.versions.length);
  note(`${service.name} crashes on its data`);
  await world.engine.ask(container, `touch ${getDamageFile(damage)}; exit 1`);
  // The controller tries to heal the service again and again, and each try delays the later heals.
  model.disturbances = MAX_DISTURBANCES;
  await judge.checkCrashed();
  return { service, container, damage, live };
}

/** Restores an archive that has the damage too, so that neither it nor the data that the rollback puts back can start. */
async function failRestore(scene: Scene, { container }: Crash): Promise<void> {
  const { world, judge, note } = scene;
  const archive = await createArchive(world);
  judge.records.appendOnDisk(container, world.head.project);
  note('restore a backup of the damage');
  const { state } = await runRequestToEnd(scene, 'restore', world.stack, '--archive', archive);
  if (state === 'succeeded') throw new Violation('G6', 'the restore succeeded, although a service cannot start');
  await judge.checkCrashed();
}

export const RESTORE_STEPS: readonly Step[] = [
  { name: 'back up', weight: 7, isPossible: isReadyWithData, run: backUp },
  {
    name: 'restore',
    weight: 8,
    isPossible: (model) => model.phase === 'ready' && model.backup !== null,
    run: async (scene) => restore(scene, await readLiveData(scene)),
  },
  {
    name: 'restore a broken stack',
    weight: 3,
    isPossible: isReadyWithData,
    async run(scene, choices) {
      const crash = await crashOnData(scene, choices);
      if (crash) await restore(scene, crash.live);
    },
  },
  {
    name: 'fail to restore a broken stack',
    weight: 3,
    isPossible: isReadyWithData,
    async run(scene, choices) {
      const crash = await crashOnData(scene, choices);
      if (!crash) return;
      await failRestore(scene, crash);
      if (choices.chance(0.5)) return restore(scene, crash.live);
      await push(scene, addRepair(scene.world.head.project, crash.service, crash.damage));
      await expectHead(scene, { replaced: 'all' });
    },
  },
];
