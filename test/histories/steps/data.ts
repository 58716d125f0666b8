// The steps that copy or lose data: signed moves, a deleted volume, a lost state, and those of restores.ts.
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { findDataMount } from '../judges/records.ts';
import { Violation, waitFor } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { getDataKey, listDataKeys, listServers } from '../model/project.ts';
import { getService } from '../system/engine.ts';
import { findCondition } from '../system/windlass.ts';
import { REMOTE_NODES } from '../system/world.ts';
import { MAX_DISTURBANCES } from './disturbances.ts';
import { runRequest } from './requests.ts';
import { RESTORE_STEPS } from './restores.ts';
import { expectHead, push, requireSuccess, runCommand, type Scene, type Step, saveValues } from './step.ts';

/**
 * Deletes the state directory but for the age key, which the operator keeps. On the controller's own engine, data
 * folders lie in `stacks/`, and stay if there are any: nothing but a restore could bring those back.
 */
async function loseState({ model, world, judge, note }: Scene, choices: Choices): Promise<void> {
  const { windlass } = world;
  judge.records.forgetAllBut(await judge.records.read(judge.running.project));
  const keepsFiles = choices.chance(0.5) || judge.records.hasRecordsBelow(windlass.state);
  note(keepsFiles ? 'all but the deployed files' : 'the whole directory');
  await windlass.kill();
  for (const name of readdirSync(windlass.state))
    if (name !== 'age.key' && !(name === 'stacks' && keepsFiles))
      rmSync(join(windlass.state, name), { recursive: true });
  windlass.start();
  // The new controller does not trust the old one's archives.
  model.backup = null;
}

export const MOVE: Step = {
  name: 'move to another node',
  weight: 14,
  isPossible: (model, { node }) => model.phase === 'ready' && !model.hasMoved && node !== 'local',
  async run(scene, choices) {
    const { model, world, judge, note } = scene;
    const { project } = world.head;
    const [, target] = REMOTE_NODES;
    const oldStack = world.stack;
    model.hasMoved = true;
    const move = ['move', oldStack, '--node', target];
    let obstacle = await runRequest(scene, ...move);
    // The operator gives up the excluded caches, as the message suggests.
    const caches = (project.excludesCache && obstacle?.match(/(?<=--leave ')[^']+\/cache\/\*(?=')/g)) || [];
    if (caches.length > 0) obstacle = await runRequest(scene, ...move, ...caches.flatMap((name) => ['--leave', name]));
    if (obstacle !== null) {
      if (!listDataKeys(project).some((key) => key.startsWith('anonymous')))
        throw new Violation('G5', 'the move stays pending, although all data can move');
      return expectHead(scene);
    }
    world.node = target;
    await judge.check(world.head, { replaced: 'all', operation: 'move' });
    await judge.records.append();
    const losesState = choices.chance(0.5);
    if (losesState) {
      note('lose the state before git names the node');
      await loseState(scene, choices);
      await waitFor('G5', 'the new controller decides about the old copy', async () => {
        await judge.records.checkSingleCopy();
        const status = await world.windlass.readStatus(oldStack);
        return status?.conditions.some(({ type, status }) => type === 'Ready' && status !== 'Unknown');
      });
    }
    await push(scene, { project: { ...project, node: target }, description: `name ${target} in git` });
    await expectHead(scene, losesState ? { replaced: 'all', operation: 'adoption' } : {});
    Object.assign(model, { hasEarlierVersion: false, backup: null });
  },
};

const DELETE_VOLUME: Step = {
  name: 'delete a volume',
  weight: 8,
  isPossible: (model, { head }) =>
    model.phase === 'ready' &&
    model.disturbances < MAX_DISTURBANCES &&
    listServers(head.project).some(({ storage }) => storage?.kind.endsWith('volume')),
  async run(scene, choices) {
    const { model, world, judge, note } = scene;
    const { engine, windlass } = world;
    const owner = choices.pick(
      listServers(world.head.project).filter(({ storage }) => storage?.kind.endsWith('volume')),
    );
    const service = owner.name;
    const container = (await world.listContainers()).find((found) => getService(found) === service)!;
    const volume = findDataMount(container)!.Name;
    if (!volume) return note(`none, because Compose has passed a folder on to ${service}`);
    const isArchived = [...(model.backup?.records.values() ?? [])].some(
      ({ name, key }) => name === volume && key === getDataKey(owner),
    );
    note(`${volume} of ${service}`);
    model.disturbances++;
    // A running controller could mount the volume again before it is deleted.
    await windlass.kill();
    for (const path of [`/containers/${container.Id}?force=1`, `/volumes/${volume}`]) {
      const { status } = await engine.call('DELETE', path);
      if (status >= 300) throw new Error(`the engine answers with ${status} for ${path}`);
    }
    judge.records.noteDeletion(volume);
    windlass.start();
    const status = await judge.waitForStatus('G2', `${volume} is reported`, ({ leftBehind = [] }) =>
      leftBehind.some(({ kind }) => kind === 'vanished'),
    );
    const archive = /--archive (\w+)/.exec(JSON.stringify(status.leftBehind))?.[1];
    if (isArchived && !archive) throw new Violation('G7', `the status names no archive of ${volume}`);
    if (archive && !(await windlass.tryCommand('backups', 'remove', archive, '--yes')).err.includes('ARCHIVE_IN_USE'))
      throw new Violation('G7', `archive ${archive} is not kept for ${volume}`);
    await judge.waitForStatus(
      'G9',
      'the heal is held',
      (now) => findCondition(now, 'Ready')?.reason === 'VolumeChanged',
    );
    if ((await world.listContainers()).some((found) => getService(found) === service))
      throw new Violation('G9', `${service} has started empty`);
    note('held, so acknowledge');
    requireSuccess(await runCommand(world, 'stack', 'acknowledge', world.stack));
    judge.records.noteDeletionResolved();
    await judge.waitForHead();
    // The acknowledgement also covers the data that earlier commits left behind.
    judge.records.forgetAllBut(await judge.records.read(world.head.project));
    await expectHead(scene, { replaced: [service] });
  },
};

export const DATA_STEPS: readonly Step[] = [
  MOVE,
  DELETE_VOLUME,
  ...RESTORE_STEPS,
  {
    name: 'lose the state',
    weight: 3,
    isPossible: (model) => model.phase === 'ready',
    async run(scene, choices) {
      await loseState(scene, choices);
      // The vault was in the state directory.
      if ('vars' in scene.world.declared) {
        await scene.judge.waitForStatus(
          'G6',
          'the lost secret is reported',
          (status) => findCondition(status, 'Ready')?.status === 'False',
        );
        await saveValues(scene);
        await scene.world.windlass.call('POST', `stacks/${scene.world.stack}/reconcile`);
      }
      await expectHead(scene, { replaced: 'all', operation: 'adoption' });
      scene.model.hasEarlierVersion = false;
    },
  },
];
