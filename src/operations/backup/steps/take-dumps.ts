// Dumps the declared databases, and works out which files are left to read.

import type { Database } from '../../../core/databases/recipes.ts';
import type { SealedFile } from '../../archive/sealed-files.ts';
import type { BackupSource } from '../capture/data-location.ts';
import { excludeSealedFiles } from '../capture/exclude-sealed.ts';
import { listWriters } from '../capture/live-mounts.ts';
import type { CapturePlan } from '../capture/plan-capture.ts';
import { type Dumps, dumpDatabases } from '../dump-databases.ts';
import { BackupProofs } from '../dump-proofs.ts';
import type { OpenStore } from './open-store.ts';
import type { ArchivePlan } from './plan-archive.ts';

/** What an archive consists of, once it is known which databases could be dumped. */
export interface ArchiveContents {
  /** The databases for which a dump was tried. */
  readonly databases: readonly Database[];
  readonly dumps: Dumps;
  readonly proofs: BackupProofs;
  /** The plan without the folders that a restore refills from a dump. */
  readonly capture: CapturePlan;
  /** The data to read, without the files in `sealed`. */
  readonly captured: readonly BackupSource[];
  /** The files that are archived encrypted, by their paths. */
  readonly sealed: ReadonlyMap<string, SealedFile>;
}

export async function takeDumps(plan: ArchivePlan, { writer, repository }: OpenStore): Promise<ArchiveContents> {
  const { ctx, subject, settings, note } = plan;
  const { onStep } = plan.options;
  const { move, isNested = false, untilMs, onTransfer } = plan.options;
  const { signal } = plan.waits;
  const { services } = subject.resolved.desired;
  const isInScope = (service: string): boolean =>
    !plan.options.only ||
    plan.capture.locations.some(
      ({ verdict, mounts }) => verdict?.status === 'captured' && listWriters(mounts).includes(service),
    );
  // A move needs no dumps: it stops the servers, so their files are consistent. So does a safety archive with data that
  // stays, which would fall behind that data while a dump is being proven.
  const takesDumps = move === undefined && !plan.options.only?.some(({ stays }) => stays);
  const databases = settings.databases.filter(
    ({ service }) => takesDumps && services.some(({ name }) => name === service) && isInScope(service),
  );
  const proofs = new BackupProofs(ctx, subject.resolved, { signal, note, onStep, isNested, untilMs });
  const dumps = await dumpDatabases(ctx, databases, {
    subject,
    settings,
    locations: plan.capture.locations,
    writer,
    repository,
    proofs,
    toleratesFailure: isNested,
    mustKeepServing: plan.options.mustKeepServing,
    isForOtherStack: plan.options.isForClient || plan.options.isNeighbour,
    signal,
    note,
    onStep,
    onTransfer,
  });
  for (const { message } of dumps.skipped) note(`warning: ${message}`);
  const capture = plan.capture.withRebuilt(dumps.dumped.map(({ folder }) => folder));
  return { databases, dumps, proofs, capture, ...excludeSealedFiles(capture.captured, plan.hostFiles) };
}
