// Holds a change that would take a value from a service, or give it a secret that anyone can guess or read.

import type { Change } from '../../core/diff/change.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import { describeGaps, explainGap, getGapCode, listNewGaps, type NewGap } from '../../core/start-check/value-gaps.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { compareSuccessor } from '../takeover/compare-successors.ts';

/** A container that is only started keeps the values that it has. */
const GIVES_VALUES: readonly Change['repair'][] = ['create', 'recreate', 'update'];

export async function listValueStakes(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { resolved, applied, diff } = evaluated;
  if (returnsToEarlierState(evaluated)) return [];
  const gaps: NewGap[] = [];
  for (const gap of listNewGaps(resolved.desired, applied?.desired, deps.state.controller.salt.get() ?? '')) {
    const changes = diff.changes.filter(
      ({ service, repair }) => service === gap.service && GIVES_VALUES.includes(repair),
    );
    // An emptied file also leaves its variables unset, and one cause for each setting is enough.
    const isNamed = gaps.some(({ service, path }) => service === gap.service && path === gap.path);
    if (changes.length > 0 && !isNamed && !(await isRunningWith(deps, evaluated, changes, gap))) gaps.push(gap);
  }
  const groups = Map.groupBy(gaps, (gap) => JSON.stringify([gap.service, gap.isLoss, explainGap(gap).cause]));
  return [...groups.values()].flatMap((group) =>
    group.slice(0, 1).map((gap) => ({
      code: getGapCode(gap),
      services: [gap.service],
      message: describeGaps(group),
      cure: explainGap(gap).cure,
      acceptedBy: 'accept-loss',
      endsByEdit: group.every((member) => isSureFromGit(deps, evaluated, member)),
    })),
  );
}

/** A rollback and a restore bring back values that someone has deployed before. */
function returnsToEarlierState({ snapshot, applied, allowedLoss }: EvaluatedStack): boolean {
  return (allowedLoss === 'on-disk' || snapshot.origin === 'archive') && snapshot.revision.commit !== applied?.revision;
}

/** Whether a container that no deploy has recorded, as in a takeover, has the same setting already. */
async function isRunningWith(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  changes: readonly Change[],
  { service, path }: NewGap,
): Promise<boolean> {
  const existing = changes.find(({ id, repair }) => id !== null && repair !== 'create');
  if (!existing || evaluated.applied?.desired.services.some(({ name }) => name === service)) return false;
  const { change } = await compareSuccessor(deps, evaluated, existing);
  return !change.fields.some((field) => field.path === path || field.path.startsWith(`${path}.`));
}

/** A preview reads no private values, and a file on the host may set any variable. */
function isSureFromGit({ hostFiles }: Dependencies, { resolved, applied }: EvaluatedStack, gap: NewGap): boolean {
  if (resolved.desired.hasPrivateEnv || applied?.desired.hasPrivateEnv) return false;
  return gap.isInGit === true || (gap.isLoss && hostFiles.overlay === null);
}
