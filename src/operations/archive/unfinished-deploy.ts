// An archive holds the last version that was deployed successfully, but a later deploy may have migrated the data and
// then failed. The one-shots of the archived version often refuse such data, so a restore must get past them.

import type { Manifest } from '../../core/archive/manifest.ts';
import { listPreStartNames } from '../../core/diff/compose-hooks.ts';
import { findUnfinishedChange, listOwedPhases } from '../../core/hook/owed-phases.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { RunRecord } from '../../core/status/event.ts';
import type { Dependencies } from '../dependencies.ts';
import { findDeployedVersion } from '../deploy/version-history.ts';
import { toDeployedVersion } from '../reconcile/list-versions.ts';

type Store = Pick<Dependencies, 'store'>;

/** Lists the runs that have changed the stack's version or begun to, newest first. */
const listDeploys = ({ store }: Store, stack: string): readonly RunRecord[] =>
  store
    .runs({ stack, operations: ['deploy', 'rollback', 'restore'] })
    .filter(({ hasChangedNothing }) => !hasChangedNothing);

/** Describes the deploy that may have changed the stack's data and has not succeeded, for the manifest of a backup. */
export function findUnfinishedDeploy(deps: Store, stack: string): Manifest['unfinishedDeploy'] {
  const attempt = deps.store.attempt(stack);
  if (!attempt) return undefined;
  // A deploy owes its post hooks even before its own backup, so only a failure shows that a pre hook may have run.
  const hasFailedHooks = attempt.lastFault !== null && listOwedPhases(attempt).length > 0;
  if (!findUnfinishedChange(attempt) && !hasFailedHooks) return undefined;
  // The deploy of a fix takes its backup before it changes anything, so the data is that of the deploy before it.
  const isPreparing = attempt.followsPartialDeploy && attempt.lastFault === null;
  const earlier = isPreparing ? listDeploys(deps, stack).find(({ outcome }) => outcome !== 'running') : undefined;
  const applied = deps.store.applied(stack);
  const oneShots = applied ? [...(toDeployedVersion(applied).completed ?? [])] : [];
  return { revision: (earlier ?? attempt).revision, oneShots };
}

/** Lists the deploys that came before the archive, newest first. A deploy that took the archive itself is left out. */
function listEarlierDeploys(deps: Store, { stack, madeAtMs }: Manifest): readonly RunRecord[] {
  const isLater = ({ outcome, startedAtMs, endedAtMs }: RunRecord): boolean =>
    startedAtMs > madeAtMs || outcome === 'running' || (outcome !== 'interrupted' && endedAtMs > madeAtMs);
  return listDeploys(deps, stack).filter((run) => !isLater(run));
}

/**
 * Returns the revision whose deploy was unfinished when the archive was made, or null if none is known. The archives of
 * earlier releases do not record it, but the stack's history may.
 */
export function findUnfinishedRevision(deps: Store, manifest: Manifest): string | null {
  if (manifest.unfinishedDeploy) return manifest.unfinishedDeploy.revision;
  // A failed restore is rolled back, so it changes nothing.
  const last = listEarlierDeploys(deps, manifest).find(
    ({ operation, outcome }) => operation !== 'restore' || outcome === 'succeeded',
  );
  return last && last.outcome !== 'succeeded' ? last.revision : null;
}

/** Whether a failed release may have migrated the archived data, which explains why the archived version fails on it. */
export const followsFailedRelease = (deps: Store, manifest: Manifest): boolean =>
  (manifest.failedOneShots ?? []).length > 0 || findUnfinishedRevision(deps, manifest) !== null;

/** Whether the history shows that no other deploy was tried between the archived version's first one and the archive. */
function hasOnlySeenArchivedVersion(deps: Store, manifest: Manifest): boolean {
  if (manifest.unfinishedDeploy) return false;
  const deploys = listEarlierDeploys(deps, manifest);
  const isArchivedVersion = ({ outcome, digest }: RunRecord): boolean =>
    outcome === 'succeeded' && digest === deploys[0]?.digest;
  const first = deploys.findLastIndex(isArchivedVersion);
  return first >= 0 && deploys.slice(0, first).every(isArchivedVersion);
}

/** Lists the one-shots whose failure does not stop a restore of the archive. `desired` is the restored version. */
export function listExcusableOneShots(deps: Dependencies, manifest: Manifest, desired: Desired): readonly string[] {
  const { stack, revision, unfinishedDeploy, failedOneShots = [] } = manifest;
  if (hasOnlySeenArchivedVersion(deps, manifest)) return failedOneShots;
  const deployed = revision ? findDeployedVersion(deps, stack, { revision: revision.commit, digest: '' }) : undefined;
  const completed = unfinishedDeploy?.oneShots ?? deployed?.completed ?? [];
  const oneShots = desired.services.filter(
    ({ name, oneShot }) => failedOneShots.includes(name) || (oneShot ?? completed.includes(name)),
  );
  return [...oneShots.map(({ name }) => name), ...listPreStartNames(desired)];
}

/** Tells the signers of a request that the archived data may not fit the archived version. */
export function describeUnfinishedDeploy(deps: Store, manifest: Manifest): readonly string[] {
  const revision = findUnfinishedRevision(deps, manifest);
  if (revision === null) return [];
  return [
    `the archive of ${manifest.stack} was made while the deploy of ${revision.slice(0, 7)} was unfinished, so that deploy may have changed the data; a one-shot that fails on it does not stop the archived version`,
  ];
}
