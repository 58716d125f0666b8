// Describes what `windlass bootstrap` found after it restored a lost controller. The report is built from the stored
// holds and records, so that running the command again reports the same.
import type { LoadedFleet } from '../../core/spec/loaded.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Dependencies } from '../../operations/dependencies.ts';
import { readPins } from '../../operations/overlay/pins.ts';
import { isMovedHold, isUnrestoredHold } from '../../operations/reconcile/request-holds.ts';
import type { LatestArchive } from '../../operations/self-backup/latest-archives.ts';
import { findInInventory, listInventory } from '../../state/inventory.ts';
import { isTemporaryStack } from '../../state/synthetic-commits.ts';
import { isDeclared } from '../../state/undeclared-stacks.ts';
import { listStackRequests } from '../requests/activity.ts';

export interface StackReport {
  readonly stack: string;
  /**
   * - `kept`: it is still on its node.
   * - `waits`: its data is only in `archive`.
   * - `no-archive`: its data is gone.
   * - `new`: it has no data, and is deployed from git.
   * - `retired`: it had been moved away or removed from git, and is not brought back.
   * - `unchecked`: its node could not be checked.
   */
  readonly state: 'kept' | 'waits' | 'no-archive' | 'new' | 'retired' | 'unchecked';
  readonly archive: {
    readonly id: string;
    readonly madeAtMs: number;
    readonly isPartial: boolean;
    /** The archived stack, which is another one after a move or clone. */
    readonly stack: string;
    /** Set if the stack was restored from this archive, and has not been backed up since. */
    readonly restoredAtMs?: number;
  } | null;
  /** For a stack that waits, the ID of the request that has been made to restore it. Absent if there is none. */
  readonly requestId?: string;
  /** For a `new` stack, the paths that it mounts from the overlay and that are not back yet. */
  readonly missingPaths: readonly string[];
  /** The stack's other holds, which stay in effect. */
  readonly holds: readonly { readonly kind: string; readonly reason: string }[];
}

export interface FleetReport {
  /** The backup of the controller that was restored. */
  readonly backup: { readonly madeAtMs: number };
  readonly stacks: readonly StackReport[];
  /** The nodes that could not be checked. */
  readonly unchecked: readonly { readonly node: string; readonly problem: string }[];
  /** The words of the command that requests the recovery of the waiting stacks. Null if none needs a request. */
  readonly request: readonly string[] | null;
  readonly warnings: readonly string[];
}

/** Everything that a bootstrap reports. */
export interface BootstrapResult extends FleetReport {
  readonly settingsPath: string;
  readonly workDir: string;
  readonly stateDir: string;
  /** The file with the controller's environment variables, if it has any. */
  readonly environmentFile: string | null;
  /** The flags without which a command would not find the restored controller. */
  readonly flags: readonly string[];
}

export interface KitCheck {
  readonly backup: { readonly madeAtMs: number; readonly store: string };
  readonly files: readonly string[];
  readonly warnings: readonly string[];
}

export interface BootstrapInput {
  readonly path: string;
  readonly armored: string;
  /** The text of an age key file. */
  readonly identity: string | undefined;
  askPassphrase(): Promise<string>;
}

export async function reportStacks(
  deps: Dependencies,
  fleet: LoadedFleet | null,
  archives: ReadonlyMap<string, LatestArchive>,
): Promise<readonly StackReport[]> {
  const { store, state } = deps;
  const record = state.controller.bootstrap.get();
  const deployed = listInventory(deps).flatMap((applied) => (isTemporaryStack(state, applied) ? [] : applied.stack));
  const names = new Set([...deployed, ...(fleet?.stacks.keys() ?? []), ...store.allHolds().keys()]);
  const requests = listStackRequests(deps);
  const classify = (stack: string): StackReport['state'] => {
    const holds = store.holds(stack);
    if (holds.some(isMovedHold)) return 'retired';
    if (record?.uncheckedNodes?.includes(getNodeName(stack))) return 'unchecked';
    if (requests.has(stack) && archives.has(stack) && store.applied(stack) === null) return 'waits';
    if (findInInventory(deps, stack)) return 'kept';
    if (fleet !== null && !isDeclared(fleet, stack) && !record?.requestStacks.includes(stack)) return 'retired';
    if (!holds.some(isUnrestoredHold)) return 'new';
    return archives.has(stack) ? 'waits' : 'no-archive';
  };
  const report = async (stack: string): Promise<StackReport> => {
    const latest = archives.get(stack);
    const request = classify(stack) === 'waits' ? requests.get(stack) : undefined;
    const missingPaths: string[] = [];
    for (const { location } of classify(stack) === 'new' ? readPins(state, stack).values() : [])
      if (getNodeName(stack) === LOCAL_NODE && !(await deps.installation?.exists(location)))
        missingPaths.push(location);
    return {
      stack,
      state: classify(stack),
      ...(request && { requestId: request.id }),
      missingPaths,
      archive: latest
        ? {
            id: latest.id,
            madeAtMs: latest.manifest.madeAtMs,
            isPartial: latest.isPartial,
            stack: latest.manifest.stack,
            ...(latest.origin?.id === latest.id && { restoredAtMs: latest.origin.restoredAtMs }),
          }
        : null,
      holds: store
        .holds(stack)
        .flatMap((hold) => (isUnrestoredHold(hold) ? [] : { kind: hold.kind, reason: hold.reason })),
    };
  };
  return Promise.all([...names].sort().map(report));
}
