// Tells the fix of a stack that is down from other deploys. Only such a fix goes before the work of other stacks.
import type { Condition } from '../../core/status/condition.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { hasRunVersion, isPromotedFrom, returnsPast } from './promotion.ts';

const readHealthy = ({ store }: Dependencies, stack: string): Condition | undefined =>
  store.conditions(stack).find(({ type }) => type === 'Healthy');

export function isDown(deps: Dependencies, stack: string): boolean {
  const healthy = readHealthy(deps, stack);
  return healthy?.status === 'False' && healthy.reason !== 'Stopped';
}

/** The stored health is not enough, because without a controller nobody has looked at the stack since its last deploy. */
export const isFixOfOutage = (deps: Dependencies, { name, applied, health }: EvaluatedStack): boolean =>
  applied !== null && (health.state === 'failed' || isDown(deps, name));

/** Whether the stack works, and no deploy is in the middle of changing it. */
export function isServing(deps: Dependencies, stack: string): boolean {
  const attempt = deps.store.attempt(stack);
  return readHealthy(deps, stack)?.status === 'True' && !(attempt?.touched && attempt.lastFault === null);
}

/** Whether the deploy fixes an outage, and is no release that `provider` must try first. */
export const isUrgentFor = (deps: Dependencies, dependent: EvaluatedStack, provider: string): boolean =>
  isFixOfOutage(deps, dependent) && (!isPromotedFrom(deps, dependent, provider) || hasRunVersion(deps, dependent));

/** Whether a deploy goes ahead although the update of its dependency `provider` is held. */
export const canDoWithDeployed = (deps: Dependencies, dependent: EvaluatedStack, provider: string): boolean =>
  (returnsPast(deps, dependent, provider) || (isUrgentFor(deps, dependent, provider) && isServing(deps, provider))) &&
  dependent.dependencies.every(({ stack, kind }) => stack !== provider || kind === 'declared');
