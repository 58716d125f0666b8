// The first step of an archive: decides what is read and where it is. It stops nothing and writes nothing to the store.

import type { Database } from '../../../core/databases/recipes.ts';
import { Fault } from '../../../core/fault.ts';
import { type BackupConfig, hasDumpJobs } from '../../../core/spec/kinds/backup.ts';
import type { ArchiveBackend } from '../../../ports/archive-backend.ts';
import type { PayloadSource, Payloads } from '../../../ports/payloads.ts';
import { resolveBackupSettings } from '../../archive/backup-settings.ts';
import { recordRetention } from '../../archive/record-retention.ts';
import type { SealedFile } from '../../archive/sealed-files.ts';
import type { OperationContext } from '../../context.ts';
import { type RunningInputs, readRunningInputs } from '../archived-inputs.ts';
import type { BackupOptions } from '../backup-options.ts';
import type { BackupTurn } from '../backup-turn.ts';
import { type CapturePlan, planCapture } from '../capture/plan-capture.ts';
import { type BackupSubject, sealOrRecallHostFiles } from '../recorded-subject.ts';
import type { StoreWaits } from '../store-waits.ts';
import { openSwarmBackup, type SwarmBackup } from '../swarm/backup-context.ts';

/** The backup that an archive is written for. */
export interface ArchiveOrder {
  readonly subject: BackupSubject;
  /** A cold backup archives all volumes, and relies on no dump that a job or hook has written. */
  readonly isCold: boolean;
  readonly options: BackupOptions;
  readonly turn: BackupTurn;
}

export interface ArchivePlan extends ArchiveOrder {
  /** A context that can reach the stack's data, on whichever Swarm node that is. */
  readonly ctx: OperationContext;
  readonly swarm: SwarmBackup | null;
  readonly archives: ArchiveBackend;
  readonly payloads: Payloads;
  readonly waits: StoreWaits;
  readonly purpose: 'backup' | 'safety';
  readonly note: (line: string) => void;
  readonly settings: BackupConfig & { readonly databases: readonly Database[] };
  readonly running: RunningInputs;
  readonly hostFiles: readonly SealedFile[];
  /** What is read if no database can be dumped. */
  readonly capture: CapturePlan;
  readonly sources: readonly PayloadSource[];
  /** Whether the archive relies on the stack's own `dump` jobs. */
  readonly hasOwnJobs: boolean;
}

export async function planArchive(
  nodeCtx: OperationContext,
  order: ArchiveOrder,
  waits: StoreWaits,
): Promise<ArchivePlan> {
  const { subject, isCold } = order;
  const { signal, purpose = 'backup', note = () => {} } = order.options;
  const { stack } = subject;
  const { desired } = subject.resolved;
  const swarm = desired.swarm ? await openSwarmBackup(nodeCtx, desired, signal) : null;
  const ctx = swarm?.ctx ?? nodeCtx;
  const { archives, payloads } = ctx.deps;
  if (!archives || !payloads) throw new Fault('USAGE', 'no archive store is configured');
  const settings = await resolveBackupSettings(ctx, stack, isCold);
  recordRetention(ctx.deps, stack.name, settings);
  const running = await readRunningInputs(nodeCtx, subject, note);
  const hostFiles = await waits.waitFor(sealOrRecallHostFiles(ctx.deps, subject, running, signal));
  const capture = await planCapture(ctx, subject, settings, purpose, signal, order.options);
  const hasOwnJobs = !isCold && hasDumpJobs(stack.backup);
  if (capture.jobs?.problem) {
    const message = `${capture.jobs.problem.summary}: ${capture.jobs.problem.help}`;
    if (hasOwnJobs) throw new Fault('DUMP_FAILED', message);
    note(`warning: ${message}`);
  }
  const sources = capture.captured.map(({ source }) => source);
  if (order.options.allowsMissing && sources.length === 0)
    throw new Fault('PAYLOAD_MISSING', `none of the data of ${stack.name} is in its place`);
  await swarm?.checkSources(sources, purpose === 'safety', note);
  // The bundled databases use their volume `dump` only as scratch space, so a backup misses nothing there.
  const isBundled = stack.layout.kind === 'app' && stack.layout.app.origin === 'bundled';
  const scratch = capture.locations.find(({ location }) => isBundled && location.name === 'dump')?.verdict;
  for (const omission of capture.notCaptured) if (omission !== scratch?.detail) note(`not backed up: ${omission}`);
  return {
    ...order,
    ctx,
    swarm,
    archives,
    payloads,
    waits,
    purpose,
    note,
    settings,
    running,
    hostFiles,
    capture,
    sources,
    hasOwnJobs,
  };
}
