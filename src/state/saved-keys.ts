// Says which stored values the controller's own backup leaves out, and which ones are no reason for a new backup.
import type { State } from './state.ts';

const toKeys = (values: readonly ({ readonly key: string } | { readonly prefix: string })[]): readonly string[] =>
  values.map((value) => ('key' in value ? value.key : value.prefix));

/**
 * Lists the state keys that the controller's backup leaves out. They describe this host's processes and deliveries, or
 * belong with the ledger.
 */
export const listUnsavedKeys = ({
  controller,
  source,
  archive,
  notify,
  stack,
  activity,
  request,
}: State): readonly string[] =>
  toKeys([
    controller.heartbeat,
    controller.pendingTriggers,
    controller.acknowledgedTriggers,
    controller.pendingRetries,
    controller.deploySteps,
    controller.backupCopies,
    // A session that was ended after the backup must not come back.
    controller.sessions,
    archive.drillClaims,
    // An archive that was removed after the backup must not count as lost.
    archive.expectedArchives,
    archive.archiveNeeds,
    archive.storePlaces,
    archive.setAsideRecords,
    archive.storeChecks,
    archive.storeSamples,
    archive.unfreedSpace,
    // A bootstrap lists the replicas anew.
    archive.replicaEntries,
    // A stack may have been added and archived after the backup.
    archive.listedStacks,
    request.open,
    request.transfers,
    stack.currentSteps,
    stack.jobLogs,
    stack.jobWaiters,
    ...Object.values(activity),
    source.statusPublication,
    source.pushes,
    source.statementIndexes,
    ...Object.values(notify),
  ]);

/**
 * Lists the state keys whose changes do not cause a new backup: the unsaved ones, and those that change without any
 * change to the fleet.
 */
export const listUnmarkedKeys = (state: State): readonly string[] => [
  ...listUnsavedKeys(state),
  ...toKeys([
    state.stack.resolveMetadata,
    state.stack.comparedCommits,
    state.stack.imageChecks,
    state.stack.jobs,
    state.controller.watchedClock,
    state.archive.highestOrderMs,
    state.archive.formerOrderMs,
    state.archive.replicatedAtMs,
    state.archive.replicaFailures,
    state.archive.replicaPrunes,
    state.archive.removedAtMs,
    state.archive.removalsAdopted,
  ]),
];
