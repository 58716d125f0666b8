// Ends a restore whose stack runs on the restored data: restarts the other containers that use the data, and retains
// the replaced data.

import { asFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../ports/data-mover.ts';
import { takeNextOrder } from '../../state/archive-order.ts';
import { GENERATION_FOLDER, putRetainedData } from '../../state/data-generations.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import { endClientStop } from '../../state/stops.ts';
import { deleteSyntheticCommits, releaseRestorePins } from '../../state/synthetic-commits.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { recordRestoredVersion } from '../deploy/version-history.ts';
import { findPossibleClients, runsRestoreHooks } from '../links/database-clients.ts';
import { createRestoredHold } from '../reconcile/request-holds.ts';
import { readCurrentFleet } from '../source/current-fleet.ts';
import { getTreeDir } from '../stack-paths.ts';
import { startClients } from './clients/start-clients.ts';
import { isInOverlay } from './plan/discards.ts';
import { isKeptWhole } from './plan/other-owners.ts';
import { endReplacedRollbacks } from './replace-rollback.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { reinstateStack } from './restore-record.ts';
import { RESTORE_GRACE_MS } from './retained-data.ts';
import { listFolderHosts } from './swarm/folder-nodes.ts';
import { findVolumeNode } from './swarm/restore-context.ts';
import { releaseUsers } from './switch/data-switch.ts';
import { recordOverlayFiles } from './switch/restored-files.ts';

export async function finishRestore(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { store, clock } = journal.ctx.deps;
  const { plan } = journal.record;
  const { target } = plan;
  const nowMs = clock.nowMs();
  await endSwitch(journal, signal);
  await endReplacedRollbacks(journal, signal);
  await startClients(journal, signal);
  // If this stack was itself stopped as a client, its deploy has replaced or started those containers.
  endClientStop(journal.ctx.deps, target);
  // The restore has started the stack, so an earlier manual stop no longer applies.
  store.deleteHold(target, 'stopped', '');
  if (plan.only) reinstateStack(journal.ctx.deps, journal.record);
  else await adoptRestoredVersion(journal, nowMs);
  deleteUnusedCommits(journal);
  if (!plan.made.enclosed) await recordClientHooks(journal, nowMs);
  const part = plan.only ? `only ${plan.only.chosen.map(({ name }) => name).join(', ')} ` : '';
  publishEvent(journal.ctx.deps, {
    stack: target,
    level: 'info',
    reason: 'Restored',
    message: `${part}from archive ${plan.archive}${target === plan.stack ? '' : ` of ${plan.stack}`}`,
    revision: plan.commit,
  });
  // An isolated copy is never backed up, so its restore needs no place in the order of archives.
  const ended = plan.made.enclosed ? { madeAtMs: clock.nowMs() } : takeNextOrder(journal.ctx.deps);
  const { madeAtMs: endedAtMs, ...order } = ended;
  journal.save({ phase: 'done', endedAtMs, ...order, vaultBefore: null });
}

/** The hooks become due only once the restore has ended, so a crash before that does not make them run twice. */
export async function recordClientHooks(
  { ctx, record, plan: { target, only } }: RestoreJournal,
  sinceMs: number,
): Promise<void> {
  const { candidates } = await findPossibleClients(ctx, { target, writers: only?.writers }, record.clients);
  for (const { applied } of candidates.filter((candidate) => runsRestoreHooks(candidate, record.clients ?? [])))
    ctx.deps.state.stack.restoredProviders.put(applied.stack, { provider: target, sinceMs, results: {}, outputs: {} });
}

async function adoptRestoredVersion(journal: RestoreJournal, nowMs: number): Promise<void> {
  const { store } = journal.ctx.deps;
  const { plan } = journal;
  const { target } = plan;
  recordOverlayFiles(journal.ctx.deps, plan);
  const live = await readCurrentFleet(journal.ctx).catch(() => null);
  const declared = live?.fleet.stacks.get(target)?.sourceDigest;
  recordRestoredVersion(journal.ctx.deps, target);
  if (plan.followGit) store.deleteHold(target, 'held', '');
  else
    store.putHold(target, {
      ...createRestoredHold(plan.archive, nowMs),
      ...(declared === undefined ? {} : { whileDeclared: declared }),
    });
}

export async function endSwitch(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { state, clock } = journal.ctx.deps;
  const nowMs = clock.nowMs();
  await releaseUsers(journal, signal);
  state.request.switchLocks.delete(journal.record.id);
  retainReplacedData(journal, nowMs);
  await removeSwitchedCopies(journal, signal);
}

function retain(
  { ctx, plan, record }: RestoreJournal,
  kind: DataLocation['kind'],
  name: string,
  sinceMs: number,
  untilMs: number,
): void {
  const stored = kind === 'volume' ? 'volume' : 'folder';
  const { node } = findVolumeNode(plan, name) ?? {};
  const place = { name, stack: plan.target, ...(node && { node }) };
  putRetainedData(ctx.deps.state, { kind: stored, ...place, restore: record.id, sinceMs, untilMs });
}

/** Leaves a copy that nothing needs to the garbage collection. */
export function retainForRemoval(journal: RestoreJournal, copy: DataLocation): void {
  const nowMs = journal.ctx.deps.clock.nowMs();
  retain(journal, copy.kind, getLocationName(copy), nowMs, nowMs);
}

function retainReplacedData(journal: RestoreJournal, nowMs: number): void {
  const { deps } = journal.ctx;
  const { retained, orphaned } = deps.state.volume;
  const { replaced, target } = journal.plan;
  const isRetained = (name: string): boolean => retained.get(toVolumeKey(target, name)) !== null;
  const { targets = [], moves = [], unkept = [], spared = [] } = journal.record.switch ?? {};
  const untilMs = nowMs + RESTORE_GRACE_MS;
  const until = new Date(untilMs).toISOString();
  for (const { from, to } of moves.filter(({ role, state }) => role === 'retain' && state !== 'skipped')) {
    const [live, copy] = [getLocationName(from), getLocationName(to)];
    // Other data, such as that of a pruned stack, is in no safety archive, and no approver agreed to discard it.
    const expires = replaced.some(({ name }) => isWithin(live, name)) || isRetained(live) || isRetained(copy);
    if (expires) retain(journal, to.kind, copy, nowMs, untilMs);
    journal.report(
      describeLocation(from),
      `replaced; the previous data is kept in ${copy} until ${expires ? until : 'you remove it'}`,
    );
  }
  const switched = targets.map(({ live }) => getLocationName(live));
  for (const name of switched) {
    retained.delete(toVolumeKey(target, name));
    orphaned.delete(toVolumeKey(target, name));
  }
  for (const { kind, name } of replaced) {
    if ([...switched, ...spared.map(({ live }) => getLocationName(live))].some((live) => isWithin(name, live)))
      continue;
    if (isKeptWhole(journal.plan.kept, { kind, name })) continue;
    if (unkept.includes(name))
      journal.report(`${kind} ${name}`, 'replaced; it alone has the excluded paths, so it is kept until you remove it');
    else if (isInOverlay(deps, { kind, name }))
      journal.report(`${kind} ${name}`, 'no longer mounted, and left untouched');
    else {
      retain(journal, kind, name, nowMs, untilMs);
      journal.report(`${kind} ${name}`, `replaced; kept until ${until}`);
    }
  }
}

/**
 * Removes the volumes and folders into which the archive was unpacked before the switch. One that cannot be removed is
 * left to the garbage collection.
 */
async function removeSwitchedCopies(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  const { state, settings } = ctx.deps;
  if (!record.switch) return;
  const copies = [...record.switch.targets, ...(record.switch.spared ?? [])].map(({ staged }) => ({
    copy: staged,
    host: ctx.deps,
  }));
  const inUse = Object.values(record.switch.generation?.folders ?? {});
  for (const staging of new Set(plan.folders.flatMap(({ to }) => GENERATION_FOLDER.exec(to)?.[0] ?? []))) {
    if (inUse.some((path) => path.startsWith(staging))) continue;
    const tree = getTreeDir(settings.stateDir, plan.target);
    const copy = { kind: 'folder', path: `${tree}/${staging.slice(0, -1)}`, within: tree } as const;
    copies.push(...listFolderHosts(ctx.deps, plan).map((host) => ({ copy, host })));
  }
  for (const { copy, host } of copies)
    try {
      const { payloads } = requireArchiveTools(host);
      await (copy.kind === 'volume' ? payloads.removeVolume(copy.name, signal) : payloads.removePath(copy, signal));
      if (copy.kind === 'volume') state.volume.owners.delete(toVolumeKey(plan.target, copy.name));
      const { items } = journal.record;
      const item = describeLocation(copy);
      if (Object.hasOwn(items, item))
        journal.save(
          { items: { ...items, [item]: 'written and verified; temporary, and removed after the switch' } },
          'soon',
        );
    } catch (error) {
      retainForRemoval(journal, copy);
      journal.report(
        describeLocation(copy),
        `not removed yet: ${ctx.deps.redact(asFault(error, 'PAYLOAD_FAILED').message)}`,
      );
    }
}

/** Deletes the synthetic commits that are neither deployed nor rollback targets, and unpins their archives. */
export function deleteUnusedCommits(journal: RestoreJournal): void {
  const { store, state } = journal.ctx.deps;
  const { target } = journal.plan;
  const previous = state.stack.previous.get(target);
  const rollback = state.stack.rollbacks.get(target);
  const needed = [store.applied(target)?.revision, previous?.revision, rollback?.instead];
  deleteSyntheticCommits(state, target, new Set(needed.filter((revision) => revision !== undefined)));
  releaseRestorePins(state);
}
