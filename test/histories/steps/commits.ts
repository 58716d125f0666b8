// The steps that push commits, good and bad, and those that roll them back.
import { setTimeout as sleep } from 'node:timers/promises';
import { Violation } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import { drawDefect, drawEdit, drawRelease, EDIT_KINDS, type EditKind } from '../model/edits.ts';
import { getService } from '../system/engine.ts';
import { findCondition } from '../system/windlass.ts';
import type { World } from '../system/world.ts';
import { expectHead, type Model, push, requireSuccess, runCommand, type Scene, type Step } from './step.ts';

const EDIT_WEIGHTS: Record<EditKind, number> = { edit: 12, rename: 4, move: 4, add: 3, remove: 3 };
/** The moments after a push at which something else happens. A deploy takes a few seconds. */
const DELAYS_MS = [0, 300, 600, 1000, 1500, 2200];

const isReady = ({ phase }: Model): boolean => phase === 'ready';
const isBroken = ({ phase }: Model): boolean => phase === 'broken';
const isHeld = (model: Model): boolean => !isReady(model) && !isBroken(model);

const pushAnyEdit = (scene: Scene, choices: Choices): Promise<void> =>
  push(scene, drawEdit(scene.world.head.project, choices.pick(EDIT_KINDS), choices));

/** Whether the gate's copy of a service has the healthcheck that never passes, and is waiting for it. */
async function hangsInRehearsal({ engine, name }: World, service: string): Promise<boolean> {
  const copy = (await engine.listContainers(`${name}-drill`)).find((container) => getService(container) === service);
  if (!copy?.Status.includes('starting')) return false;
  const { body } = await engine.call('GET', `/containers/${copy.Id}/json`);
  return JSON.parse(body.toString()).Config?.Healthcheck.Test.includes('false') ?? false;
}

/**
 * Waits until the defect shows. A start that never ends, in the stack or in the gate's copy of it, is no failure before
 * the timeout, but is not Ready either.
 */
async function expectFailure({ model, world, judge }: Scene): Promise<void> {
  const { commit, project } = world.head;
  const { kind, service } = project.defect!;
  const { name } = project.services.find(({ id }) => id === service)!;
  model.phase = 'broken';
  await judge.waitForUpdate('G6', `the defect "${kind}" is reported`, async (status) => {
    const ready = findCondition(status, 'Ready');
    if (ready?.revision === commit && ready.status === 'False') return true;
    if (kind !== 'endless start' || ready?.status === 'True') return false;
    if (world.protection && (await hangsInRehearsal(world, name))) return true;
    const containers = await world.listContainers();
    return containers.some(({ Names, Status }) => Names[0]!.includes(`-${name}-`) && Status.includes('starting'));
  });
}

const editSteps = EDIT_KINDS.map(
  (kind): Step => ({
    name: kind,
    weight: EDIT_WEIGHTS[kind],
    isPossible: isReady,
    async run(scene, choices) {
      await push(scene, drawEdit(scene.world.head.project, kind, choices));
      await expectHead(scene);
    },
  }),
);

export const COMMIT_STEPS: readonly Step[] = [
  ...editSteps,
  {
    name: 'push twice',
    weight: 4,
    isPossible: isReady,
    async run(scene, choices) {
      const { project } = scene.world.head;
      await pushAnyEdit(scene, choices);
      await sleep(choices.pick(DELAYS_MS));
      if (choices.chance(0.3)) await push(scene, { project, description: 'revert' });
      else await pushAnyEdit(scene, choices);
      await expectHead(scene);
    },
  },
  {
    name: 'break',
    weight: 10,
    isPossible: isReady,
    async run(scene, choices) {
      let { project } = scene.world.head;
      if (choices.chance(0.6)) {
        const edited = drawEdit(project, choices.pick(EDIT_KINDS), choices);
        scene.note(edited.description);
        project = edited.project;
      }
      await push(scene, drawDefect(project, choices));
      await expectFailure(scene);
      if (await scene.judge.checkHeldByGate()) scene.note('held by the gate');
    },
  },
  {
    name: 'edit while broken',
    weight: 3,
    isPossible: isBroken,
    async run(scene, choices) {
      await pushAnyEdit(scene, choices);
      await expectFailure(scene);
    },
  },
  {
    name: 'fix',
    weight: 12,
    isPossible: isBroken,
    async run(scene) {
      await push(scene, { project: { ...scene.world.head.project, defect: null }, description: 'remove the defect' });
      await expectHead(scene);
    },
  },
  {
    name: 'revert',
    weight: 12,
    isPossible: isBroken,
    async run(scene) {
      await push(scene, { project: scene.judge.running.project, description: 'return to the last good commit' });
      await expectHead(scene);
    },
  },
  {
    name: 'kill the controller',
    weight: 4,
    isPossible: (model) => !isHeld(model),
    async run(scene, choices) {
      const { model, world, note } = scene;
      if (isReady(model)) await pushAnyEdit(scene, choices);
      const delayMs = choices.pick(DELAYS_MS);
      note(`after ${delayMs} ms`);
      await sleep(delayMs);
      await world.windlass.kill();
      world.windlass.start();
      await (isBroken(model) ? expectFailure(scene) : expectHead(scene));
    },
  },
  {
    name: 'roll back',
    weight: 5,
    isPossible: (model) => isReady(model) && model.hasEarlierVersion,
    async run(scene) {
      const { model, world, judge, note } = scene;
      requireSuccess(await runCommand(world, 'rollback', world.stack, '--yes'));
      const { applied } = await judge.waitForHold();
      const version = world.versions.find(({ commit }) => commit === applied?.revision);
      if (!version || version.project.defect)
        throw new Violation('G6', `${applied?.revision} was never a good version`);
      note(`to ${version.commit.slice(0, 7)}`);
      await judge.check(version);
      model.phase = 'rolled back';
    },
  },
  {
    name: 'resume',
    weight: 14,
    isPossible: isHeld,
    async run(scene) {
      requireSuccess(await runCommand(scene.world, 'resume', scene.world.stack));
      await expectHead(scene);
    },
  },
  {
    name: 'push to a held stack',
    weight: 7,
    isPossible: isHeld,
    async run(scene, choices) {
      await push(scene, drawRelease(scene.world.head.project, choices));
      await expectHead(scene);
    },
  },
];
