// Records what a saved plan was based on, so that the refusal of a stale plan can name what changed.
import { createHash } from 'node:crypto';
import { listProjectContainers } from '../../core/diff/containers.ts';
import { formatChange } from '../../core/plan/format.ts';
import type { EvaluatedStack } from '../../operations/resolve/evaluated-stack.ts';
import type { PlanView } from './plan.ts';

interface StackBasis {
  readonly stack: string;
  readonly desired: string;
  readonly observed: string;
  readonly containers: readonly { readonly name: string; readonly state: string; readonly digest: string }[];
}

export interface PlanBasis {
  readonly deploy: readonly StackBasis[];
  readonly uninstall: readonly string[];
}

export interface StalePart {
  readonly stack: string;
  readonly reason: string;
}

/** Validates a `PlanBasis`, because it comes from the file of a saved plan, which the operator may have edited. */
function isPlanBasis(value: unknown): value is PlanBasis {
  const { deploy, uninstall } = (value ?? {}) as Partial<PlanBasis>;
  const hasContainers = (stack: Partial<StackBasis> | null): boolean =>
    Array.isArray(stack?.containers) && stack.containers.every((container) => typeof container?.name === 'string');
  return Array.isArray(uninstall) && Array.isArray(deploy) && deploy.every(hasContainers);
}

export const recordPlanBasis = ({ work, prunePlan }: PlanView): PlanBasis => ({
  deploy: work.map(recordStackBasis),
  uninstall: prunePlan.removable.map(({ stack }) => stack),
});

function recordStackBasis({ name, resolved, diff, index }: EvaluatedStack): StackBasis {
  return {
    stack: name,
    desired: resolved.planDigest,
    observed: diff.observedDigest,
    containers: listProjectContainers(index, resolved.desired.project).map(({ id, name, state, networks }) => ({
      name,
      state,
      digest: createHash('sha256')
        .update(JSON.stringify([id, networks.map((network) => network.id).sort()]))
        .digest('hex')
        .slice(0, 16),
    })),
  };
}

/**
 * Lists what has changed since a plan was saved. If the saved `basis` is unreadable, it lists all stacks of the new
 * plan, because the difference cannot be narrowed down.
 */
export function findStaleParts({ basis }: { readonly basis?: unknown }, view: PlanView): readonly StalePart[] {
  const uninstall = view.prunePlan.removable.map(({ stack }) => stack);
  const listNewUninstalls = (before: readonly string[]): StalePart[] =>
    uninstall.filter((stack) => !before.includes(stack)).map((stack) => ({ stack, reason: 'it would be uninstalled' }));
  if (!isPlanBasis(basis)) return [...view.work.map(describeWork), ...listNewUninstalls([])];
  return [
    ...view.work.flatMap((planned) => {
      const before = basis.deploy.find(({ stack }) => stack === planned.name);
      if (!before) return [describeWork(planned)];
      return compareBases(before, planned).map((reason) => ({ stack: planned.name, reason }));
    }),
    ...basis.deploy
      .filter(({ stack }) => !view.work.some(({ name }) => name === stack))
      .map(({ stack }) => ({ stack, reason: 'it would no longer be deployed' })),
    ...listNewUninstalls(basis.uninstall),
    ...basis.uninstall
      .filter((stack) => !uninstall.includes(stack))
      .map((stack) => ({ stack, reason: 'it would no longer be uninstalled' })),
  ];
}

function describeWork({ name, diff: { changes } }: EvaluatedStack): StalePart {
  const [first] = changes;
  return {
    stack: name,
    reason: first ? `the plan is now to ${formatChange({ ...first, fields: [] })}` : 'it would be deployed',
  };
}

function compareBases(before: StackBasis, planned: EvaluatedStack): readonly string[] {
  const now = recordStackBasis(planned);
  const reasons = before.containers.flatMap(({ name, state, digest }) => {
    const current = now.containers.find((container) => container.name === name);
    if (!current) return [`container ${name} was removed`];
    if (current.state !== state) return [`container ${name} was ${state} and is now ${current.state}`];
    return current.digest === digest ? [] : [`container ${name} was replaced or its networks changed`];
  });
  for (const { name } of now.containers)
    if (!before.containers.some((container) => container.name === name)) reasons.push(`container ${name} is new`);
  if (before.desired !== now.desired) reasons.push('its desired state changed');
  else if (reasons.length === 0 && before.observed !== now.observed)
    reasons.push(`one of its ${planned.resolved.desired.swarm ? 'services' : 'images'} changed`);
  return reasons;
}
