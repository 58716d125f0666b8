// Rewrites the rows that earlier releases stored in another form, each time that the state is opened. The schema version
// stays, because a higher one would make the controller of the last release fail in the middle of a backup or restore.
import { findController } from '../app/system/controller-link.ts';
import { Fault } from '../core/fault.ts';
import { toProblemKey } from '../core/notify/problem.ts';
import { isOlderVersion } from '../core/older-version.ts';
import type { Applied } from '../core/state/applied.ts';
import { addVersion, type DeployedVersion, returnToVersion } from '../core/state/deployed-versions.ts';
import { isInFuture } from '../core/status/stored-times.ts';
import type { Dependencies } from '../operations/dependencies.ts';
import { listDeploys, toDeployedVersion } from '../operations/reconcile/list-versions.ts';
import { raiseOwnOrder } from '../state/archive-order.ts';

/** A controller of an older version would go on writing rows in their former form. */
const OLDEST_CONTROLLER = '0.8.0';

/** Each step writes only if it finds such a row. Throws CONTROLLER_VERSION before any change. */
export function migrateRows(deps: Dependencies): void {
  const controller = findController({ deps });
  if (controller && isOlderVersion(controller.version ?? '0', OLDEST_CONTROLLER))
    throw new Fault(
      'CONTROLLER_VERSION',
      `the controller still runs ${controller.version ?? 'an older version'}, and Windlass ${deps.settings.version} shares its state only with ${OLDEST_CONTROLLER} or newer`,
    );
  for (const migrate of [storeVersionLists, moveHealthProblems, recordFormerOrder])
    try {
      migrate(deps);
    } catch (error) {
      // A damaged row must stop only the commands that need it.
      if (!(error instanceof Fault && error.code === 'STATE_CORRUPT')) throw error;
    }
}

function storeVersionLists(deps: Dependencies): void {
  const { deployedVersions } = deps.state.stack;
  const listed = new Set(deployedVersions.ids());
  for (const stack of deps.store.appliedSince(0).stacks) {
    const applied = listed.has(stack) ? null : deps.store.applied(stack);
    const versions = applied && rebuildVersions(deps, applied);
    // A deploy of the running controller may have stored the list meanwhile.
    if (versions && deployedVersions.get(stack) === null) deployedVersions.put(stack, versions);
  }
}

/**
 * Builds the list for a stack that an earlier release of Windlass deployed. Those releases stored only the previous
 * version, even if it was rejected, so the rest comes from the run history.
 */
function rebuildVersions(deps: Dependencies, applied: Applied): readonly DeployedVersion[] {
  const { stack, desired } = applied;
  const { previous: stored, rollbacks, rejectedImages } = deps.state.stack;
  const runs = listDeploys(deps, stack);
  let versions: readonly DeployedVersion[] = [];
  for (const { operation, revision, digest } of runs.toReversed()) {
    const version = { revision, digest };
    versions =
      operation === 'deploy' ? addVersion(versions, version) : (returnToVersion(versions, version) ?? [version]);
  }
  const older = versions[0]?.digest === desired.digest ? versions.slice(1) : versions;
  const previous = stored.get(stack);
  if (!previous) return [toDeployedVersion(applied), ...older];
  const hasDigest = ({ digest }: DeployedVersion): boolean => digest === previous.digest;
  const isRejected =
    previous.digest === desired.digest
      ? Object.values(previous.images ?? {}).some(({ id }) => rejectedImages.get(stack)?.includes(id))
      : rollbacks.get(stack)?.digest === previous.digest || (runs.some(hasDigest) && !older.some(hasDigest));
  return [toDeployedVersion(applied), ...(isRejected ? older : addVersion(older, previous))];
}

/**
 * Moves stored health problems from a stack's `stack` key, where the state of an earlier release has them, to its
 * `services` key. Under the old key, an outage would be sent again.
 */
function moveHealthProblems({ state }: Dependencies): void {
  for (const [key, problem] of state.notify.problems.entries()) {
    if (problem.topic !== 'health' || key !== toProblemKey('stack', problem.stack ?? '')) continue;
    state.updateNotify(({ problems }) => {
      problems.put(toProblemKey('services', problem.stack ?? ''), problem);
      problems.delete(key);
    });
  }
}

/**
 * Finds the backups that an earlier release made after the clock was set back. Their manifests record no order, but the
 * history of runs does. It searches only once.
 */
function recordFormerOrder({ state, store }: Dependencies): void {
  if (state.archive.formerOrderMs.get() !== null) return;
  const found: Record<string, number> = {};
  let latestStartMs = 0;
  let highestMs = 0;
  for (const run of store.runs({ outcome: 'succeeded', operations: ['backup'] }).toReversed()) {
    if (isInFuture(latestStartMs, run.endedAtMs)) found[run.message] = ++highestMs;
    latestStartMs = Math.max(latestStartMs, run.startedAtMs);
    highestMs = Math.max(highestMs, run.endedAtMs);
  }
  raiseOwnOrder(state, highestMs);
  state.archive.formerOrderMs.put(found);
}
