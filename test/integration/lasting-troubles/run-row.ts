// Runs one row of the table: starts the trouble, tries the operation, follows the messages, and judges the end.
import { expect } from 'vitest';
import { HOOK_RECORD, POISON } from './application.ts';
import { listLostRecords } from './lost-records.ts';
import type { Operation } from './operations.ts';
import { Operator } from './operator.ts';
import { Scene } from './scene.ts';
import { crashOnLiveData, TROUBLES, type Trouble, type TroubleName } from './troubles.ts';

/** What becomes of the first try. A row that expects `stops` proves that its trouble is really in the way. */
export type FirstTry = 'works' | 'stops';
export type Row = readonly [trouble: TroubleName, firstTry: FirstTry];

/** Deploys the stack, and gives it one record in a good archive and one in no archive. */
async function setUp(scene: Scene, operation: Operation, trouble: Trouble): Promise<void> {
  scene.own(scene.name);
  await scene.fleet.initTrust();
  operation.declare?.(scene);
  trouble.declare?.(scene, operation);
  scene.push('Add the stack');
  await scene.fleet.succeed('apply', '--yes');
  await operation.prepare?.(scene);
  scene.write();
  // No backup can succeed under a failing hook of its own.
  if (!scene.declared.failingPhases?.includes('post_backup')) await scene.backUp();
  scene.write();
  expect(scene.records).toHaveLength(2);
}

/** People restore a stack because it is broken, so the previous version cannot start if the restore is rolled back. */
function damageLiveData(scene: Scene): void {
  scene.original.removeFile(scene.records[0]!);
  const isBroken = scene.declared.device !== undefined || scene.original.listStored().includes(POISON);
  if (!isBroken) crashOnLiveData(scene);
}

export async function runRow(operation: Operation, [name, firstTry]: Row): Promise<void> {
  const trouble: Trouble = TROUBLES[name];
  const scene = new Scene();
  await setUp(scene, operation, trouble);
  await trouble.start?.(scene, operation);
  scene.write();
  if (operation.replacesData) damageLiveData(scene);

  const operator = new Operator(scene, operation, trouble);
  await operator.attempt();
  let hasWorked = await operation.hasWorked(scene);
  expect.soft(hasWorked ? 'works' : 'stops', 'the first try').toBe(firstTry);
  // This hook has run on the restored data, which the rollback has taken out of use.
  if (scene.declared.failingPhases?.includes('post_restore')) scene.records.push(HOOK_RECORD);
  while (!hasWorked) {
    scene.write();
    expect(await operator.goOn(), 'the messages have a step towards the operation').toBe(true);
    hasWorked = await operation.hasWorked(scene);
  }
  await operation.finish?.(scene);
  for (const copy of scene.copies.slice(operation.retiresOriginal ? 1 : 0))
    while (!(await scene.isReady(copy)))
      expect(await operator.repair(), 'the messages have a step towards a Ready stack').toBe(true);

  const served = scene.copies.at(-1)!.listServed();
  expect(served).toContain(scene.records[0]);
  if (operation.replacesData || trouble.spoilsArchive) expect(served).not.toContain(POISON);
  // Only an archive may take the place of newer records.
  else expect(served).toEqual(expect.arrayContaining(scene.records.filter((record) => record !== HOOK_RECORD)));
  expect(await listLostRecords(scene)).toEqual([]);
}
