// Decides when each stack of a recovery runs, by the same rules as a deploy: after its providers, after the stacks in
// its `dependsOn`, and after the stacks that create the networks, volumes and containers that it uses.
import { indexObserved } from '../diff/observed-index.ts';
import { inferDependencies, listRequiredStacks } from '../plan/dependencies.ts';
import { findCycleThrough, sortIntoLayers } from '../plan/layers.ts';
import type { Desired } from '../state/desired.ts';
import { EMPTY_ENGINE } from '../state/observed.ts';

export interface RecoverMember {
  /** The name in the archive. */
  readonly stack: string;
  readonly target: string;
  /** The stacks that provide this stack's plugs, by the names under which they are recovered. They form no cycle. */
  readonly needs: readonly string[];
  /** Stack names as in the archive. Those that are not being recovered are ignored. */
  readonly dependsOn: readonly string[];
  readonly desired: Desired;
}

export interface ScheduledTarget {
  readonly target: string;
  /** The stacks without which this one is not recovered, by the names under which they are recovered. */
  readonly needs: readonly string[];
}

/** Returns layers in dependency order, each sorted by target. */
export function scheduleRecovery(members: readonly RecoverMember[]): readonly (readonly ScheduledTarget[])[] {
  const targets = new Map(members.map(({ stack, target }) => [stack, target]));
  const declared = new Map(members.map(({ target, needs }) => [target, [...needs]]));
  for (const { target, dependsOn } of members) {
    const needs = declared.get(target) ?? [];
    for (const dependency of dependsOn.flatMap((stack) => targets.get(stack) ?? [])) {
      needs.push(dependency);
      // The declarations can come from different commits. A contradiction between them must not prevent a recovery.
      if (findCycleThrough(target, declared)) needs.pop();
    }
  }
  const inferred = inferDependencies(
    new Map([...declared].map(([target, dependsOn]) => [target, { integrate: {}, dependsOn }])),
    members.map(({ desired }) => desired),
    indexObserved(EMPTY_ENGINE),
  );
  const { layers } = sortIntoLayers(
    new Map(
      [...declared].map(([target, needs]) => [
        target,
        [...needs, ...(inferred.get(target) ?? []).map(({ stack }) => stack)],
      ]),
    ),
  );
  const listNeeds = (target: string): string[] =>
    [...new Set([...(declared.get(target) ?? []), ...listRequiredStacks(inferred.get(target) ?? [])])].sort();
  return layers.map((layer) => layer.map((target) => ({ target, needs: listNeeds(target) })));
}
