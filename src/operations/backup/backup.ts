// Backs up one deployed stack: runs its hooks, quiesces it and archives its data. A failed backup leaves no archive.

import { describeAutoQuiesce } from '../../core/archive/auto-quiesce.ts';
import { describeEmptiedData } from '../../core/archive/lost-data.ts';
import { encodeManifest } from '../../core/archive/manifest.ts';
import { describeKilledWriters, describeLiveData, findBackupGaps, markPartial } from '../../core/archive/partial.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { raceAbort } from '../../core/async/race.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { listScaledServices } from '../../core/hook/running-hooks.ts';
import { selectOperationPhases } from '../../core/hook/select-phases.ts';
import { hasDumpJobs, type Quiesce } from '../../core/spec/kinds/backup.ts';
import type { LoadedStack } from '../../core/spec/loaded.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { HookRecord } from '../../core/status/event.ts';
import { formatBackupRunMessage } from '../../state/codecs/backup-run-message.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { findInInventory } from '../../state/inventory.ts';
import { assertLeasesHeld } from '../../state/lease-scope.ts';
import type { BackupResult, LastBackup } from '../../state/records/backup.ts';
import { dumpsInHooks, getBackupSettings, resolveBackupSettings } from '../archive/backup-settings.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { recordRetention } from '../archive/record-retention.ts';
import { getMainStore, probeMainStore } from '../archive/store-presence.ts';
import type { OperationContext } from '../context.ts';
import { explainAbort } from '../guards/explain-abort.ts';
import type { RunRecorder } from '../guards/run-recorder.ts';
import { loadBackupSpec } from '../hooks/backup-spec.ts';
import { renderPhaseActions } from '../hooks/due-phases.ts';
import { endAbandonedPhases, endPostPhase, withRemarks } from '../hooks/end-open-phases.ts';
import { openPostPhase } from '../hooks/open-phases.ts';
import { resumeInterruptedHooks } from '../hooks/resume-interrupted.ts';
import { withHooks } from '../hooks/run-phase.ts';
import { unquiesceStack } from '../lifecycle/quiesce.ts';
import { resetOneShotAttempts } from '../reconcile/reset-one-shot-attempts.ts';
import type { TransferListeners } from '../transfer-meter.ts';
import {
  assertDumpWritten,
  chooseQuiesceModes,
  planFullStop,
  replaceAuto,
  selectResticSources,
  unmarkDumpedServers,
} from './backup-sources.ts';
import { type BackupTurn, type TurnOptions, withBackupTurn } from './backup-turn.ts';
import { createBlobWriter, readLastManifest } from './blob-writer.ts';
import { prepareManifest } from './build-manifest.ts';
import { excludeSealedFiles } from './capture/exclude-sealed.ts';
import { planCapture } from './capture/plan-capture.ts';
import { listUnreadPaths } from './capture/rebuilt-folders.ts';
import { confirmResticPayloads } from './confirm-restic.ts';
import { dumpDatabases } from './dump-databases.ts';
import { BackupProofs } from './dump-proofs.ts';
import { findOtherWriters } from './other-users.ts';
import { type ReadSourcesInput, readSources } from './read-sources.ts';
import { type BackupSubject, loadBackupSubject, sealOrRecallHostFiles } from './recorded-subject.ts';
import { openResticWriter, planTreeCapture } from './restic-writer.ts';
import { ReusablePayloads } from './reusable-payloads.ts';
import type { SourceToRead } from './source-copy.ts';
import { type StoredProject, storeProject } from './store-project.ts';
import { StoreWaits } from './store-waits.ts';
import { openSwarmBackup } from './swarm/backup-context.ts';

export interface BackupOptions extends TurnOptions {
  readonly onTransfer?: TransferListeners['onTransfer'];
  /** Reads all data, even if it is unchanged since the last backup. */
  readonly isFull?: boolean;
  /**
   * When the caller will give up. The trial replay of a database dump is cut short before that time, and the dump is
   * then archived without proof that it restores.
   */
  readonly untilMs?: number | undefined;
  /** The volume names and paths that the move does not take along. */
  readonly skipped?: readonly string[];
}

/** Marks the post-backup phases as completed, so that they are skipped. */
const SKIP_POST_BACKUP = {
  has: (phase: string) => selectOperationPhases('backup').after.some((postPhase) => postPhase === phase),
  add() {},
};

/** Implements the `backup` hook action. It uses the lease of the enclosing operation and fires no further hooks. */
export const createBackupAction =
  (ctx: OperationContext) =>
  async (stack: string, signal: AbortSignal, untilMs?: number): Promise<void> => {
    const { archive } = await backup(ctx, stack, { signal, trigger: 'hook', isNested: true, untilMs });
    const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, archive);
    const attempt = ctx.deps.store.attempt(stack);
    const isBeforeUpdate =
      attempt?.operation === 'update' && !attempt.lastFault && !attempt.completedPhases.includes('pre_update');
    if (isBeforeUpdate && !attempt.backup)
      ctx.deps.store.putAttempt({ ...attempt, backup: archive, backupGaps: findBackupGaps(manifest) });
  };

/**
 * Throws NOT_FOUND if the stack is not deployed, LOCK_HELD, or a PAYLOAD_* or ARCHIVE_* fault. A SERVICE_* fault
 * means that the archive exists, but a service did not come back.
 */
export async function backup(parent: OperationContext, stack: string, options: BackupOptions): Promise<BackupResult> {
  const ctx = parent.forStack(stack);
  return withBackupTurn(ctx, stack, options, (applied, turn, run) =>
    runBackup(ctx, applied, { ...options, signal: turn.signal }, turn, run).catch(async (error: unknown) => {
      if (options.isNested || !turn.isInTheWay) throw error;
      const fault = asFault(explainAbort(turn.signal, error), 'ARCHIVE_FAILED');
      const owner = { stack, operation: 'backup' } as const;
      throw withRemarks(fault, await endPostPhase(ctx, owner, { note: options.note, ended: run.addHook }));
    }),
  ).catch(async (error: unknown) => {
    const { archives } = ctx.deps;
    // restic keeps what a failed backup has uploaded, which would leave the disk full for the stacks too.
    if (archives && error instanceof Fault && error.code === 'ARCHIVE_NO_SPACE')
      await raceAbort(getMainStore(archives).collect(), options.signal).catch(() => {});
    throw error;
  });
}

const runsHooks = ({ obstacle }: BackupSubject, { isNested }: BackupOptions): boolean =>
  !isNested && obstacle === undefined;

async function runBackup(
  ctx: OperationContext,
  applied: Applied,
  options: BackupOptions,
  turn: BackupTurn,
  run: RunRecorder,
): Promise<BackupResult> {
  const { state, clock } = ctx.deps;
  const { signal, purpose = 'backup', trigger = 'cli' } = options;
  const { stack, revision, desired } = applied;
  const startRun = () => run.start({ operation: 'backup', trigger, revision, digest: desired.digest, hooks: [] }).id;
  const subject = await turn.begin(startRun, async (signal) => {
    if (!options.isNested) await resumeInterruptedHooks(ctx, [stack], { ...options, signal });
    await unquiesceStack(ctx, stack, signal, options.move);
    const subject = await loadBackupSubject(ctx, applied, signal);
    turn.hasPostHooks = runsHooks(subject, options) && Boolean(subject.stack.hooks['post_backup']?.length);
    if (turn.hasPostHooks) {
      await endAbandonedPhases(ctx, stack, { signal, note: options.note, ended: run.addHook });
      openPostPhase(ctx.deps, { stack, operation: 'backup', ...(options.move && { request: options.move }) });
    }
    return subject;
  });
  const { startedAtMs } = run.record;
  // Open the stores before the hooks, so that a missing disk or a wrong password fails before a dump is taken.
  const waits = new StoreWaits(clock, signal);
  await waits.waitFor(probeMainStore(ctx.deps));
  if (!options.isNested) await waits.waitFor(probeRepository(ctx, subject.stack, signal));
  const restartFaults: Fault[] = [];
  const work = async (isCold = options.move !== undefined): Promise<BackupResult> => {
    const written = await writeArchive(ctx, subject, isCold, options, turn, (fault) => void restartFaults.push(fault));
    if (written) return written;
    await turn.resumeRead();
    return work(isCold);
  };
  const keepScaledFromHeals = (phase: 'pre_backup' | 'post_backup'): Promise<void> =>
    turn.keepFromHeals(listScaledServices(renderPhaseActions(subject.stack, subject.snapshot, phase)));
  if (subject.obstacle !== undefined)
    options.note?.(
      `warning: backing up what ${stack} mounts, without hooks, because it cannot be deployed: ${subject.obstacle}`,
    );
  if (runsHooks(subject, options)) await keepScaledFromHeals('pre_backup');
  const result = !runsHooks(subject, options)
    ? await work(options.move !== undefined || !(await refreshDumps(ctx, subject, options, run.addHook))).catch(
        (error: unknown) => {
          if (!(error instanceof Fault && error.code === 'DUMP_FAILED')) throw error;
          options.note?.(describeColdBackup(error));
          return work(true);
        },
      )
    : await withHooks(
        ctx,
        { ...subject, runningRevision: 'this' },
        'backup',
        {
          ...options,
          attempt: startedAtMs,
          ended: run.addHook,
          ...(options.move === undefined ? {} : { completed: SKIP_POST_BACKUP }),
        },
        async () => {
          await turn.keepFromHeals([]);
          const result = await work();
          await keepScaledFromHeals('post_backup');
          return result;
        },
      );
  // A safety archive is kept only for its restore, so it does not count as a scheduled backup.
  if (purpose === 'backup') {
    const last: LastBackup = { ...result, atMs: clock.nowMs(), durationMs: clock.nowMs() - startedAtMs };
    const other = state.stack.lastBackups.get(stack);
    // A deploy may have taken a newer backup while this one was being stored.
    const isOvertaken = other !== null && other.atMs <= last.atMs && other.atMs - other.durationMs > startedAtMs;
    if (!isOvertaken) state.stack.lastBackups.put(stack, last);
    // Let a deploy whose rehearsal was inconclusive try again, because an archive may be all that the rehearsal lacked.
    if (ctx.deps.store.attempt(stack)?.lastFault?.code === 'REHEARSAL_INCONCLUSIVE')
      resetOneShotAttempts(ctx.deps, stack);
  }
  state.archive.backupDurationMs.put(result.archive, clock.nowMs() - startedAtMs);
  for (const { code, message, data } of restartFaults) {
    const summary = `archive ${result.archive} is complete, but after the backup ${message}`;
    // The enclosing deploy or restore replaces these containers, and may be what repairs them.
    if (options.isNested) options.note?.(`warning: ${summary}`);
    else throw new Fault(code, summary, { data: { ...data, archive: result.archive } });
  }
  run.finish('succeeded', formatBackupRunMessage(result.archive));
  return result;
}

/**
 * Runs the `dump` jobs for a backup without hooks, which would otherwise archive a stale dump. Returns false if there
 * is no fresh dump, because hooks create it or because the jobs failed. A broken database must not block the restore or
 * deploy that would repair it.
 */
async function refreshDumps(
  ctx: OperationContext,
  subject: BackupSubject,
  options: BackupOptions,
  onHookEnd: (hook: HookRecord) => void,
): Promise<boolean> {
  const { dump = [] } = getBackupSettings(subject.stack);
  if (dump.length === 0) return !dumpsInHooks(subject.stack);
  if (subject.obstacle !== undefined) return false;
  const withoutHooks = { ...subject, stack: { ...subject.stack, hooks: {} } };
  try {
    await withHooks(
      ctx,
      withoutHooks,
      'backup',
      { ...options, attempt: ctx.deps.clock.nowMs(), ended: onHookEnd },
      async () => {},
    );
    return true;
  } catch (error) {
    if (options.signal.aborted || !(error instanceof Fault)) throw error;
    options.note?.(describeColdBackup(error));
    return false;
  }
}

const describeColdBackup = ({ message }: Fault): string =>
  `the dump failed (${message}); stopping the services and archiving all volumes instead`;

/**
 * Reads the stack's data and stores one archive. A cold backup (`isCold`) archives all volumes, and relies on no dump
 * that a job or hook has written. Returns null, and leaves no archive, if a database dump failed its trial replay. The
 * next call then archives that database server's files instead.
 */
async function writeArchive(
  nodeCtx: OperationContext,
  subject: BackupSubject,
  isCold: boolean,
  {
    signal,
    note = () => {},
    move,
    skipped,
    purpose = 'backup',
    onTransfer,
    isFull = false,
    isNested = false,
    untilMs,
  }: BackupOptions,
  turn: BackupTurn,
  onRestartFault: (fault: Fault) => void,
): Promise<BackupResult | null> {
  const { stack, resolved } = subject;
  const { desired } = resolved;
  const swarm = desired.swarm ? await openSwarmBackup(nodeCtx, desired, signal) : null;
  const ctx = swarm?.ctx ?? nodeCtx;
  const { deps } = ctx;
  const { archives, payloads } = deps;
  if (!archives || !payloads) throw new Fault('USAGE', 'no archive store is configured');
  // A cold backup stops every service that mounts data, so the files are consistent and newer than any dump.
  const appBackup = isCold ? null : loadBackupSpec(stack);
  const settings = await resolveBackupSettings(ctx, stack, isCold);
  recordRetention(deps, stack.name, settings);
  const waits = new StoreWaits(deps.clock, signal);
  const hostFiles = await waits.waitFor(sealOrRecallHostFiles(deps, subject, signal));
  const planned = await planCapture(ctx, subject, settings, purpose, signal, skipped);
  const hasOwnJobs = !isCold && hasDumpJobs(stack.backup);
  if (planned.jobs?.problem) {
    const message = `${planned.jobs.problem.summary}: ${planned.jobs.problem.help}`;
    if (hasOwnJobs) throw new Fault('DUMP_FAILED', message);
    note(`warning: ${message}`);
  }
  // Use the main store without its fallback to replicas. A new archive must not depend on a blob that only a replica
  // has, nor wait for a replica.
  const mainStore = getMainStore(archives);
  const blobStore = waits.wrapStore(mainStore);
  const locations = planned.captured.map(({ source }) => source);
  await swarm?.checkSources(locations, purpose === 'safety', note);
  for (const omission of planned.notCaptured) note(`not backed up: ${omission}`);
  const inRestic = selectResticSources(settings, planned.captured);
  // Open the repository before quiescing, so that a lock wait or an error causes no downtime.
  const repository =
    inRestic.size === 0 ? null : await waits.wrapRepository(openResticWriter(archives, stack.name, signal));
  // Decide whether unchanged data may reuse the last backup's payloads. A restore or a move is about to replace the
  // data, so its archive always reads everything. A remote store must opt in, because verifying a reused blob downloads
  // it, which providers charge for.
  const reusable =
    purpose === 'backup' && move === undefined && (settings.reuse ?? !archives.isRemote)
      ? new ReusablePayloads(deps, blobStore, stack.name, isFull)
      : null;
  const writtenDigests: string[] = [];
  const writer = createBlobWriter(blobStore, signal, (digest) => writtenDigests.push(digest));
  let storingProject: Promise<StoredProject> | undefined;
  let publishing: Promise<string> | undefined;
  try {
    // A move needs no dumps: it stops the servers, so their files are consistent.
    const databases = settings.databases.filter(
      ({ service }) => move === undefined && desired.services.some(({ name }) => name === service),
    );
    const proofs = new BackupProofs(ctx, resolved, { signal, note, isNested, untilMs });
    const dumps = await dumpDatabases(ctx, databases, {
      subject,
      settings,
      locations: planned.locations,
      writer,
      repository,
      proofs,
      toleratesFailure: isNested,
      signal,
      note,
      onTransfer,
    });
    const undumped = dumps.skipped.map(({ message }) => message);
    for (const line of undumped) note(`warning: ${line}`);
    const capture = planned.withRebuilt(dumps.dumped.map(({ folder }) => folder));
    const { captured, sealed } = excludeSealedFiles(capture.captured, hostFiles);
    const chosenModes =
      move === undefined
        ? chooseQuiesceModes(subject, settings, captured, findInInventory(deps, stack.name), dumps)
        : planFullStop(desired);
    // A restore is about to stop the services anyway, and what they save as they end belongs in its safety archive.
    const modes = purpose === 'safety' ? replaceAuto(chosenModes, 'stop') : chosenModes;
    const startStoringProject = (): Promise<StoredProject> =>
      (storingProject ??= storeProject(deps, subject, { sealed, writer, mayReuse: reusable !== null && !isFull }));
    const sources = captured.map((entry): SourceToRead => {
      const { source, location, identity, services } = entry;
      const restic = inRestic.has(source) ? repository : null;
      const store: SourceToRead['store'] = async ({ stream, done }) => {
        if (restic) {
          const stored = await restic.put(stream, { stack: stack.name, signal });
          return { ...identity, format: 'tar', ...stored, ...(await done) };
        }
        const blob = await writer.put(stream);
        return { ...identity, format: 'tar+zstd', blob, ...(await done) };
      };
      const label = `${identity.kind} ${location.name}`;
      const place = { source, identity, exclude: listUnreadPaths(entry) };
      const node = swarm?.findHolder(source) ?? ctx.node.name;
      const tree = planTreeCapture(restic, { ...place, payloads, stack: stack.name, node });
      return { ...place, ...tree, label, services, plain: restic !== null, store };
    });
    const describeArchive = async (quiesceModes: ReadonlyMap<string, Quiesce>) => {
      const completeManifest = await prepareManifest(ctx, subject, appBackup, {
        purpose,
        capture,
        databases: dumps.dumped.map(({ database }) => database),
        restoreJobs: settings.restore ?? [],
        quiesceModes,
        sealed,
        engine: swarm?.engine,
        writer,
      });
      return async (read: readonly PayloadRecord[]) => {
        if (hasOwnJobs) assertDumpWritten(read, capture);
        const records = [...unmarkDumpedServers(read, capture, dumps), ...dumps.dumped.map(({ payload }) => payload)];
        await waits.waitFor(confirmResticPayloads(deps, stack.name, records, signal));
        const manifest = completeManifest(records, await waits.waitFor(startStoringProject()));
        const { bytes } = encodeManifest(
          swarm ? { ...manifest, swarm: swarm.describe(subject.snapshot.revision.commit, locations) } : manifest,
        );
        return { manifest, bytes };
      };
    };
    const input: ReadSourcesInput = {
      stack: stack.name,
      project: desired.project,
      payloads,
      sources,
      modes,
      findOtherWriters: () =>
        findOtherWriters(ctx, { desired, locations: capture.locations, findSwarmNode: swarm?.findHostname }, signal),
      reusable,
      move,
      turn,
      confirmRead: async () => swarm?.assertUnmoved(locations),
      signal,
      note,
      onTransfer,
      onDowntimeEnd: () => void startStoringProject().catch(() => {}),
    };
    const { result, restartFault } = await readSources(ctx, input, describeArchive);
    const { manifest, bytes } = result;
    const records = manifest.payloads;
    // A cancellation ends the wait for the services, so their health is unknown.
    if (signal.aborted) throw new Fault('CANCELLED', 'the backup was cancelled', { cause: signal.reason });
    if (restartFault) onRestartFault(restartFault);
    if (!(await proofs.replayPending())) return null;
    // Another holder of the lease may have restarted the services while their data was being read.
    assertLeasesHeld();
    publishing = mainStore.putManifest(bytes, archives.sign(bytes));
    const archive = await waits.waitFor(publishing);
    reusable?.save();
    const unproven = move === undefined ? proofs.conclude(databases, manifest) : [];
    const blobs = new Map(records.map((record) => [record.blob.digest, record.blob.sizeBytes]));
    const sizeBytes = [...blobs.values()].reduce((sum, size) => sum + size, 0);
    const { partial } = markPartial(manifest);
    const suffix = partial ? ` is partial: it leaves out data; run \`windlass backups coverage ${stack.name}\`` : '';
    if (partial) note(`warning: the archive${suffix}`);
    const { still, stops } = describeAutoQuiesce(manifest);
    for (const line of [...still, ...stops]) note(line);
    const unstopped = describeLiveData(manifest);
    const killed = describeKilledWriters(manifest);
    const previous = purpose === 'backup' ? await waits.waitFor(readLastManifest(deps, stack.name)) : null;
    const emptied = previous ? describeEmptiedData(previous, manifest) : [];
    for (const line of [...unstopped, ...killed, ...emptied, ...unproven]) note(`warning: ${line}`);
    for (const message of emptied)
      publishEvent(deps, { stack: stack.name, level: 'warning', reason: 'DataEmptied', message, revision: '' });
    // Warn only about writers outside the stack's services. A service with `quiesce: none` keeps running on purpose.
    const hasOtherWriters = records.some(({ live }) => live?.services.some((name) => !modes.has(name)));
    const ofDumps = [...undumped, ...unproven];
    publishEvent(deps, {
      stack: stack.name,
      level: partial || hasOtherWriters || ofDumps.length > 0 ? 'warning' : 'info',
      reason: purpose === 'safety' ? 'SafetyArchive' : 'BackedUp',
      message: [
        `archive ${archive}${suffix}`,
        ...(hasOtherWriters ? unstopped : []),
        ...killed,
        ...stops,
        ...ofDumps,
      ].join('; '),
      revision: subject.snapshot.revision.commit,
    });
    return { archive, sizeBytes, payloads: records.length, ...(partial ? { partial } : {}) };
  } catch (error) {
    // Cleanup errors must not hide the original failure. The next operation restarts any service that is still
    // quiesced.
    if (move !== undefined) await unquiesceStack(ctx, stack.name, new AbortController().signal, move).catch(() => {});
    throw error;
  } finally {
    const cleanUp = async (): Promise<void> => {
      // A manifest that is still on its way needs its data to stay protected from garbage collection.
      await publishing?.catch(() => {});
      await repository?.close();
      await storingProject?.catch(() => {});
      // A backup that succeeds after starting over also leaves blobs that its manifest does not reference.
      await mainStore.release([...writtenDigests, ...(reusable?.retainedDigests ?? [])]).catch(() => {});
    };
    await waits.waitFor(cleanUp());
  }
}

/** Opens and closes the restic repository to detect errors early. Waits if the repository is locked. */
async function probeRepository(ctx: OperationContext, stack: LoadedStack, signal: AbortSignal): Promise<void> {
  const { archives } = ctx.deps;
  if (!archives || ((await resolveBackupSettings(ctx, stack)).restic ?? []).length === 0) return;
  await (await openResticWriter(archives, stack.name, signal)).close();
}
