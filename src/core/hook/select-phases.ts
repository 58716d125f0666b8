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
  /** The unfinished operation that has changed containers, and whether this deploy returns to the state before it. */
  readonly unfinished?: { readonly operation: DeployOperation; readonly isReverted: boolean } | undefined;
  /** The post phases that unfinished operations still owe. */
  readonly owedPhases?: readonly HookPhase[];
  /** The phases for which the stack has actions. */
  readonly declaredPhases?: readonly string[];
  /** Set for a restore that puts data of another version under the deployed one. */
  readonly isMigratingRestore?: boolean;
}

/** Classifies a deploy for its hooks. Drift repair and no-op deploys are `heal`, which has no phases of its own. */
export function classifyDeploy({
  situation,
  isRollback,
  startedAs,
  unfinished,
}: DeployFacts): DeployOperation | 'heal' {
  // An update to the same version, such as a revert in git, may have got stuck. The rollback then replaces that update.
  if (isRollback && startedAs === 'update') return 'rollback';
  // A retry keeps the original operation, because a partial install looks like an update and a converged one looks
  // unchanged.
  if (startedAs) return startedAs;
  if (isRollback) return 'rollback';
  // The diff compares with the applied state, which the containers of an unfinished operation no longer have.
  if (unfinished?.isReverted) return INVERSE_OPERATIONS[unfinished.operation];
  if (unfinished && unfinished.operation !== 'scale' && situation === 'scale') return 'update';
  return situation === 'drift' || situation === 'same' ? 'heal' : situation;
}

const INVERSE_OPERATIONS: Readonly<Record<DeployOperation, DeployOperation>> = {
  install: 'update',
  update: 'rollback',
  scale: 'scale',
  rollback: 'update',
  restore: 'update',
};

export interface DuePhases {
  readonly before: readonly HookPhase[];
  readonly after: readonly HookPhase[];
}

export function listOwnPhases(operation: DeployOperation | 'heal'): DuePhases {
  if (operation === 'heal') return { before: [], after: [] };
  if (operation !== 'install' && operation !== 'update') return selectOperationPhases(operation);
  return { before: [`pre_${operation}`], after: [`post_${operation}`, 'post_deployed'] };
}

/** The deployed version's `post_restore` expects that version's schema, so it follows the migrations. */
export const MIGRATING_RESTORE_PHASES: DuePhases = {
  before: ['pre_restore', 'pre_update'],
  after: ['post_update', 'post_restore', 'post_deployed'],
};

export function selectDeployPhases(facts: DeployFacts): DuePhases {
  const operation = classifyDeploy(facts);
  const own = facts.isMigratingRestore ? MIGRATING_RESTORE_PHASES : listOwnPhases(operation);
  const after = [...new Set([...selectOwedPhases(operation, facts), ...own.after])].sort(
    (left, right) => Number(left === 'post_deployed') - Number(right === 'post_deployed'),
  );
  const isDue = (phase: HookPhase): boolean => !facts.completedPhases.includes(phase);
  return { before: own.before.filter(isDue), after: after.filter(isDue) };
}

/**
 * Selects which of the post phases that unfinished operations owe are run. In a rollback, `post_rollback` takes their
 * place. If the stack has no such hook they remain owed, but one of them may have caused the rollback. A requested or
 * automatic rollback therefore runs only those whose pre phase is declared, to end what that phase began.
 */
function selectOwedPhases(
  operation: DeployOperation | 'heal',
  { owedPhases = [], declaredPhases = [], isRollback }: DeployFacts,
): readonly HookPhase[] {
  if (operation !== 'rollback') return owedPhases;
  if (declaredPhases.includes('post_rollback')) return [];
  return owedPhases.filter((phase) => !isRollback || declaredPhases.includes(phase.replace(/^post_/, 'pre_')));
}

/** Operations other than a deploy. Clone and move run `before` on the source stack and `after` on the target. */
export type NonDeployOperation =
  'uninstall' | 'scale' | 'backup' | 'restore' | 'recover' | 'clone' | 'move' | 'rollback' | 'test';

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
