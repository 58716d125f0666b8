// Reads the volumes, folders and files into the store, and stops services for that as far as needed.

import type { MountCoverage } from '../../../core/archive/coverage.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import type { Desired } from '../../../core/state/desired.ts';
import { isExpendablePlace } from '../../../core/storage/expendable.ts';
import { formatLocation } from '../../../core/storage/location.ts';
import { listLostFiles } from '../../archive/read-absolute-files.ts';
import { SERVER_FILE_NAMES } from '../../lifecycle/known-servers.ts';
import { listLostFolders } from '../../start-check/lost-folders.ts';
import { awaitsData } from '../../storage/describe-vanished.ts';
import type { DataLocation } from '../capture/data-location.ts';
import { listUnreadPaths } from '../capture/rebuilt-folders.ts';
import type { SourceToRead } from '../copies/format-copy.ts';
import { findIrreplaceableServices, listGeneratedHostnames, toHostnameGlob } from '../hostname-caveats.ts';
import { inspectContainerData, listVanishedMounts } from '../missed-data.ts';
import { findOtherWriters } from '../other-users.ts';
import { type ReadSourcesInput, readSources } from '../read-sources.ts';
import { observeStop } from '../stop-evidence.ts';
import type { QuiesceChoice } from './choose-quiesce.ts';
import { describeArchive } from './describe-archive.ts';
import type { OpenStore } from './open-store.ts';
import type { ArchivePlan } from './plan-archive.ts';
import type { ArchiveContents } from './take-dumps.ts';

export interface DataRead {
  readonly manifest: Manifest;
  /** Why a service did not come back. The data is complete all the same. */
  readonly restartFault: Fault | null;
}

export async function readData(
  plan: ArchivePlan,
  store: OpenStore,
  contents: ArchiveContents,
  { modes, servers }: QuiesceChoice,
): Promise<DataRead> {
  const { ctx, swarm, subject, payloads, turn, waits, note } = plan;
  const { signal, move, onTransfer } = plan.options;
  const { desired } = subject.resolved;
  const { locations } = contents.capture;
  const sources = contents.captured.map(
    (entry): SourceToRead => ({
      source: entry.source,
      label: `${entry.identity.kind} ${entry.location.name}`,
      identity: entry.identity,
      exclude: listUnreadPaths(entry),
      services: entry.services,
      isExpendable: holdsNoData(
        desired,
        locations.find(({ capture }) => capture?.source === entry.source),
      ),
      node: swarm?.findHolder(entry.source) ?? ctx.node.name,
      repository: store.getRepositoryFor(entry.source),
    }),
  );
  const hostnames = sources.length === 0 ? [] : await listGeneratedHostnames(ctx, desired, swarm?.cluster);
  const listCandidates = (services: readonly string[]) => servers.listCandidates(services);
  const observer = { stack: subject.stack.name, project: desired.project, locations, listCandidates, signal, note };
  const query = { subject, settings: plan.settings, capture: contents.capture, signal };
  // A safety archive holds what its restore replaces, and that restore may be the cure for vanished data.
  const isBackup = plan.purpose === 'backup';
  const vanished = isBackup ? await listVanishedMounts(ctx, query, !plan.options.isNested) : [];
  const inContainers = isBackup ? await inspectContainerData(ctx, query) : null;
  const unmounted = inContainers?.unmounted ?? [];
  let logs: readonly MountCoverage[] = [];
  const input: ReadSourcesInput = {
    stack: subject.stack.name,
    project: desired.project,
    payloads,
    sources,
    modes,
    soughtNames: [...SERVER_FILE_NAMES, ...hostnames.map(({ id }) => toHostnameGlob(id))],
    findServersToStop: (lacksNames) => servers.findServersToStop(lacksNames),
    observeStop: (...stop) => observeStop(ctx, observer, ...stop),
    findIrreplaceable: async (services) => {
      const warnings = new Map(await findIrreplaceableServices(ctx, desired, locations, services, signal));
      for (const { service, path } of await listLostFiles(ctx.deps, subject.resolved, signal))
        warnings.set(service, `backups pause ${service}, because it cannot start again without the missing ${path}`);
      const mayStartEmpty = !awaitsData(subject.stack) && !plan.options.allowsMissing;
      const folders = mayStartEmpty ? [] : await listLostFolders(ctx, desired, services);
      for (const { service, location } of folders)
        warnings.set(
          service,
          `backups pause ${service}, because it would start again without the vanished ${formatLocation(location)}`,
        );
      for (const { service, detail } of desired.swarm ? unmounted : [])
        warnings.set(service, `backups pause ${service}, because a stop on Swarm deletes its container: ${detail}`);
      return warnings;
    },
    findOtherWriters: () => findOtherWriters(ctx, { desired, locations, findSwarmNode: swarm?.findHostname }, signal),
    writer: store.writer,
    waits,
    reusable: store.reusable,
    move,
    turn,
    onRead: async () => {
      logs = (await inContainers?.listMissedLogs()) ?? [];
    },
    confirmRead: async () => swarm?.assertUnmoved(plan.sources),
    signal,
    note,
    onStep: plan.options.onStep,
    onTransfer,
    mustKeepServing: plan.options.mustKeepServing,
    onDowntime: plan.options.onDowntime,
    onDowntimeEnd: () => void store.storeProject(contents.sealed).catch(() => {}),
  };
  const read = await readSources(ctx, input, (quiesced, lacksNames) =>
    describeArchive(plan, store, contents, quiesced, { hostnames, lacksNames }),
  );
  // A cancellation ends the wait for the services, so their health is unknown.
  if (signal.aborted) throw new Fault('CANCELLED', 'the backup was cancelled', { cause: signal.reason });
  const mounts = [...(read.result.mounts ?? []), ...vanished, ...unmounted, ...logs];
  return { manifest: { ...read.result, mounts }, restartFault: read.restartFault };
}

function holdsNoData({ services }: Desired, data: DataLocation | undefined): boolean {
  if (!data?.mounts.length) return false;
  return data.mounts.every((mount) => {
    const image = services.find(({ name }) => name === mount.service)?.image ?? '';
    return isExpendablePlace({ name: data.location.name, uses: [{ ...mount, image }] });
  });
}
