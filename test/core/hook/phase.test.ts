import { expect, it } from 'vitest';
import { checkActionPhase } from '../../../src/core/hook/action-phases.ts';
import { type HookPhase, isPrePhase, PHASES } from '../../../src/core/hook/phase.ts';
import { OPERATIONS } from '../../../src/core/spec/kinds/hooks.ts';

it('defines 22 phases: pre and post for ten operations, post_deployed and test', () => {
  const around = OPERATIONS.flatMap((operation) => [`pre_${operation}`, `post_${operation}`]);
  expect(PHASES).toEqual([...around, 'post_deployed', 'test']);
  expect(PHASES).toHaveLength(22);
  expect(PHASES.filter(isPrePhase)).toHaveLength(10);
});

it('rejects exec in phases where the stack may have no containers', () => {
  const without = PHASES.filter((phase) => checkActionPhase(phase, 'job', 'exec') !== null);
  const expected: HookPhase[] = ['pre_install', 'post_uninstall', 'pre_restore', 'pre_recover', 'pre_rollback'];
  expect([...without].sort()).toEqual([...expected].sort());
  expect(PHASES.filter((phase) => checkActionPhase(phase, 'exec', null) !== null)).toEqual(without);
  for (const context of ['container', 'http'])
    for (const phase of PHASES) expect(checkActionPhase(phase, 'job', context), phase).toBeNull();
});
