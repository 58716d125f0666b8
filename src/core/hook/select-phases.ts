// Decides which hook phases an operation runs. Hook actions such as `scale` and `backup` never trigger further hooks.
import type { Situation } from '../diff/change.ts';
import type { HookPhase } from './phase.ts';

export type DeployOperation = 'install' | 'update' | 'scale' | 'rollback' | 'restore';

export interface DeployFacts {
  /** The diff's classification of the whole stack. */
  readonly situation: Situation;
  /** True while an older revision still has to be deployed in place of one that was rolled back. */
  readonly isRollback: boolean;
  /** The operation of an unfinished or failed attempt at the same digest, or null if there is none. */
  readonly startedAs: DeployOperation | 'heal' | null;
  /** The phases that the earlier attempt completed. */
  readonly completedPhases: readonly HookPhase[];
}

/** Classifies a deploy for its hooks. Drift repair and no-op deploys are `heal`, which runs no hooks. */
export function classifyDeploy({ situation, isRollback, startedAs: begun }: DeployFacts): DeployOperation | 'heal' {
  // A retry keeps the original operation, because a partial install looks like an update and a converged one looks
  // unchanged.
  if (begun) return begun;
  if (isRollback) return 'rollback';
  return situation === 'drift' || situation === 'same' ? 'heal' : situation;
}

export interface DuePhases {
  readonly before: readonly HookPhase[];
  readonly after: readonly HookPhase[];
}

export function selectDeployPhases(facts: DeployFacts): DuePhases {
  const operation = classifyDeploy(facts);
  if (operation === 'heal') return { before: [], after: [] };
  const due = (phases: readonly HookPhase[]) => phases.filter((phase) => !facts.completedPhases.includes(phase));
  if (operation === 'restore') {
    const { before, after } = selectOperationPhases('restore');
    return { before: due(before), after: due(after) };
  }
  const deploys = operation === 'install' || operation === 'update';
  return {
    before: due([`pre_${operation}`]),
    after: due(deploys ? [`post_${operation}`, 'post_deployed'] : [`post_${operation}`]),
  };
}

/** Operations other than a deploy. Clone and move run `before` on the source stack and `after` on the target. */
export type NonDeployOperation =
  | 'uninstall'
  | 'scale'
  | 'backup'
  | 'restore'
  | 'recover'
  | 'clone'
  | 'move'
  | 'rollback'
  | 'test';

export function selectOperationPhases(operation: NonDeployOperation): DuePhases {
  switch (operation) {
    case 'restore':
      // Install and update hooks do not run, because the restored data determines what needs setting up.
      return { before: ['pre_restore'], after: ['post_restore', 'post_deployed'] };
    case 'test':
      return { before: [], after: ['test'] };
    default:
      return { before: [`pre_${operation}`], after: [`post_${operation}`] };
  }
}
