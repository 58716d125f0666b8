// Reduces an archive to what a partial restore needs: the chosen parts, and what it takes to replay their dumps.

import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { findHoldingMount } from '../../../core/databases/data-directory.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { withDependencies } from '../../../core/render/only-services.ts';
import { chooseBootMode } from '../../../core/spec/restore-boot.ts';
import type { NextBackup } from '../../backup/capture/plan-capture.ts';
import { listNames, type StackPart } from './stack-parts.ts';

export interface Choice {
  readonly parts: readonly StackPart[];
  readonly chosen: readonly StackPart[];
}

export interface NarrowedArchive {
  readonly manifest: Manifest;
  /** The chosen parts, and the parts that only the first boot mounts, whose unpacked data is thrown away. */
  readonly unpacked: readonly StackPart[];
}

/** Throws USAGE if the deployed version cannot replay a dump that the chosen parts need. */
export function narrowArchive(
  whole: Manifest,
  choice: Choice,
  { capture, subject }: NextBackup,
  model: ComposeProject,
): NarrowedArchive {
  const { parts, chosen } = choice;
  const servers = listChosenServers(whole, choice);
  const needsJobs = countRebuiltFolders(choice) > servers.length;
  const bootServices = needsJobs ? whole.bootServices : servers;
  const canRunJobs =
    whole.restoreJobs.length > 0 &&
    whole.restoreJobs.every((job) => Object.hasOwn(subject.stack.jobs, job)) &&
    (bootServices ?? []).every((service) => Object.hasOwn(model.services, service));
  if (needsJobs && !canRunJobs)
    throw new Fault(
      'USAGE',
      `cannot restore only ${listNames(chosen).join(', ')}: the archive has a dump for that data, whose service, mount or restore job has changed since; choose a newer archive, or restore the whole stack`,
    );
  const started = withDependencies(model, bootServices ?? Object.keys(model.services));
  const dumpHolders = needsJobs ? (capture.jobs?.destinations ?? capture.locations) : [];
  const isNeededByBoot = ({ data }: StackPart): boolean =>
    data.mounts.some(({ service }) => started.includes(service)) ||
    dumpHolders.some(({ source }) => source === data.source);
  const unpacked = parts.filter((part) => chosen.includes(part) || (part.archived !== null && isNeededByBoot(part)));
  const isNeeded = (payload: PayloadRecord): boolean =>
    payload.kind === 'dump'
      ? started.includes(payload.name)
      : unpacked.some(({ archived }) => archived?.payload === payload);
  const { bootServices: _bootServices, ...rest } = whole;
  const manifest: Manifest = {
    ...rest,
    payloads: whole.payloads.filter(isNeeded),
    volumes: whole.volumes.filter(({ key }) => unpacked.some(({ name }) => name === key)),
    databases: (whole.databases ?? []).filter(({ service }) => started.includes(service)),
    boot: started.length > 0 ? whole.boot : chooseBootMode({ backup: null, hasRestoreHook: false }),
    restoreJobs: needsJobs ? whole.restoreJobs : [],
  };
  return { manifest: bootServices?.length ? { ...manifest, bootServices } : manifest, unpacked };
}

/** Lists the dumped databases whose data directory lies in a chosen part. */
function listChosenServers({ databases = [] }: Manifest, { parts, chosen }: Choice): string[] {
  const mounts = parts.flatMap((part) => part.data.mounts.map((mount) => ({ ...mount, part })));
  return databases.flatMap(({ service, dataDirectory }) => {
    const holder = findHoldingMount(
      mounts.filter((mount) => mount.service === service),
      dataDirectory,
    )?.part;
    return holder?.archived?.payload?.rebuilt && chosen.includes(holder) ? service : [];
  });
}

/** Counts the chosen folders that the archive holds empty. Each needs a replay, or the restore would erase its data. */
function countRebuiltFolders({ parts, chosen }: Choice): number {
  let count = chosen.filter(({ archived }) => archived?.payload === null).length;
  for (const payload of new Set(chosen.flatMap(({ archived }) => archived?.payload ?? [])))
    for (const folder of payload.rebuilt?.paths ?? []) {
      const innermost = parts
        .filter(({ archived }) => archived?.payload === payload && isWithin(folder, archived.inside))
        .toSorted((a, b) => a.data.source.length - b.data.source.length)
        .at(-1);
      if (innermost && chosen.includes(innermost)) count++;
    }
  return count;
}
