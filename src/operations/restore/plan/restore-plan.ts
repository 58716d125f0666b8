// The request and the plan of a restore.
import type { Desired } from '../../../core/state/desired.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';

export type RestorePlanResult =
  | { readonly kind: 'plan'; readonly plan: RestorePlan; readonly desired: Desired }
  /** The request is valid but cannot run yet. */
  | { readonly kind: 'wait'; readonly why: string };
