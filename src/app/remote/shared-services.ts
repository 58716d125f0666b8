// The services that both `App` and the client of a remote controller provide. A command that uses only these
// works with `--server`.
import type { App } from '../app.ts';
import type { Detailed } from '../call.ts';
import type { DiffInput, DiffResult } from '../deployments/diff.ts';
import type { PlanResult } from '../deployments/plan-result.ts';
import type { PlanInput } from '../deployments/preview.ts';
import type { SavedPlan } from '../deployments/saved-plan.ts';
import type { Suspension } from '../stacks/holds.ts';
import type { SharedDiffDetails, SharedPlanDetails } from './details.ts';

export interface SuspendDetails {
  readonly activeRun: { readonly operation: string } | null;
}

export interface SharedServices {
  readonly stacks: Pick<
    App['stacks'],
    | 'list'
    | 'get'
    | 'wait'
    | 'history'
    | 'events'
    | 'followEvents'
    | 'logs'
    | 'resume'
    | 'restart'
    | 'cancel'
    | 'acknowledge'
    | 'resolveAddress'
  > & { suspend(input: Suspension): Promise<Detailed<Suspension, SuspendDetails>> };
  readonly deployments: Pick<App['deployments'], 'reconcile' | 'rollback' | 'awaitRollback'> & {
    /** Only a local plan can be saved. */
    plan(input: PlanInput): Promise<Detailed<PlanResult, SharedPlanDetails & { readonly saved?: SavedPlan }>>;
    diff(input: DiffInput): Promise<Detailed<DiffResult, SharedDiffDetails>>;
  };
  readonly hooks: Pick<App['hooks'], 'show' | 'graph' | 'logs'>;
  readonly jobs: Pick<App['jobs'], 'run' | 'log'>;
  readonly backups: Pick<App['backups'], 'create' | 'list' | 'coverage' | 'show' | 'replicas'>;
  readonly requests: Pick<App['requests'], 'list' | 'receipt'>;
  readonly trust: Pick<App['trust'], 'checkTip'>;
  readonly nodes: Pick<App['nodes'], 'list'>;
  readonly system: Pick<App['system'], 'nowMs'> & { controller(): Promise<object | null> };
}
