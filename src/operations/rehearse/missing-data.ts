// Finds the data that a live stack has, and that a rehearsal's copy would lack because it is not in the archive.

import { join } from 'node:path';
import { SYSTEM_PATHS } from '../../core/archive/coverage.ts';
import { hasData, toDataKey } from '../../core/archive/lost-data.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import { holdsData } from '../../core/archive/partial.ts';
import { listArchiveGaps } from '../../core/archive/wholeness.ts';
import { listMounts } from '../../core/compose/project.ts';
import { ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { type BackupDataSource, formatSourceGlob, matchesAnyGlob } from '../../core/spec/backup-selection.ts';
import { getBackupSettings } from '../archive/backup-settings.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import type { DataLocation } from '../backup/capture/data-location.ts';
import { isFilled } from '../backup/capture/is-filled.ts';
import { cleanPath } from '../backup/capture/live-mounts.ts';
import { planNextBackup } from '../backup/capture/plan-capture.ts';
import { listDataMounts } from '../backup/data-locations.ts';
import type { OperationContext } from '../context.ts';
import { findServer } from '../databases/find-server.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { ignoreUnresolved } from '../resolve/invalid-stack.ts';
import type { Member } from '../restore/drill/copies.ts';

export interface MissingData {
  /** The name of the volume, or the path. */
  readonly source: string;
  /** Says what is missing, and ends with what to do about it. */
  readonly description: string;
  /** Whether a new backup would have it. */
  readonly isCurable: boolean;
}

export interface DataComparison {
  readonly missing: readonly MissingData[];
  /** Describes each place that was empty at the backup, and has content now. */
  readonly filledSince: readonly string[];
  /** Whether the live storage that a backup would read has content. It is only inspected if the archive is empty. */
  readonly live: 'none' | 'empty' | 'filled';
}

/**
 * Compares the live stack's data with what its archive holds. Data that backups leave out on purpose does not count as
 * missing. If `update` is given, the mounts that it adds are checked too.
 */
export async function compareData(
  parent: OperationContext,
  { stack, manifest }: Pick<Member, 'stack' | 'manifest'>,
  signal: AbortSignal,
  update?: EvaluatedStack,
): Promise<DataComparison> {
  const ctx = parent.forStack(stack);
  const next = await planNextBackup(ctx, stack, { purpose: 'safety' }, signal).catch(ignoreUnresolved);
  const help = `run \`windlass backup ${stack}\``;
  // The deployed version may no longer resolve, and its fix must still be rehearsed. Then only the archive's own record
  // can tell what it lacks.
  const omissions = listArchiveGaps(manifest).filter(({ kind }) => kind === 'uncovered');
  const recorded = (next && manifest.mounts ? [] : omissions).map(({ detail }) => ({
    source: '',
    description: `${detail}: see \`windlass backups coverage ${stack}\`, and ${help}`,
    isCurable: next !== null,
  }));
  if (!next) return { missing: recorded, filledSince: [], live: 'filled' };

  const { locations } = next.capture;
  const mayHoldData = (source: string, isMounted = true) =>
    isFilled({ ...ctx.deps, payloads: next.payloads }, source, isMounted, signal);
  const optOuts = update ? (getBackupSettings(update.stack).volumes?.exclude ?? []) : [];
  const missing: MissingData[] = [...recorded];
  const filledSince: string[] = [];
  for (const data of locations) {
    const { source, location, verdict, mounts } = data;
    if (!verdict || verdict.status === 'excluded' || matchesAnyGlob(optOuts, location)) continue;
    const isCurable = verdict.status === 'captured';
    // A read-only mount counts as data only if it is a host path that the stack's settings ask to back up.
    const isData = mounts.some(({ isWritable }) => isWritable) || data.capture?.identity.kind === 'host';
    if (isData && wasEmpty(manifest, data) && (await mayHoldData(source, manifest.runtime !== 'swarm')))
      filledSince.push(
        `${formatSourceGlob(location)} was empty at the last backup of ${stack}: ${help}, or add it to \`backup.volumes.exclude\``,
      );
    if (!isData || isArchived(manifest, data)) continue;
    // A Swarm service's path may be on any host and cannot be checked, so it is assumed to hold data.
    if (manifest.runtime !== 'swarm' && !(await mayHoldData(source))) continue;
    const description = isCurable
      ? `the archive of ${stack} lacks ${formatSourceGlob(location)}: ${help}`
      : `${verdict.detail}: ${verdict.help}`;
    missing.push({ source, description, isCurable });
  }
  for (const { source, location } of update ? await listForeignData(ctx.deps, update) : []) {
    const isKnown = locations.some((data) => source === data.source || (data.capture && isWithin(source, data.source)));
    if (isKnown || matchesAnyGlob(optOuts, location) || !(await mayHoldData(source, false))) continue;
    const description = `the update adds ${source}, which no backup has yet: add ${formatSourceGlob(location)} to \`backup.volumes.exclude\` if the copy can do without it`;
    missing.push({ source, description, isCurable: false });
  }

  const captured = locations.filter(({ capture }) => capture);
  if (captured.length === 0) return { missing, filledSince, live: 'none' };
  for (const { source } of captured)
    if (holdsData(manifest) || (await mayHoldData(source))) return { missing, filledSince, live: 'filled' };
  return { missing, filledSince, live: 'empty' };
}

function isArchived({ mounts, payloads }: Manifest, { source, capture, verdict }: DataLocation): boolean {
  if (mounts?.some((mount) => mount.source === source && mount.status === 'captured')) return true;
  // A mount inside a folder is judged with that folder, unless the archive left it out.
  if (!capture) return verdict?.status === 'captured' && !mounts?.some((mount) => mount.source === source);
  return payloads.some((payload) => toDataKey(payload) === toDataKey(capture.identity));
}

/**
 * Whether the location was empty at the backup. An empty payload does not prove that if a dump replaced the files, or
 * if globs excluded some.
 */
function wasEmpty({ payloads }: Manifest, { capture }: DataLocation): boolean {
  const payload = capture && payloads.find((one) => toDataKey(one) === toDataKey(capture.identity));
  return payload !== undefined && !hasData(payload) && payload.file === undefined && !payload.exclude?.length;
}

/** Lists what the update can write to outside the stack's own storage, where there may be data before it runs. */
async function listForeignData(
  { settings }: Dependencies,
  { stack, resolved }: EvaluatedStack,
): Promise<readonly { readonly source: string; readonly location: BackupDataSource }[]> {
  const { overlay, mountRoots = [] } = resolved.desired;
  return listMounts(await resolved.project()).flatMap((mount): { source: string; location: BackupDataSource }[] => {
    if (mount.read_only || SYSTEM_PATHS.test(mount.source)) return [];
    if (mount.named?.external) return [{ source: mount.named.name, location: { kind: 'volume', name: mount.source } }];
    const alone = { services: { [mount.service]: { volumes: [mount] } } };
    const { folders, hostPaths } = listDataMounts(settings.stateDir, stack, alone, resolved.desired);
    const source = cleanPath(mount.source);
    if (hostPaths.length > 0) return [{ source, location: { kind: 'host', name: source } }];
    return folders.flatMap(({ path, location }) =>
      (overlay && source === join(overlay.directory, path)) ||
      mountRoots.some((mount) => mount.location === source && source !== mount.declared)
        ? { source, location }
        : [],
    );
  });
}

/** Whether no archive of the stack has data. This tells a stack that never had data from one that has lost it. */
export async function hasOnlyEmptyArchives(deps: Dependencies, stack: string): Promise<boolean> {
  const { archives } = requireArchiveTools(deps);
  for (const entry of await archives.store.list()) {
    if (entry.kind !== 'archive' || entry.stack !== stack) continue;
    const archive = await readArchive(archives, entry.id).catch(ignoreFault);
    if (!archive || holdsData(archive.manifest)) return false;
  }
  return true;
}

/** Whether the stack has never had more than databases without tables, so that a copy from its empty archive lacks nothing. */
export async function hasOnlyEmptyDatabases(
  parent: OperationContext,
  { stack, manifest }: Pick<Member, 'stack' | 'manifest'>,
  signal: AbortSignal,
): Promise<boolean> {
  const ctx = parent.forStack(stack);
  const applied = ctx.deps.store.applied(stack);
  if (!applied || !manifest.databases?.length) return false;
  for (const database of manifest.databases) {
    const server = await findServer(ctx, applied.desired, database, signal).catch(ignoreFault);
    if ((await server?.hasTables().catch(ignoreFault)) !== false) return false;
  }
  const { filledSince } = await compareData(ctx, { stack, manifest }, signal);
  return filledSince.length === 0 && hasOnlyEmptyArchives(ctx.deps, stack);
}
