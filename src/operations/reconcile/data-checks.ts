// The checks that refuse a deploy because of the stack's data. Their order decides which error the user sees.
import type { Fault } from '../../core/fault.ts';
import type { Dependencies } from '../dependencies.ts';
import { findConflictFault } from '../mounted-files/conflicts.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { checkSwarmVolumes } from '../runtime/swarm/changed-volumes.ts';
import { checkLosses } from '../takeover/check-losses.ts';
import { checkNodeChange } from './node-change.ts';
import type { FleetAccess } from './node-handover.ts';
import type { OutgoingStacks } from './port-and-name-conflicts.ts';
import { checkSecondCopy } from './renamed-stacks.ts';
import { checkRuntimeData } from './runtime-change.ts';
import { checkStrandedData } from './stranded-data.ts';

/** What was found for all stacks of the node together. */
interface NodeFindings {
  readonly leaving: OutgoingStacks;
  readonly renames: ReadonlyMap<string, Fault>;
  /** The stacks whose port or container name is taken. */
  readonly conflicts: ReadonlyMap<string, Fault>;
  /** The stacks that the operator allows to start without their data. */
  readonly startsEmpty: readonly string[];
  /** The stacks that the operator allows to lose settings of their running containers. */
  readonly acceptsLoss: readonly string[];
}

export async function findDataFault(
  deps: Dependencies,
  fleet: FleetAccess,
  stack: EvaluatedStack,
  { leaving, renames, conflicts, startsEmpty, acceptsLoss }: NodeFindings,
): Promise<Fault | null> {
  const { name, diff, attempt, applied, resolved } = stack;
  const needsData = !startsEmpty.includes(name);
  const isInSync = diff.changes.length === 0 && !attempt && applied?.desired.digest === resolved.desired.digest;
  const checks = {
    dataOnOtherNode: () => needsData && checkNodeChange(deps, (node) => fleet.forNode(node).deps, stack),
    dataOfOtherRuntime: () => needsData && checkRuntimeData(deps, stack),
    dataOfFormerName: () => renames.get(name),
    secondCopy: () => !conflicts.has(name) && checkSecondCopy(deps, stack, leaving),
    changedSwarmVolume: () => checkSwarmVolumes(deps, stack),
    strandedData: () => checkStrandedData(deps, stack),
    lostSettings: () => !acceptsLoss.includes(name) && checkLosses(deps, stack),
    // Only a deploy writes files, so a stack that is in sync is not inspected.
    fileConflict: () => !isInSync && findConflictFault(deps, stack),
  };
  for (const check of Object.values(checks)) {
    const fault = await check();
    if (fault) return fault;
  }
  return null;
}
