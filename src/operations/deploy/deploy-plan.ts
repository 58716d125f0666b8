// Builds the plan of a deploy and its digest.

import { createHash } from 'node:crypto';
import { listDatabases } from '../../core/databases/declared.ts';
import { planDigest } from '../../engine/digest.ts';
import type { PlanData } from '../../engine/plan.ts';
import { findDuePhases, guardsOnlyDatabases, renderPhaseActions } from '../hooks/due-phases.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { DeployTarget } from './deploy-run.ts';

export interface DeployPlan {
  readonly data: PlanData<DeployTarget>;
  /**
   * Covers the desired state, the observed state and the steps. A saved plan is rejected when this digest has changed.
   */
  readonly digest: string;
}

export const DEPLOY_STEPS = [
  'finish-hooks',
  'mint-secrets',
  'pull-images',
  'rehearse',
  'materialize',
  'build-images',
  'back-up',
  'check-databases',
  'pre-hooks',
  'converge',
  'settle',
  'post-hooks',
  'ask',
  'record',
] as const;
export type DeployStepName = (typeof DEPLOY_STEPS)[number];

/**
 * The steps that a dependency layer gets only if one of its stacks may need them, so that the digests of other plans do
 * not depend on them.
 */
const OPTIONAL_STEPS: Readonly<Record<string, (stack: EvaluatedStack) => unknown>> = {
  rehearse: ({ safeguards }) => safeguards,
  'back-up': (evaluated) => evaluated.safeguards ?? guardsOnlyDatabases(evaluated),
  ask: ({ safeguards }) => safeguards,
  'check-databases': ({ stack }) => listDatabases(stack).length > 0,
};

/** Builds a plan with one target per stack and one phase per non-empty dependency layer. It has no side effects. */
export function planDeploy(
  stacks: readonly EvaluatedStack[],
  layers: readonly (readonly string[])[],
  concurrency: number,
): DeployPlan {
  const byName = new Map(stacks.map((evaluated) => [evaluated.name, evaluated]));
  const phases = layers
    .map((layer) => layer.filter((name) => byName.has(name)))
    .filter((layer) => layer.length > 0)
    .map((layer, index) => ({
      name: `layer ${index + 1}`,
      steps: DEPLOY_STEPS.filter(
        (step) => !OPTIONAL_STEPS[step] || layer.some((name) => OPTIONAL_STEPS[step]?.(byName.get(name)!)),
      ),
      concurrency,
      targets: layer.map((name) => {
        const evaluated = byName.get(name)!;
        return {
          id: name,
          payload: {
            stack: name,
            revision: evaluated.snapshot.revision.commit,
            desired: evaluated.resolved.planDigest,
            observed: evaluated.diff.observedDigest,
            ...digestHooks(evaluated),
          },
        };
      }),
    }));
  const data: PlanData<DeployTarget> = { operation: 'deploy', phases };
  const payloads = phases.flatMap((phase) => phase.targets.map((target) => target.payload));
  return {
    data,
    digest: planDigest({
      plan: data,
      desired: payloads.map((payload) => payload.desired),
      observed: payloads.map((payload) => payload.observed),
    }),
  };
}

/** Hooks are not part of the desired state, but they change what a plan does, so its digest covers them. */
function digestHooks(evaluated: EvaluatedStack): { hooks?: string } {
  const { before, after } = findDuePhases(evaluated, evaluated.attempt);
  const hooks = [...before, ...after].map((phase) => [
    phase,
    renderPhaseActions(evaluated.stack, evaluated.snapshot, phase).actions,
  ]);
  if (hooks.every(([, actions]) => actions?.length === 0)) return {};
  return { hooks: createHash('sha256').update(JSON.stringify(hooks)).digest('hex') };
}
