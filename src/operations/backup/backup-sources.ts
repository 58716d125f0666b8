// Selects the data that a backup reads and the services that it must quiesce.
import { listAnonymousMounts } from '../../core/diff/containers.ts';
import {
  type BackupDataSource,
  findUnmatchedGlobs,
  isForRestic,
  isIncludedInBackup,
  listExcludedPaths,
} from '../../core/spec/backup-selection.ts';
import type { BackupConfig, Quiesce } from '../../core/spec/kinds/backup.ts';
import type { Desired } from '../../core/state/desired.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { SealedFile } from '../archive/sealed-files.ts';
import type { OperationContext } from '../context.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { getTreeDir } from '../resolve/paths.ts';
import { isTmpfsVolume } from '../restore/plan/discards.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';
import { describeAnonymousVolume, describeUnmatchedGlob, listDataLocations, listDataMounts } from './data-locations.ts';
import { inspectHostMounts } from './host-mounts.ts';

/** Selects the sources that are backed up to the restic repository. */
export const selectResticSources = (
  settings: BackupConfig,
  captured: readonly BackupSource[],
): ReadonlySet<PayloadSource> =>
  new Set(captured.filter(({ location: holder }) => isForRestic(settings, holder)).map(({ source }) => source));

interface BackupSource {
  readonly location: BackupDataSource;
  /** The payload name: a volume key, or a mount path relative to the stack's tree, including any generation prefix. */
  readonly name: string;
  readonly source: PayloadSource;
  readonly services: readonly string[];
}

/** Finds the volumes and project folders to back up. `notCaptured` describes skipped data and globs without a match. */
export async function findBackupSources(
  ctx: OperationContext,
  subject: HookSubject,
  settings: BackupConfig,
  sealed: readonly SealedFile[],
  /** Set for safety archives, because missing data must not block the restore that brings it back. */
  allowMissing: boolean,
  signal: AbortSignal,
): Promise<{ captured: readonly BackupSource[]; notCaptured: readonly string[]; unmovable: readonly string[] }> {
  const { stack, resolved } = subject;
  const { desired } = resolved;
  const { stateDir } = ctx.deps.settings;
  const { text } = await resolved.model(signal);
  const { folders, unsupported: elsewhere } = listDataMounts(stateDir, stack, text, desired.overlay);
  const { sources, omitted } = await inspectHostMounts(ctx.deps, subject, folders, sealed, text);
  const captured: BackupSource[] = [];
  const notCaptured: string[] = [];
  const excluded = ({ kind, name }: BackupDataSource): void => void notCaptured.push(`${kind} ${name} is excluded`);
  for (const volume of desired.volumes) {
    const holder: BackupDataSource = { kind: 'volume', name: volume.key };
    const inspected = await ctx.deps.payloads?.inspectVolume(volume.name, signal);
    if (volume.external) notCaptured.push(`volume ${volume.name} is external`);
    else if (allowMissing && !inspected) notCaptured.push(`volume ${volume.name} does not exist`);
    else if (inspected && isTmpfsVolume(inspected)) notCaptured.push(`volume ${volume.name} is a tmpfs`);
    else if (!isIncludedInBackup(settings, holder)) excluded(holder);
    else
      captured.push({
        location: holder,
        name: volume.key,
        source: { kind: 'volume', name: volume.name },
        services: desired.services
          .filter((service) => service.volumes.includes(volume.name))
          .map((service) => service.name),
      });
  }
  // Volumes declared by an image appear in no Compose file. A database without `volumes:` keeps all its data in one.
  const anonymous = (await observeProjectContainers(ctx, desired.project)).flatMap((container) =>
    listAnonymousMounts(container).map((target) => describeAnonymousVolume(container.service, target)),
  );
  notCaptured.push(...new Set([...elsewhere, ...anonymous, ...omitted.map(({ message }) => message)]));
  const tree = getTreeDir(stateDir, stack.name);
  for (const { location: holder, path, services, isTracked: isOfGit, overlay } of folders) {
    const inOverlay = sources.get(path);
    if (isOfGit || (overlay !== undefined && !inOverlay)) continue;
    if (!isIncludedInBackup(settings, holder)) excluded(holder);
    else if (inOverlay) captured.push({ location: holder, name: path, source: inOverlay, services });
    else if (allowMissing && !(await ctx.deps.files.exists(`${tree}/${path}`)))
      notCaptured.push(`folder ${holder.name} does not exist`);
    else
      captured.push({
        location: holder,
        name: path,
        source: { kind: 'folder', path: `${tree}/${path}`, within: tree },
        services,
      });
  }
  for (const { location: holder } of captured)
    for (const path of listExcludedPaths(settings, holder))
      notCaptured.push(`${path} of ${holder.kind} ${holder.name} is excluded`);
  notCaptured.push(...findUnmatchedGlobs(settings, listDataLocations(desired, folders)).map(describeUnmatchedGlob));
  return {
    captured,
    notCaptured,
    unmovable: omitted.filter(({ isWritable }) => isWritable).map(({ message }) => message),
  };
}

/** A service without a `quiesce` setting is stopped if it mounts data that is backed up. */
export function chooseQuiesceModes(
  { resolved }: HookSubject,
  { quiesce }: BackupConfig,
  captured: readonly BackupSource[],
): ReadonlyMap<string, Quiesce> {
  const users = new Set(captured.flatMap((source) => source.services));
  return new Map(
    sortByStartOrder(resolved.desired.services).map((service) => [
      service.name,
      quiesce?.[service.name] ?? (users.has(service.name) ? 'stop' : 'none'),
    ]),
  );
}

/** A move stops every service, including those that mount no data. */
export const planFullStop = ({ services }: Desired): ReadonlyMap<string, Quiesce> =>
  new Map(sortByStartOrder(services).map(({ name }) => [name, 'stop']));
