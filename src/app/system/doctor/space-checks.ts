// Reports how full the disks are, what takes their space, and how to free it.

import { raceAbort } from '../../../core/async/race.ts';
import { describeSpace, judgeDisk } from '../../../core/disk-space.ts';
import { getErrorMessage } from '../../../core/fault.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import { formatAge } from '../../../core/status/format-condition.ts';
import { getBackupSettings } from '../../../operations/archive/backup-settings.ts';
import { getMainStore } from '../../../operations/archive/store-presence.ts';
import { OperationContext } from '../../../operations/context.ts';
import { listOldImages } from '../../../operations/deploy/collect-images.ts';
import { type DiskReading, describeDiskUse, mergeReadings } from '../../../operations/nodes/disk-readings.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import type { EngineDisk, WatchedDisk } from '../../../ports/disks.ts';
import {
  awaitsAcknowledgement,
  describeUndoneWrites,
  formatUndoneCure,
  listUndoneWrites,
} from '../../../state/undone-writes.ts';
import { listDueSafetyArchives } from '../../../state/unfinished-restores.ts';
import { type CheckResult, toPass, toWarning } from './check-result.ts';

/** From this size on, space that could be freed is a warning. */
const NOTABLE_BYTES = 5 * 2 ** 30;
const MEASURE_TIMEOUT_MS = 60_000;
const MAX_STACKS_SHOWN = 5;

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

const toCost = (check: string, says: string, bytes: number, cure: string): CheckResult =>
  bytes >= NOTABLE_BYTES ? toWarning(check, says, cure) : toPass(check, bytes > 0 ? `${says}; ${cure}` : says);

const toUnknown = (check: string, subject: string, error: unknown): CheckResult =>
  toWarning(
    check,
    `cannot measure ${subject}: ${getErrorMessage(error)}`,
    'run `df` and `docker system df` on that host',
  );

/**
 * Skips the nodes and stores that have not passed an `earlier` check, so that each outage is awaited and reported once.
 */
export async function checkSpace(
  ctx: OperationContext,
  earlier: readonly CheckResult[],
  cancel: AbortSignal,
): Promise<readonly CheckResult[]> {
  const { disks, archives } = ctx.deps;
  if (!disks) return [];
  const signal = AbortSignal.any([cancel, AbortSignal.timeout(MEASURE_TIMEOUT_MS)]);
  const hasPassed = (name: string): boolean => earlier.some(({ check, ok }) => check === name && ok);
  const isUp = (node: string): boolean => hasPassed(node === LOCAL_NODE ? 'engine' : `node ${node}`);
  // A local store is measured even if its check has failed, because a full disk fails that check too.
  const hasStore = archives?.isRemote !== true || hasPassed('archives');
  const isReachable = ({ kind, name }: WatchedDisk): boolean =>
    ({ state: true, restic: true, store: hasStore, replica: hasPassed(`replica ${name}`), docker: isUp(name) })[kind];
  const attempt = (check: string, subject: string, work: Promise<readonly CheckResult[]>) =>
    raceAbort(work, signal).catch((error: unknown) => [toUnknown(check, subject, error)]);
  const results = await Promise.all([
    checkDisks(disks.all.filter(isReachable), signal),
    ...[...disks.engines]
      .filter(([node]) => isUp(node))
      .map(([node, disk]) =>
        attempt('images', `the images of node ${node}`, checkEngine(ctx.forNode(node), disk, hasStore, signal)),
      ),
    hasStore ? attempt('retention', 'the archives', checkRetention(ctx)) : [],
    attempt('old data', 'the data from before restores', checkRetainedData(ctx, signal)),
    listUndoneWrites(ctx.deps.state).map((data) =>
      toWarning('old data', describeUndoneWrites(data), formatUndoneCure(data.stack)),
    ),
  ]);
  return results.flat();
}

async function checkDisks(disks: readonly WatchedDisk[], signal: AbortSignal): Promise<readonly CheckResult[]> {
  const unknown: CheckResult[] = [];
  const measure = async (disk: WatchedDisk): Promise<readonly DiskReading[]> => {
    try {
      const space = await raceAbort(disk.measure(), signal);
      return space ? [{ kind: disk.kind, name: disk.name, ...space }] : [];
    } catch (error) {
      unknown.push(toUnknown('disk', `the disk of ${describeDiskUse(disk)}`, error));
      return [];
    }
  };
  const measured = mergeReadings((await Promise.all(disks.map(measure))).flat()).map((reading): CheckResult => {
    const level = judgeDisk(reading);
    return {
      check: 'disk',
      ok: level !== 'full',
      ...(level === 'low' && { warning: true }),
      says: `${reading.subject} has ${describeSpace(reading)}`,
      help: level === 'ok' ? '' : 'free up space as the next lines suggest, or enlarge the disk',
    };
  });
  return [...measured, ...unknown];
}

async function checkEngine(
  { deps, node }: OperationContext,
  disk: EngineDisk,
  hasStore: boolean,
  signal: AbortSignal,
): Promise<readonly CheckResult[]> {
  const suffix = node.name === LOCAL_NODE ? '' : ` ${node.name}`;
  const { imageBytes, images, buildCacheBytes } = await disk.readUsage(signal);
  // `listOldImages` writes what it learns to the state, which would fail on a full disk. It therefore gets a temporary
  // copy of the state.
  const scratchCtx = new OperationContext({ ...deps, ...deps.state.openScratchCopy() });
  const old = hasStore ? await listOldImages(scratchCtx, signal) : [];
  const describe = (part: typeof images, what: string, cure: string): readonly CheckResult[] => {
    const bytes = sum(part.map(({ ownBytes }) => ownBytes));
    const says = `${formatSize(bytes)} in ${plural(part.length, 'image')} ${what}`;
    return part.length === 0 ? [] : [toCost(`images${suffix}`, says, bytes, cure)];
  };
  const idle = images.filter(({ isInUse }) => !isInUse);
  const parts = Object.groupBy(idle, ({ id }) => {
    const found = old.find((image) => image.id === id);
    return found ? (found.isArchived ? 'archived' : 'unneeded') : 'other';
  });
  const removal = deps.settings.removesPulledImages
    ? "the controller's next resync frees that"
    : 'set `images: { removePulled: true }` in windlass.yaml';
  return [
    toCost(`images${suffix}`, `${formatSize(imageBytes)} in ${plural(images.length, 'image')}`, 0, ''),
    ...describe(parts.unneeded ?? [], 'that nothing needs', removal),
    ...describe(parts.archived ?? [], 'that only archives need', 'keep fewer archives with `backup.keep`'),
    ...describe(
      parts.other ?? [],
      'for rollbacks and jobs, or not from Windlass',
      'remove your own with `docker image rm`',
    ),
    toCost(
      `builds${suffix}`,
      `${formatSize(buildCacheBytes)} of build cache`,
      buildCacheBytes,
      'free it with `docker builder prune`',
    ),
  ];
}

async function checkRetention(ctx: OperationContext): Promise<readonly CheckResult[]> {
  const { archives } = ctx.deps;
  const listed = archives ? await getMainStore(archives).list() : [];
  if (listed.length === 0) return [];
  const snapshot = await readCurrentFleet(ctx);
  const unlimited = listed
    .filter((entry) => entry.kind === 'archive')
    .filter(({ stack }) => {
      const declared = snapshot?.fleet.stacks.get(stack);
      return !declared || getBackupSettings(declared).keep === undefined;
    });
  if (unlimited.length === 0) return [];
  const stacks = [...new Set(unlimited.map(({ stack }) => stack))].sort();
  const names = stacks.length > MAX_STACKS_SHOWN ? plural(stacks.length, 'stack') : stacks.join(', ');
  // The sum is only an upper limit, because archives share the blobs that have not changed.
  const bytes = sum(unlimited.map(({ sizeBytes }) => sizeBytes));
  const says = `up to ${formatSize(bytes)} in ${plural(unlimited.length, 'archive')} of ${names}, without \`keep\``;
  return [toCost('retention', says, bytes, 'set `backup.keep`, or run `windlass backups remove ID`')];
}

async function checkRetainedData(ctx: OperationContext, signal: AbortSignal): Promise<readonly CheckResult[]> {
  const { state, clock } = ctx.deps;
  const results: CheckResult[] = [];
  for (const data of state.volume.retained.list().filter((data) => !awaitsAcknowledgement(data))) {
    const { kind, name, stack, node = getNodeName(stack), untilMs, isUndone } = data;
    const location = kind === 'volume' ? { kind, name } : { kind, path: name, within: '/' };
    const bytes = (await ctx.forNode(node).deps.payloads?.measureData(location, signal)) ?? null;
    if (bytes === 0) continue;
    if (!isUndone && listDueSafetyArchives(ctx.deps).some(({ plan }) => plan.target === stack)) {
      const says = `${kind} ${name} has the last writes from before a restore of ${stack}, which no archive holds yet`;
      const help = 'do not delete it: the controller archives it, and `windlass events` shows any failure';
      results.push(toWarning('old data', says, help));
      continue;
    }
    const leftMs = untilMs - clock.nowMs();
    const end = leftMs > 0 ? `for another ${formatAge(leftMs)}` : 'while it may be in use';
    const origin = isUndone ? `which ${stack} used during a failed restore` : `from before a restore of ${stack}`;
    const says = `${bytes === null ? 'an unknown size' : formatSize(bytes)} in ${kind} ${name}, ${origin}, retained ${end}`;
    const cure = `if you no longer need it and no container mounts it, delete the ${kind} on node ${node}`;
    results.push(toCost('old data', says, bytes ?? 0, cure));
  }
  return results;
}
