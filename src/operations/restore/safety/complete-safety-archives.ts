// A safety archive is the backup that a restore takes of the data that it replaces. It lacks what the stack wrote while
// the restore was being prepared, so this file replaces it with an archive of the data as it was at the switch to the
// restored data. Nothing uses the previous data by then, so reading it stops no service.

import { encodeManifest, MANIFEST_VERSION, type Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { withoutRebuiltPaths } from '../../../core/databases/data-directory.ts';
import { asFault, Fault, ignoreFault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { chooseBootMode } from '../../../core/spec/restore-boot.ts';
import { hasElapsed } from '../../../core/status/stored-times.ts';
import type { BlobWriter as RepositoryWriter } from '../../../ports/blob-repository.ts';
import { formatArchivePin } from '../../../state/codecs/archive-pin.ts';
import { formatBackupRunMessage } from '../../../state/codecs/backup-run-message.ts';
import { publishEvent } from '../../../state/event-bus.ts';
import type { RestoreRecord } from '../../../state/records/restore.ts';
import type { SafetySource } from '../../../state/records/safety-source.ts';
import type { State } from '../../../state/state.ts';
import { listDueSafetyArchives } from '../../../state/unfinished-restores.ts';
import { ArchiveCatalog } from '../../archive/catalog.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import { getMainStore, probeMainStore } from '../../archive/store-presence.ts';
import { type BlobWriter, createBlobWriter } from '../../backup/blob-writer.ts';
import { CAPTURED, excluded } from '../../backup/capture/data-location.ts';
import { confirmResticPayloads } from '../../backup/confirm-restic.ts';
import { copyAtRest } from '../../backup/copies/copy-at-rest.ts';
import { openResticWriter } from '../../backup/restic-writer.ts';
import type { OperationContext } from '../../context.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { RestoreJournal } from '../restore-journal.ts';
import { assertPlannedNodes, openRestoreContext } from '../swarm/restore-context.ts';
import { locatePreviousData, type PreviousData } from './previous-data.ts';
import { toSafetyBackup } from './take-safety-archive.ts';

/**
 * Retries are this far apart because they are costly: an attempt may read all the data before it fails on a full store.
 */
export const SAFETY_RETRY_MS = 15 * 60_000;

/** The attempts that run in this process, by restore. A request and the controller's loop may both ask for one. */
const attempts = new WeakMap<State, Map<string, Promise<void>>>();

/**
 * Completes the safety archives that are due. It takes no lease, so the restored stacks are healed meanwhile. A failure
 * is reported and tried again by a later call, and the previous data is kept until then. Returns the selected restores
 * whose safety archive is still incomplete.
 */
export async function completeSafetyArchives(
  ctx: OperationContext,
  isSelected: (stack: string) => boolean,
  { signal, note }: { readonly signal: AbortSignal; readonly note?: (line: string) => void },
): Promise<readonly RestoreRecord[]> {
  const { state, clock } = ctx.deps;
  const running = attempts.get(state) ?? new Map<string, Promise<void>>();
  attempts.set(state, running);
  const listDue = () => listDueSafetyArchives(ctx.deps).filter(({ plan }) => isSelected(plan.target));
  for (const { id } of listDue()) {
    const record = listDue().find((due) => due.id === id);
    if (record && !running.has(id) && hasElapsed(record.safetyFailedAtMs ?? -Infinity, SAFETY_RETRY_MS, clock.nowMs()))
      running.set(
        id,
        attemptCompletion(ctx, record, signal, note).finally(() => running.delete(id)),
      );
    await running.get(id);
  }
  return listDue();
}

async function attemptCompletion(
  ctx: OperationContext,
  record: RestoreRecord,
  signal: AbortSignal,
  note?: (line: string) => void,
): Promise<void> {
  const { clock, redact } = ctx.deps;
  try {
    await completeSafetyArchive(new RestoreJournal(openRestoreContext(ctx, record.plan), record, note), signal);
  } catch (error) {
    if (signal.aborted) throw new Fault('CANCELLED', 'the safety archive was interrupted', { cause: error });
    const current = ctx.deps.state.request.restores.get(record.id);
    // The new archive is already recorded and only the tidying up has failed, so there is nothing to report.
    if (!current?.safetyDue) return;
    const reason = redact(asFault(error, 'ARCHIVE_FAILED').message);
    const status = `archive ${record.safetyArchive} lacks the last writes, so the previous data is kept until the controller can archive it: ${reason}`;
    new RestoreJournal(ctx, current, note).report('live data', status, { safetyFailedAtMs: clock.nowMs() });
    if (record.safetyFailedAtMs === undefined) publishSafetyEvent(ctx, record, 'warning', status);
  }
}

const publishSafetyEvent = (
  ctx: OperationContext,
  { plan }: RestoreRecord,
  level: 'info' | 'warning',
  message: string,
) => publishEvent(ctx.deps, { stack: plan.target, level, reason: 'SafetyArchive', message, revision: '' });

const isSamePayload = (a: SafetySource['identity'], b: SafetySource['identity']): boolean =>
  a.kind === b.kind && a.name === b.name;

async function completeSafetyArchive(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  const { state, clock } = ctx.deps;
  const { archives } = requireArchiveTools(ctx.deps);
  const firstId = record.safetyArchive ?? '';
  await probeMainStore(ctx.deps);
  await assertPlannedNodes(ctx, plan, signal);
  const { manifest: first } = await readArchive(archives, firstId);
  const isArchived = ({ identity }: SafetySource): boolean =>
    first.payloads.some((old) => isSamePayload(old, identity));
  const located = await locatePreviousData(journal, isArchived, signal);
  const exposed = listExposedSources(record, first, located);
  const previous = {
    ...located,
    inUse: located.inUse.filter((name) => exposed.every(({ mounted }) => mounted !== name)),
  };
  const carried = first.payloads.filter((old) => exposed.some(({ identity }) => isSamePayload(old, identity)));
  const archive = await writeArchive(journal, first, previous, carried, signal);
  // The first archive and the previous data are removed on the strength of this archive.
  if ((await getMainStore(archives).verify(archive ?? firstId, signal)).wrong.length > 0)
    throw new Fault('ARCHIVE_DAMAGED', `archive ${archive ?? firstId} does not read back as it was written`);

  const omitted = [...previous.inUse, ...previous.gone];
  const remark =
    omitted.length === 0 ? '' : `, without ${omitted.join(', ')}, of which archive ${firstId} has an earlier state`;
  state.archive.pins.put(archive ?? firstId, formatArchivePin({ kind: 'safety', restore: record.id }));
  journal.report('live data', `archived as ${archive ?? firstId}${remark}`, {
    safetyArchive: archive ?? firstId,
    safetyDue: null,
    safetyCompletedAtMs: clock.nowMs(),
  });
  if (archive === null) return;
  const message = `archive ${archive} holds the data as it was at the switch${remark}`;
  publishSafetyEvent(ctx, record, previous.gone.length > 0 ? 'warning' : 'info', message);
  const isReplaced = (old: PayloadRecord): boolean =>
    old.kind === 'dump' ||
    carried.includes(old) ||
    previous.atRest.some(({ identity }) => isSamePayload(old, identity));
  if (omitted.length === 0 && first.payloads.every(isReplaced))
    await removeFirstArchive(ctx, first.stack, firstId, archive);
}

/**
 * Lists the sources that a partial restore has left in place for its one-shots and hooks to write. Only the first
 * archive has their earlier state, so the new archive takes over those payloads.
 */
function listExposedSources(
  { plan, safetyDue }: RestoreRecord,
  first: Manifest,
  { atRest, inUse }: PreviousData,
): readonly SafetySource[] {
  if (!plan.only?.exposed) return [];
  return (safetyDue ?? [])
    .filter(({ mounted }) => inUse.includes(mounted) && !atRest.some((inner) => isWithin(inner.mounted, mounted)))
    .filter(({ identity }) => first.payloads.some((old) => isSamePayload(old, identity) && !old.rebuilt));
}

/**
 * Removes the incomplete safety archive, so that an operator cannot restore it by mistake. If it is in use, it stays
 * and expires later.
 */
async function removeFirstArchive(ctx: OperationContext, stack: string, id: string, successor: string): Promise<void> {
  ctx.deps.state.archive.pins.delete(id);
  const snapshot = await readCurrentFleet(ctx);
  if (!snapshot) return;
  const why = `replaced by ${successor.slice(0, 12)}, which also has the later writes`;
  if (!(await new ArchiveCatalog(ctx.deps).removeArchive(snapshot, id, true, why).catch(ignoreFault))) return;
  // The message of the backup's run names the archive, and must stay as it is.
  const run = ctx.deps.store
    .runs({ stack, operations: ['backup'] })
    .find(({ message }) => message === formatBackupRunMessage(id));
  if (run)
    ctx.deps.state.runResults.save({ ...run, changes: [...run.changes, `this archive was removed, and ${why}`] });
}

/** Returns null if the first archive already holds exactly this data. */
async function writeArchive(
  journal: RestoreJournal,
  first: Manifest,
  previous: PreviousData,
  carried: readonly PayloadRecord[],
  signal: AbortSignal,
): Promise<string | null> {
  const { deps } = journal.ctx;
  const { archives } = requireArchiveTools(deps);
  const store = getMainStore(archives);
  const written: string[] = [];
  const writer = createBlobWriter(store, signal, (digest) => written.push(digest));
  const needsRestic = previous.atRest.some(({ isForRestic }) => isForRestic);
  const repository = needsRestic ? await openResticWriter(archives, first.stack, signal) : null;
  try {
    const payloads: PayloadRecord[] = [];
    for (const entry of previous.atRest)
      payloads.push(
        await storeSource(
          journal,
          withWholeDatabases(entry, first),
          entry.isForRestic ? repository : null,
          writer,
          signal,
        ),
      );
    await confirmResticPayloads(deps, first.stack, payloads, signal);
    payloads.push(...carried);
    const isUnchanged = (old: PayloadRecord): boolean =>
      !old.rebuilt &&
      payloads.some((payload) => isSamePayload(old, payload) && old.plainDigest === payload.plainDigest);
    if (first.payloads.length === payloads.length && first.payloads.every(isUnchanged)) return null;
    // With a fixed time, an attempt that is repeated after a crash stores the same archive again.
    const { bytes } = encodeManifest({
      ...describeFiles(first, payloads, previous),
      ...(first.only && { only: first.only.filter((name) => !isOmittedPart(journal.record, name, previous)) }),
      madeAtMs: journal.record.endedAtMs,
    });
    return await store.putManifest(bytes, archives.sign(bytes));
  } finally {
    await repository?.close();
    await store.release(written).catch(() => {});
  }
}

/** An undo asks for every part that the archive names, and would be refused if the data of one were missing. */
function isOmittedPart({ plan }: RestoreRecord, name: string, { atRest, inUse, gone }: PreviousData): boolean {
  const part = toSafetyBackup(plan).only?.find((candidate) => candidate.name === name);
  const holds = (outer: string): boolean => part !== undefined && isWithin(part.source, outer);
  const archived = atRest.map(({ mounted }) => mounted).filter(holds);
  return [...inUse, ...gone].filter(holds).some((omitted) => !archived.some((inner) => isWithin(inner, omitted)));
}

/**
 * Drops the `backup.exclude` globs inside a database's files. The first archive had a complete dump in their place, so
 * this one needs all of the files.
 */
function withWholeDatabases(entry: SafetySource, first: Manifest): SafetySource {
  const { exclude: globs = [], ...identity } = entry.identity;
  const exclude = withoutRebuiltPaths(
    globs,
    first.payloads.find((old) => isSamePayload(old, identity))?.rebuilt?.paths,
  );
  return {
    ...entry,
    identity: { ...identity, ...(exclude.length > 0 && { exclude }) },
    unread: entry.unread.filter((glob) => exclude.includes(glob) || !globs.includes(glob)),
  };
}

function storeSource(
  journal: RestoreJournal,
  { source, identity, unread }: SafetySource,
  repository: RepositoryWriter | null,
  writer: BlobWriter,
  signal: AbortSignal,
): Promise<PayloadRecord> {
  const { deps, node } = journal.ctx;
  const { payloads } = requireArchiveTools(deps);
  const label = `${identity.kind} ${identity.name}`;
  const activity = `archiving the previous ${label}`;
  journal.note(activity);
  return journal.withProgress((report) =>
    copyAtRest(
      { source, label, identity, exclude: unread, services: [], node: node.name, repository },
      { deps, stack: journal.plan.target, payloads, writer, signal },
      (doneBytes, totalBytes) => report(activity, doneBytes, totalBytes),
    ),
  );
}

/**
 * Builds the new archive's manifest, with the first archive's declaration and secrets. It lists no dumps, because the
 * files of a stopped server can be restored as they are.
 */
function describeFiles(
  first: Manifest,
  payloads: readonly PayloadRecord[],
  { atRest, inUse, gone }: PreviousData,
): Manifest {
  const { databases: _databases, bootServices: _bootServices, caveats: before = [], ...declaration } = first;
  // The files of a database keep its subscriptions as they are.
  const caveats = before.filter(({ kind }) => kind !== 'subscription');
  const mounts = (first.mounts ?? []).map((mount) => {
    const { service, target, type, source } = mount;
    const place = { service, target, type, source };
    const isIn = (names: readonly string[]): boolean => names.some((name) => isWithin(source, name));
    if (atRest.some(({ mounted }) => mounted === source)) return { ...place, ...CAPTURED };
    if (mount.status !== 'captured' || mount.reason === 'encrypted') return mount;
    if (isIn(gone))
      return {
        ...place,
        status: 'uncovered' as const,
        reason: 'missing',
        detail: `the previous data of ${source} no longer exists`,
      };
    return isIn(inUse)
      ? { ...place, ...excluded('stays', `the restore did not replace ${source}, so it stays as it is`) }
      : mount;
  });
  const listOmissions = (list: Manifest['mounts'] = []): readonly string[] =>
    list.flatMap(({ status, detail }) => (status === 'captured' ? [] : detail));
  const outdated = [...listOmissions(first.mounts), ...first.payloads.flatMap(({ notCaptured }) => notCaptured)];
  const hasPayload = (key: string): boolean => payloads.some(({ kind, name }) => kind === 'volume' && name === key);
  // A manifest lists an undeclared volume only if it has its data.
  const added = atRest
    .filter(({ identity }) => identity.kind === 'volume' && first.volumes.every(({ key }) => key !== identity.name))
    .map(({ identity, mounted }) => ({
      key: identity.name,
      name: mounted,
      external: false,
      driver: 'local',
      driverOpts: {},
      labels: {},
    }));
  return {
    ...declaration,
    version: MANIFEST_VERSION,
    ...(caveats.length > 0 && { caveats }),
    payloads,
    mounts,
    volumes: [...first.volumes, ...added].map((volume) => ({
      ...volume,
      payload: hasPayload(volume.key) ? volume.key : null,
    })),
    boot: chooseBootMode({ backup: null, hasRestoreHook: false }),
    restoreJobs: [],
    quiesced: first.quiesced.map(({ service, how }) => ({
      service,
      how: payloads.some(({ live }) => live?.services.includes(service)) ? how : 'stop',
    })),
    notCaptured: [
      ...new Set([
        ...first.notCaptured.filter((line) => !outdated.includes(line)),
        ...listOmissions(mounts),
        ...payloads.flatMap(({ notCaptured }) => notCaptured),
      ]),
    ],
  };
}
