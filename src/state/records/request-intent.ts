// The operation that a claimed request runs.
import type { ClonePlan } from './clone.ts';
import type { RecoverPlan } from './recover.ts';
import type { RestorePlan, UpgradePlan } from './restore-plan.ts';

export interface PurgePlan {
  readonly stack: string;
  /** `node` is set for a volume of a Swarm stack. */
  readonly volumes: readonly { readonly name: string; readonly createdAt: string; readonly node?: string }[];
}

/** The plan is stored before the first change, for crash recovery. It must be plain JSON without secrets. */
export type RequestOperation =
  | { readonly operation: 'purge'; readonly plan: PurgePlan }
  | { readonly operation: 'restore'; readonly plan: RestorePlan }
  | { readonly operation: 'upgrade'; readonly plan: UpgradePlan }
  | { readonly operation: 'recover'; readonly plan: RecoverPlan }
  | { readonly operation: 'clone' | 'move'; readonly plan: ClonePlan };
