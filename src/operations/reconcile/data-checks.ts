// The checks that refuse a deploy because of the stack's data. Their order decides which error the user sees. One of them
// is the start check, which names all of its stakes at once.

import { asFault, Fault } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { createHoldFault, type Stake } from '../../core/start-check/stake.ts';
import { formatLocation } from '../../core/storage/location.ts';
import { findUpgradeHold } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import { findConflictFault } from '../mounted-files/conflicts.ts';
import { findIndirectAccess } from '../mounted-files/indirect-access.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import { findForbiddenChange } from '../runtime/forbidden-changes.ts';
import { checkSwarmVolumes } from '../runtime/swarm/changed-volumes.ts';
import { checkDefaultVersion } from '../start-check/outdated-default.ts';
import { listStakes } from '../start-check/rules.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { reviewStorage } from '../storage/review-storage.ts';
import { listNewlyVanished, reviewWatchedData } from '../storage/vanished-data.ts';
import { checkNodeChange } from './node-change.ts';
import type { FleetAccess } from './node-handover.ts';
import { checkOtherName } from './other-name.ts';
import type { OutgoingStacks } from './port-and-name-conflicts.ts';
import { checkSecondCopy } from './renamed-stacks.ts';
import { checkRuntimeData } from './runtime-change.ts';
import { checkStrandedData } from './stranded-data.ts';

/** What the checks across all stacks of the node have found, and what the operator has allowed. */
interface NodeFindings {
  readonly leaving: OutgoingStacks;
  readonly renames: ReadonlyMap<string, Fault>;
  /** The stacks whose port or container name is taken. */
  readonly conflicts: ReadonlyMap<string, Fault>;
  readonly storageFaults: ReadonlyMap<string, Fault>;
  readonly upgrades: readonly string[];
  /** The evaluation plans a restore, which is how vanished data comes back. */
  readonly plansRestore: boolean;
}

/** Runs the storage check on the stacks that have changes, and adds what it finds to their diffs as warnings. */
export async function checkAllStorage(
  deps: Dependencies,
  results: readonly StackEvaluation[],
  getAllowed: (stack: string) => Pick<EvaluatedStack, 'allowedLoss' | 'acceptsLoss'>,
  readSettings: (evaluated: EvaluatedStack) => Promise<LoadedStack>,
): Promise<{ readonly evaluations: readonly StackEvaluation[]; readonly storageFaults: ReadonlyMap<string, Fault> }> {
  const storageFaults = new Map<string, Fault>();
  const check = async (result: StackEvaluation): Promise<StackEvaluation> => {
    if (result.kind !== 'evaluated') return result;
    const evaluated = await withVanishedData(deps, {
      ...result,
      ...getAllowed(result.name),
      readSettings: () => readSettings(result),
    });
    const { name, diff } = evaluated;
    if (diff.changes.length === 0 || findForbiddenChange(result) || isRestoring(deps, result)) return evaluated;
    // A check that cannot run blocks the deploy too.
    const storage = await reviewStorage(deps, evaluated).catch((error: unknown) => {
      storageFaults.set(name, asFault(error, 'FILES_FAILED'));
    });
    if (!storage) return evaluated;
    const { leftBehind, copied } = storage;
    if (leftBehind.length + copied.length === 0) return { ...evaluated, storage };
    const leaves = leftBehind.map(({ message }) => message);
    const copies = copied.map((location) =>
      deps.redact(`${formatLocation(location)} is compared with its copy once its writers have stopped`),
    );
    return {
      ...evaluated,
      storage,
      leftBehind,
      copied,
      diff: { ...diff, warnings: [...diff.warnings, ...leaves, ...copies], leaves },
    };
  };
  return { evaluations: await Promise.all(results.map(check)), storageFaults };
}

async function withVanishedData(deps: Dependencies, evaluated: EvaluatedStack): Promise<EvaluatedStack> {
  const { diff } = evaluated;
  const watchUpdate = await reviewWatchedData(deps, evaluated);
  const warnings = [...diff.warnings, ...listNewlyVanished(watchUpdate).map(({ message }) => message)];
  return { ...evaluated, watchUpdate, diff: { ...diff, warnings } };
}

/** Why a stack cannot be deployed. `stakes` is set if the start check holds it. */
export interface DataRefusal {
  readonly fault: Fault;
  readonly stakes?: readonly Stake[];
}

export async function findDataRefusal(
  deps: Dependencies,
  fleet: FleetAccess,
  stack: EvaluatedStack,
  { leaving, renames, conflicts, storageFaults, upgrades, plansRestore }: NodeFindings,
): Promise<DataRefusal | null> {
  const { name, diff, attempt, applied, resolved } = stack;
  const needsData = stack.allowedLoss !== 'any';
  const isInSync = diff.changes.length === 0 && !attempt && applied?.desired.digest === resolved.desired.digest;
  const planned = {
    ...stack,
    desired: resolved.desired,
    readProject: resolved.project,
    observe: () => observeAllContainers(deps, stack.index),
  };
  const checks = {
    hostAccess: () => !isInSync && findIndirectAccess(deps, planned).catch((error) => asFault(error, 'FILES_FAILED')),
    dataOnOtherNode: () => needsData && checkNodeChange(deps, (node) => fleet.forNode(node).deps, stack),
    dataOfOtherRuntime: () => needsData && checkRuntimeData(deps, stack),
    dataOfFormerName: () => renames.get(name),
    secondCopy: () => !conflicts.has(name) && checkSecondCopy(deps, stack, leaving),
    changedSwarmVolume: () => checkSwarmVolumes(deps, stack),
    otherName: () => needsData && checkOtherName(deps, stack),
    strandedData: () => checkStrandedData(deps, stack),
    majorVersion: () =>
      !upgrades.includes(name) && findUpgradeHold(deps, stack).catch((error) => asFault(error, 'ENGINE_REFUSED')),
    storage: () => storageFaults.get(name),
    start: () =>
      listStakes(deps, plansRestore ? { ...stack, watchUpdate: undefined } : stack).catch((error) =>
        asFault(error, 'FILES_FAILED'),
      ),
    defaultVersion: () => !applied && checkDefaultVersion(deps, stack).catch((error) => asFault(error, 'FILES_FAILED')),
    // Only a deploy writes files, so a stack that is in sync is not inspected.
    fileConflict: () => !isInSync && findConflictFault(deps, stack),
  };
  for (const check of Object.values(checks)) {
    const found = await check();
    if (!found) continue;
    if (found instanceof Fault) return { fault: found };
    const fault = createHoldFault(name, found);
    if (fault) return { fault, stakes: found };
  }
  return null;
}
