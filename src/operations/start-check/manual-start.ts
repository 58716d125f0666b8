// The start check of a manual start, a restart, a scaling or a job, which runs the deployed version and must work without git.

import type { Change } from '../../core/diff/change.ts';
import { listProjectContainers } from '../../core/diff/containers.ts';
import type { ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { createHoldFault, formatAccept, type Stake } from '../../core/start-check/stake.ts';
import type { Applied } from '../../core/state/applied.ts';
import { isAnonymous } from '../../core/storage/location.ts';
import { listObservedUses } from '../../core/storage/stack-uses.ts';
import {
  findRestarted,
  isSameStorage,
  type Loss,
  listDataUsers,
  listWatchableUses,
  type VanishedData,
  type WatchedUse,
} from '../../core/storage/watched-data.ts';
import type { OperationContext } from '../context.ts';
import type { Dependencies } from '../dependencies.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { describeVanished, holdsStart } from '../storage/describe-vanished.ts';
import { examineStorage } from '../storage/examine-storage.ts';
import { identifyStorage, readCreationTime } from '../storage/identify-storage.ts';
import { hasUnwatchedVolume, readWatchedData, storeWatchUpdate } from '../storage/vanished-data.ts';
import { toMissingStakes } from './missing-data.ts';
import { listStakes } from './rules.ts';

/** Throws the hold if the start of the services would take anything from them. */
export async function checkManualStart(
  ctx: OperationContext,
  name: string,
  services: readonly string[],
): Promise<void> {
  const applied = ctx.deps.store.applied(name);
  if (!applied || applied.desired.sandbox) return;
  const vanished = await recordVanished(ctx, applied, services);
  const others = (await listOtherStakes(ctx, applied, services).catch(ignoreFault)) ?? [];
  const stakes = [...toMissingStakes({ name, desired: applied.desired }, vanished, services), ...others];
  const hold = createHoldFault(name, stakes);
  if (!hold) return;
  // Only a heal can be accepted, and a stopped stack is not healed.
  const resume = ctx.deps.store.holds(name).length > 0 ? `\`windlass resume ${name}\` and ` : '';
  const flags = [...new Set(stakes.map(({ acceptedBy }) => acceptedBy))];
  const goAhead = others.length > 0 ? [`to go ahead, run ${resume}\`${formatAccept(name, flags)}\``] : [];
  const cure = [...new Set(stakes.map(({ cure }) => cure)), ...goAhead].join('; ');
  throw new Fault(hold.code, hold.message, { data: { stack: name, cure } });
}

/**
 * Throws the hold if a job's container could mount data that has vanished. The job would create that storage anew, and
 * its files would then pass for a copy of the data. `service` is null if the job may mount any storage of the stack.
 */
export async function checkJobStart(ctx: OperationContext, applied: Applied, service: string | null): Promise<void> {
  const { stack: name, desired } = applied;
  const all = desired.services.map(({ name }) => name);
  const services = service !== null && all.includes(service) ? [service] : all;
  const stakes = toMissingStakes({ name, desired }, await recordVanished(ctx, applied, services), services);
  const hold = createHoldFault(name, stakes);
  if (!hold) return;
  const cure = [...new Set(stakes.map(({ cure }) => cure))].join('; ');
  throw new Fault(hold.code, hold.message, { data: { stack: name, cure } });
}

/** Runs the rules that need the stack's definition. No container is created, so the changes are only starts. */
async function listOtherStakes(
  ctx: OperationContext,
  applied: Applied,
  services: readonly string[],
): Promise<readonly Stake[]> {
  const name = applied.stack;
  const snapshot = await ctx.reader.read(applied.revision);
  const evaluated = await ctx.evaluator.evaluateStack(name, snapshot, await ctx.observer.observeFor(applied, [name]));
  if (evaluated.kind !== 'evaluated') return [];
  const changes = listProjectContainers(evaluated.index, applied.project)
    .filter(({ service }) => services.includes(service))
    // A restart takes nothing from a running container, unless that has a folder beneath a disk.
    .filter(({ state, coveredMounts }) => state !== 'running' || coveredMounts)
    .map(
      ({ service, id, name }): Change => ({
        repair: 'start',
        cause: 'stopped',
        service,
        id,
        name,
        detail: '',
        fields: [],
        argument: '',
        aliases: [],
      }),
    );
  return listStakes(ctx.deps, { ...evaluated, diff: { ...evaluated.diff, situation: 'drift', changes } });
}

/** Records the data that the services have lost, and returns all that has vanished. */
export async function recordVanished(
  ctx: OperationContext,
  applied: Applied,
  services: readonly string[],
): Promise<readonly VanishedData[]> {
  const { deps } = ctx;
  const name = applied.stack;
  const { desired } = applied;
  const before = deps.state.stack.watchedData.get(name);
  const record = readWatchedData(deps, name);
  // An anonymous volume lasts as long as its container.
  const isNeeded = (use: WatchedUse): boolean =>
    use.identity !== null &&
    !isAnonymous(use.location) &&
    listDataUsers(desired, use).some((user) => services.includes(user));
  if (!record.uses.some(isNeeded) && record.vanished.length === 0) return [];
  const index = await ctx.observer.observeFor(applied, [name]);
  // After a failed deploy, the containers may mount other storage than the applied version.
  const mounted = desired.swarm ? record.uses : listObservedUses(desired, index);
  const observed = listWatchableUses(desired, index);
  const renewed = new Map<WatchedUse, WatchedUse>();
  const losses: Loss[] = [];
  const isLost = ({ location }: WatchedUse): boolean => losses.some(({ use }) => isSameStorage(use.location, location));
  for (const use of record.uses.filter(isNeeded)) {
    const hasContainer = mounted.some(({ service }) => service === use.service);
    if (isLost(use) || (hasContainer && !mounted.some(({ location }) => isSameStorage(location, use.location))))
      continue;
    const sighting = await examineStorage(deps, { name, index }, use, findRestarted(use, record.uses, observed));
    if (sighting.state === 'missing' || sighting.state === 'replaced') losses.push({ use, sighting });
    else renewed.set(use, { ...use, identity: sighting.identity });
  }
  let uses = record.uses.filter((use) => !isLost(use)).map((use) => renewed.get(use) ?? use);
  const open: VanishedData[] = [];
  for (const entry of record.vanished) {
    const returned = isNeeded(entry.use) && !entry.sighting.isEmptied && (await findReturned(deps, name, index, entry));
    if (returned) uses = [...uses.filter(({ location }) => !isSameStorage(location, returned.location)), returned];
    else open.push(entry);
  }
  let vanished = open;
  if (losses.length + open.length > 0) {
    const declared = await readDeclaration(ctx, applied);
    // A stack must still start when git is lost.
    if (!declared) return [];
    const hasOtherData = uses.some(({ identity }) => identity !== null) || hasUnwatchedVolume(desired, index, losses);
    const added = await describeVanished(deps, declared, declared.settings, losses, hasOtherData);
    const older = open.filter((entry) => !added.some(({ notice }) => notice.message === entry.notice.message));
    vanished = [...older, ...added].map((entry) => ({
      ...entry,
      notice: {
        ...entry.notice,
        isUnplanned: entry.notice.isUnplanned && holdsStart(declared.settings, desired, entry),
      },
    }));
  }
  storeWatchUpdate(deps, { name, watchUpdate: { before, after: { atMs: index.observed.atMs, uses, vanished } } });
  return vanished;
}

/** A new folder with content is the operator's copy only if the stack has been stopped ever since the loss. */
async function findReturned(
  deps: Dependencies,
  name: string,
  index: ObservedIndex,
  { use, notice }: VanishedData,
): Promise<WatchedUse | null> {
  // Unlike a creation time, an inode number is given out again.
  if (readCreationTime(use.identity) === null) return null;
  const { state, identity } = await identifyStorage(deps, { name, index }, use);
  const hasStayedStopped =
    notice.isUnplanned &&
    deps.store.holds(name).some(({ kind, sinceMs }) => kind === 'stopped' && sinceMs <= notice.sinceMs);
  return state === 'present' && (identity === use.identity || hasStayedStopped) ? { ...use, identity } : null;
}

/** A commit that changes only settings deploys nothing, so `settings` comes from the newest commit that has the stack. */
async function readDeclaration(ctx: OperationContext, applied: Applied) {
  const name = applied.stack;
  const current = await readCurrentFleet(ctx).catch(ignoreFault);
  const snapshot = (await ctx.reader.read(applied.revision).catch(ignoreFault)) ?? current;
  const stack = snapshot?.fleet.stacks.get(name);
  if (!snapshot || !stack) return null;
  return { name, snapshot, stack, resolved: applied, settings: current?.fleet.stacks.get(name) ?? stack };
}
