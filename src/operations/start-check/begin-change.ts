// The last step before a deploy changes a container: the start check once more, and the record of what will be left behind.

import { listProjectContainers } from '../../core/diff/containers.ts';
import { createHoldFault } from '../../core/start-check/stake.ts';
import { hasPartialDeploy, listStoppedServices } from '../../core/state/applied.ts';
import { formatLocation, isSameLocation } from '../../core/storage/location.ts';
import { isSameData, type LeftBehind, type RecordedUse } from '../../core/storage/record.ts';
import { listVolumesOfPruned } from '../../core/storage/stack-uses.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import type { Confirmation } from '../storage/copied-data.ts';
import { isRestoring } from '../storage/review-deploy.ts';
import { announceLeftBehind, listUnrecorded } from '../storage/track-storage.ts';
import { lookAgain } from './look-again.ts';

/**
 * Records the data that the deploy will leave behind. Call this before the first container changes. It repeats the
 * start check, and throws its hold.
 */
export async function beginStorageChange(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  confirmation: Confirmation,
): Promise<void> {
  const { note } = confirmation;
  const { name, diff, attempt, images, index, resolved } = evaluated;
  const { storage } = deps.state.stack;
  const { atMs } = index.observed;
  if (isRestoring(deps, evaluated)) {
    const record = storage.get(name);
    // The restore has filled these volumes in place, and no container of their pruned owner can show them again.
    const uses = listVolumesOfPruned(
      resolved.desired,
      listProjectContainers(index, resolved.desired.project),
      record?.uses,
    );
    if (record) storage.put(name, { ...record, atMs, uses });
    return;
  }
  const { stakes, storage: review } = await lookAgain(deps, evaluated, confirmation);
  const { uses, findings, leftBehind, copied } = review;
  const fault = createHoldFault(name, stakes);
  if (fault) throw fault;
  for (const { message } of leftBehind) note(message);
  for (const location of copied)
    note(deps.redact(`${formatLocation(location)} is equal to its copy, and stays on disk`));
  const record = storage.get(name);
  if (!record && uses.length === 0) return;
  // If a heal cannot mount some data again, nobody asked for that loss. It is therefore not recorded as planned, but
  // reported once the new containers show which storage they got instead.
  const isHeal = diff.situation === 'drift' && !hasPartialDeploy(attempt, resolved.desired.digest, images.updates);
  const isPlanned = ({ kind }: Pick<LeftBehind, 'kind'>): boolean => !isHeal || kind === 'deleted';
  const named = leftBehind.filter(isPlanned);
  const remaining = uses.flatMap((use): RecordedUse[] => {
    if (copied.some((location) => isSameLocation(location, use.location))) return [];
    if (!findings.some((finding) => isPlanned(finding) && isSameData(finding.use, use))) return [use];
    return use.isEphemeral || named.some((entry) => isSameData(entry, use)) ? [] : [{ ...use, isLeaving: true }];
  });
  const added = listUnrecorded(named, record);
  const kept = [...(record?.leftBehind ?? []), ...added.filter(({ kind }) => kind !== 'deleted')];
  const current = deps.store.attempt(name);
  const copies = current &&
    copied.length > 0 && {
      copies: { originals: copied, attemptAtMs: current.startedAtMs, stopped: listStoppedServices(current) },
    };
  storage.put(name, { ...record, atMs, uses: remaining, leftBehind: kept, ...copies });
  announceLeftBehind(deps, name, added);
}
