// Builds an archive's manifest from the live stack and from what was stored.

import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { toWriterName } from '../../../core/archive/wholeness.ts';
import { matchesWildcards } from '../../../core/spec/glob.ts';
import type { BackupConfig, Quiesce } from '../../../core/spec/kinds/backup.ts';
import { loadBackupSpec } from '../../hooks/backup-spec.ts';
import { assertDumpWritten, unmarkDumpedServers } from '../backup-sources.ts';
import { prepareManifest } from '../build-manifest.ts';
import { confirmResticPayloads } from '../confirm-restic.ts';
import { findHostnameData, type HostnameSearch } from '../hostname-caveats.ts';
import type { OpenStore } from './open-store.ts';
import type { ArchivePlan } from './plan-archive.ts';
import type { ArchiveContents } from './take-dumps.ts';

/**
 * Reads what the manifest says about the live stack, before other work may change that stack. The returned function
 * completes the manifest once the data is stored.
 */
export async function describeArchive(
  plan: ArchivePlan,
  store: OpenStore,
  { capture, captured, dumps, sealed }: ArchiveContents,
  quiesceModes: ReadonlyMap<string, Quiesce>,
  scanned: Pick<HostnameSearch, 'hostnames' | 'lacksNames'>,
): Promise<(read: readonly PayloadRecord[]) => Promise<Manifest>> {
  const { ctx, swarm, subject, settings, purpose, waits } = plan;
  // A cold backup stops every service that mounts data, so the files are consistent and newer than any dump.
  const appBackup = plan.isCold ? null : loadBackupSpec(subject.stack);
  const ofHostnames = await findHostnameData(ctx, {
    desired: subject.resolved.desired,
    ...scanned,
    sources: captured,
    signal: waits.signal,
    onUnsearched: (message) => plan.note(message),
  });
  const completeManifest = await prepareManifest(ctx, subject, appBackup, {
    purpose,
    reason: plan.options.reason,
    capture,
    databases: dumps.dumped.map(({ database }) => database),
    hostnames: ofHostnames.kept,
    caveats: [...ofHostnames.caveats, ...dumps.dumped.flatMap(({ caveats }) => caveats)],
    restoreJobs: settings.restore ?? [],
    quiesceModes,
    sealed,
    running: plan.running,
    engine: swarm?.engine,
    writer: store.writer,
  });
  return async (read) => {
    if (plan.hasOwnJobs) assertDumpWritten(read, capture);
    const records = [...unmarkDumpedServers(read, capture, dumps), ...dumps.dumped.map(({ payload }) => payload)];
    await waits.waitFor(confirmResticPayloads(ctx.deps, subject.stack.name, records, waits.signal));
    const described = completeManifest(records, await waits.waitFor(store.storeProject(sealed)));
    const accepted = listAcceptedWriters(records, settings).map((service) => ({ service, how: 'none' as const }));
    const manifest = { ...described, quiesced: [...described.quiesced, ...accepted] };
    return swarm ? { ...manifest, swarm: swarm.describe(subject.snapshot.revision.commit, plan.sources) } : manifest;
  };
}

function listAcceptedWriters(records: readonly PayloadRecord[], { acceptWriters = [] }: BackupConfig): string[] {
  const isAccepted = (container: string): boolean =>
    acceptWriters.some((name) => name === container || matchesWildcards(name, toWriterName(container)));
  return [...new Set(records.flatMap(({ live }) => live?.services ?? []))].filter(isAccepted);
}
