// Finds the version of a stack that fails, is held by its rehearsal or was rolled back, and the last good one.

import type { ImagePins } from '../../core/state/image-pin.ts';
import { type LaterFailure, nameOperation, type RunRecord } from '../../core/status/event.ts';
import { isServiceFailure } from '../../core/status/next-step.ts';
import type { FailedChange } from '../../core/status/summary-facts.ts';
import type { RollbackRecord } from '../../state/records/rollback.ts';
import { findRestoredVersion } from '../../state/restored-revisions.ts';
import type { Dependencies } from '../dependencies.ts';
import { listDeployedVersions } from '../reconcile/list-versions.ts';
import { isRolledBack, readRollback } from '../reconcile/wanted-version.ts';

export interface Version {
  readonly revision: string;
  readonly digest?: string | undefined;
  readonly images?: ImagePins | undefined;
}

/** Returns the good version and then the failing one, from the stored state alone. */
export function selectFailingVersions(
  deps: Dependencies,
  stack: string,
): [FailedChange['state'], Version, Version] | null {
  const applied = deps.store.applied(stack);
  const attempt = deps.store.attempt(stack);
  if (!applied || attempt?.operation === 'restore') return null;
  const [, older] = listDeployedVersions(deps, stack);
  const deployed = { ...applied, digest: applied.desired.digest };
  // A rolled back stack gets a new host file or secret by a heal, so that no hooks run.
  const isRepair = attempt?.operation === 'heal' && (attempt.digest === deployed.digest || !readRollback(deps, stack));
  if (attempt && !isRepair && attempt.operation !== 'rollback') {
    // A retry starts without a fault.
    const hasFailed = attempt.lastFault !== null || attempt.count > 1;
    return hasFailed ? ['undeployed', deployed, { ...attempt, images: attempt.imageUpdates }] : null;
  }
  const rollback = isRolledBack(deps, stack) ? readRollback(deps, stack) : null;
  if (rollback) {
    const { instead, images } = rollback;
    const { revision, digest } = findLeftRelease(deps, stack, rollback);
    const left = [deployed, deps.state.stack.previous.get(stack)].find((version) => version?.digest === digest);
    const good = instead === applied.revision ? deployed : { revision: instead, images };
    return ['rolled-back', good, { revision, digest, images: attempt?.imageUpdates ?? left?.images }];
  }
  const isFailing = deps.store.conditions(stack).some(({ reason }) => isServiceFailure(reason));
  return isFailing && older && !findRestoredVersion(deps.state, applied.revision)
    ? ['deployed', older, deployed]
    : null;
}

/**
 * Returns the release that the rollback undoes. The record's digest is that of git's version, which may never have run.
 * A rollback that goes further back leaves a version that has not failed, so the release before both stays the cause.
 */
function findLeftRelease({ store }: Dependencies, stack: string, rollback: RollbackRecord): Version {
  const { instead, from = rollback.revision, digest } = rollback;
  if (from === instead) return { revision: from, digest };
  const runs = store.runs({ stack, operations: ['deploy', 'rollback', 'heal'] });
  const findDigest = (revision: string): string | undefined => runs.find((run) => run.revision === revision)?.digest;
  const index = runs.findIndex(({ operation }) => operation === 'deploy');
  const release = runs[index];
  const isFurtherBack = runs.slice(0, index).some((run) => run.operation === 'rollback' && run.revision === from);
  if (release && isFurtherBack && release.digest !== findDigest(instead)) return release;
  return { revision: from, digest: findDigest(from) ?? digest };
}

export function findFirstRun({ store }: Dependencies, stack: string, { digest }: Version): RunRecord | null {
  const deploys = store.runs({ stack, operations: ['deploy'] });
  const newest = deploys.findIndex((run) => run.digest === digest);
  if (newest < 0) return null;
  const earlier = deploys.findIndex(
    (run, index) => index > newest && (run.digest !== digest || run.outcome === 'succeeded'),
  );
  return deploys.at(earlier < 0 ? -1 : earlier - 1) ?? null;
}

const MAX_SEARCHED_EVENTS = 1_000;

/** Finds the successful deploys whose version got into a crash loop or was rolled back. The keys are IDs of runs. */
export function findLaterFailures(deps: Dependencies, stack: string): ReadonlyMap<string, LaterFailure> {
  const runs = deps.store
    .runs({ stack, operations: ['deploy', 'rollback', 'restore'] })
    .filter((run) => !run.hasChangedNothing);
  const crashes = deps.store
    .events({ stack, limit: MAX_SEARCHED_EVENTS })
    .filter(({ reason }) => reason === 'CrashLoop');
  const failures = new Map<string, LaterFailure>();
  for (const [index, { id, operation, outcome, digest, endedAtMs }] of runs.entries()) {
    if (operation !== 'deploy' || outcome !== 'succeeded') continue;
    const next = runs[index - 1];
    if (crashes.some(({ atMs }) => atMs >= endedAtMs && atMs <= (next?.startedAtMs ?? Infinity)))
      failures.set(id, 'crashed');
    else if (next?.outcome === 'succeeded' && nameOperation(next) === 'rollback' && next.digest !== digest)
      failures.set(id, 'rolled-back');
  }
  return failures;
}

/** Returns the last deploy that came to a result, if it failed or its services crashed afterwards. */
export function findFailedDeploy(deps: Dependencies, stack: string): RunRecord | undefined {
  const last = deps.store
    .runs({ stack, operations: ['deploy'] })
    .find(({ outcome }) => outcome === 'failed' || outcome === 'succeeded');
  return last && (last.outcome === 'failed' || findLaterFailures(deps, stack).get(last.id) === 'crashed')
    ? last
    : undefined;
}
