// Asserts that one kind of drift is detected and repaired.
import { expect } from 'vitest';
import type { Change } from '../../src/core/diff/change.ts';
import { containersOf, type Fleet } from './fleet.ts';

/** Asserts that the plan exits with 2 and contains the expected changes in this order. */
export async function expectPlanned(
  fleet: Fleet,
  project: string,
  expected: readonly Partial<Change>[],
): Promise<void> {
  const plan = await fleet.query('plan', '--detailed-exitcode', '-o', 'json');
  expect(plan.code, plan.out + plan.err).toBe(2);
  const { stacks } = JSON.parse(plan.out) as { stacks: { stack: string; changes: Change[] }[] };
  let remaining = stacks.find(({ stack }) => stack === project)?.changes ?? [];
  for (const fields of expected) {
    expect(remaining).toContainEqual(expect.objectContaining(fields));
    const index = remaining.findIndex(({ repair, service }) => repair === fields.repair && service === fields.service);
    remaining = remaining.slice(index + 1);
  }
}

/**
 * After `act`, the plan has the expected changes, one apply repairs them, and only the `recreated` containers are new.
 */
export async function expectRepaired(
  fleet: Fleet,
  project: string,
  act: () => void,
  expected: readonly Partial<Change>[],
  recreated: readonly string[] = [],
): Promise<void> {
  const before = containersOf(project);
  act();
  await expectPlanned(fleet, project, expected);
  const applied = await fleet.windlass('apply', '--yes');
  expect(applied.code, applied.err).toBe(0);
  const again = await fleet.query('plan', '--detailed-exitcode');
  expect(again.code, again.out).toBe(0);
  const after = containersOf(project);
  expect(Object.keys(after).sort()).toEqual(Object.keys(before).sort());
  const fresh = Object.keys(after).filter((name) => after[name] !== before[name]);
  expect(fresh.sort()).toEqual([...recreated].sort());
}
