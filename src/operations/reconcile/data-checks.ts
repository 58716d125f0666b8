// The checks that refuse a deploy because of the stack's data. Their order decides which error the user sees.

import { asFault, type Fault, ignoreCodes } from '../../core/fault.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import { createHoldFault } from '../../core/start-check/stake.ts';
import { formatLocation } from '../../core/storage/location.ts';
import { findUpgradeHold, listUsesToUpgrade } from '../databases/version-change.ts';
import type { Dependencies } from '../dependencies.ts';
import { findConflictFault } from '../mounted-files/conflicts.ts';
import { findIndirectAccess } from '../mounted-files/indirect-access.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';
import type { EvaluatedStack, StackEvaluation } from '../resolve/evaluated-stack.ts';
import { findForbiddenChange } from '../runtime/forbidden-changes.ts';
import { checkSwarmVolumes } from '../runtime/swarm/changed-volumes.ts';
import { listStakes } from '../start-check/rules.ts';
import { checkDeploy } from '../storage/refuse-deploy.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { listNewlyVanished, refuseEmptyStart, reviewWatchedData } from '../storage/vanished-data.ts';
import { checkLosses } from '../takeover/check-losses.ts';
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
  /** The stacks that the operator allows to start without their data. */
  readonly startsEmpty: readonly string[];
  /** The stacks that the operator allows to lose settings of their running containers. */
  readonly acceptsLoss: readonly string[];
  readonly upgrades: readonly string[];
  /** The evaluation plans a restore, which is how vanished data comes back. */
  readonly plansRestore: boolean;
}

/** Runs the storage check on the stacks that have changes, and adds what it finds to their diffs as warnings. */
export async function checkAllStorage(
  deps: Dependencies,
  results: readonly StackEvaluation[],
  getAllowedLoss: (stack: string) => EvaluatedStack['allowedLoss'],
  readSettings: (evaluated: EvaluatedStack) => Promise<LoadedStack>,
): Promise<{ readonly evaluations: readonly StackEvaluation[]; readonly storageFaults: ReadonlyMap<string, Fault> }> {
  const storageFaults = new Map<string, Fault>();
  const check = async (result: StackEvaluation): Promise<StackEvaluation> => {
    if (result.kind !== 'evaluated') return result;
    const evaluated = await withVanishedData(deps, {
      ...result,
      allowedLoss: getAllowedLoss(result.name),
      readSettings: () => readSettings(result),
    });
    const { name, diff } = evaluated;
    if (diff.changes.length === 0 || findForbiddenChange(result) || isRestoring(deps, result)) return evaluated;
    // A check that cannot run blocks the deploy too.
    const { leftBehind, copied, fault } = await checkDeploy(deps, evaluated, {
      listCarried: (uses) => listUsesToUpgrade(deps, evaluated, uses).catch(ignoreCodes('NOT_PREVIEWED')),
    }).catch((error: unknown) => ({
      leftBehind: [],
      copied: [],
      fault: asFault(error, 'FILES_FAILED'),
    }));
    if (fault) storageFaults.set(name, fault);
    if (leftBehind.length + copied.length === 0) return evaluated;
    const leaves = leftBehind.map(({ message }) => message);
    const copies = copied.map((location) =>
      deps.redact(`${formatLocation(location)} is compared with its copy once its writers have stopped`),
    );
    return {
      ...evaluated,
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

export async function findDataFault(
  deps: Dependencies,
  fleet: FleetAccess,
  stack: EvaluatedStack,
  { leaving, renames, conflicts, storageFaults, startsEmpty, acceptsLoss, upgrades, plansRestore }: NodeFindings,
): Promise<Fault | null> {
  const { name, diff, attempt, applied, resolved } = stack;
  const needsData = !startsEmpty.includes(name);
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
    vanishedData: () => !plansRestore && refuseEmptyStart(stack),
    majorVersion: () =>
      !upgrades.includes(name) && findUpgradeHold(deps, stack).catch((error) => asFault(error, 'ENGINE_REFUSED')),
    storage: () => storageFaults.get(name),
    lostSettings: () => !acceptsLoss.includes(name) && checkLosses(deps, stack),
    stakes: async () => {
      const accepted = { 'without-data': startsEmpty, 'accept-loss': acceptsLoss };
      const stakes = await listStakes(deps, stack);
      return createHoldFault(
        name,
        stakes.filter(({ acceptedBy }) => !accepted[acceptedBy].includes(name)),
      );
    },
    // Only a deploy writes files, so a stack that is in sync is not inspected.
    fileConflict: () => !isInSync && findConflictFault(deps, stack),
  };
  for (const check of Object.values(checks)) {
    const fault = await check();
    if (fault) return fault;
  }
  return null;
}
