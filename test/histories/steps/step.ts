// What the steps of a history share: the model that decides which may come next, and the ends that several have.
import type { Circumstances, Judge } from '../judges/judge.ts';
import type { Sightings } from '../judges/records.ts';
import { Violation, waitFor } from '../judges/violation.ts';
import type { Choices } from '../model/choices.ts';
import type { Edited } from '../model/edits.ts';
import type { Output } from '../system/run.ts';
import type { Version, World } from '../system/world.ts';

export interface Backup {
  readonly archive: string;
  readonly version: Version;
  readonly records: Sightings;
}

export interface Model {
  phase: 'ready' | 'broken' | 'rolled back' | 'restored';
  /** Whether this state directory has deployed a version before the running one. */
  hasEarlierVersion: boolean;
  disturbances: number;
  backup: Backup | null;
  hasMoved: boolean;
}

export interface Scene {
  readonly model: Model;
  readonly world: World;
  readonly judge: Judge;
  /** Adds to the step's line in the printed history. */
  note(text: string): void;
}

export interface Step {
  readonly name: string;
  readonly weight: number;
  isPossible(model: Model, world: World): boolean;
  run(scene: Scene, choices: Choices): Promise<void>;
}

const LOCK_HELD = 6;

export async function push({ world, note }: Scene, { project, description }: Edited): Promise<void> {
  note(description);
  await world.commit(project, description);
}

/** Expects the newest commit to run. If it is refused for the sake of data, the operator takes it back. */
export async function expectHead(scene: Scene, circumstances: Circumstances = {}): Promise<void> {
  const { model, world, judge } = scene;
  const before = judge.running;
  if ((await judge.waitForHead()) === 'refused') {
    await push(scene, { project: before.project, description: 'refused, so revert' });
    if ((await judge.waitForHead()) === 'refused') throw new Violation('G5', 'the revert is refused too');
  }
  const isNew = await judge.check(world.head, circumstances);
  model.hasEarlierVersion ||= isNew && model.phase === 'ready';
  model.phase = 'ready';
}

/** Commits the settings of `protect`, which must leave every container as it is. */
export async function protect({ world, judge, note }: Scene): Promise<void> {
  await world.protect();
  note(`protect sets ${Object.keys(world.protection!).join(', ')}`);
  await judge.waitForHead();
  await judge.check(world.head);
}

/** Runs a command on the controller's host, and repeats it while the controller has locked the stack. */
export function runCommand({ windlass }: Pick<World, 'windlass'>, ...args: readonly string[]): Promise<Output> {
  return waitFor('G5', `windlass ${args[0]} gets the stack's lock`, async () => {
    const output = await windlass.tryCommand(...args);
    return output.code !== LOCK_HELD && output;
  });
}

export function requireSuccess({ code, out, err }: Output): void {
  if (code !== 0) throw new Violation('G5', `the command exited with ${code}:\n${out}${err}`);
}

/** Saves the variables that only the containers have, and declares what the command asks for in the next commit. */
export async function saveValues({ world, note }: Scene): Promise<void> {
  const output = await runCommand(world, 'stack', 'save-values', world.stack, '-o', 'json');
  requireSuccess(output);
  const { saved, vars } = JSON.parse(output.out);
  note(`save the values to the ${saved[0]?.to}`);
  if (Object.keys(vars).length > 0) world.declared = { ...world.declared, vars };
}
