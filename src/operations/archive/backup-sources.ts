// Selects the data that a backup reads and the services that it must quiesce.
import { anonymousMounts } from '../../core/diff/containers.ts';
import type { Quiesce, Settings } from '../../core/spec/backup.ts';
import { captures, type Holder, idleGlobs, isForRestic, leftOut } from '../../core/spec/backup-selection.ts';
import type { Desired } from '../../core/state/desired.ts';
import { inStartOrder } from '../../core/state/start-order.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { HookSubject } from '../hook-subject.ts';
import { treeDirOf } from '../resolve/paths.ts';
import type { Workbench } from '../workbench.ts';
import { anonymousWords, holdersOf, idleWords, mountsOf } from './data-holders.ts';
import { isInMemory } from './discards.ts';
import { inspectHostMounts } from './host-mounts.ts';
import { containersOf } from './project-containers.ts';
import type { SealedFile } from './sealed-files.ts';

/** Selects the sources that are backed up to the restic repository. */
export const selectResticSources = (
  settings: Settings,
  captured: readonly BackupSource[],
): ReadonlySet<PayloadSource> =>
  new Set(captured.filter(({ holder }) => isForRestic(settings, holder)).map(({ source }) => source));

interface BackupSource {
  readonly holder: Holder;
  /** The payload name: a volume key, or a mount path relative to the stack's tree, including any generation prefix. */
  readonly name: string;
  readonly source: PayloadSource;
  readonly services: readonly string[];
}

/** Finds the volumes and project folders to back up. `notCaptured` describes skipped data and globs without a match. */
export async function findBackupSources(
  ctx: Workbench,
  subject: HookSubject,
  settings: Settings,
  sealed: readonly SealedFile[],
  /** Set for safety archives, because missing data must not block the restore that brings it back. */
  allowMissing: boolean,
  signal: AbortSignal,
): Promise<{ captured: readonly BackupSource[]; notCaptured: readonly string[]; unmovable: readonly string[] }> {
  const { stack, resolved } = subject;
  const { desired } = resolved;
  const { stateDir } = ctx.house.settings;
  const { text } = await resolved.model(signal);
  const { folders, elsewhere } = mountsOf(stateDir, stack, text, desired.overlay);
  const { sources, omitted } = await inspectHostMounts(ctx.house, subject, folders, sealed, text);
  const captured: BackupSource[] = [];
  const notCaptured: string[] = [];
  const excluded = ({ kind, name }: Holder): void => void notCaptured.push(`${kind} ${name} is excluded`);
  for (const volume of desired.volumes) {
    const holder: Holder = { kind: 'volume', name: volume.key };
    const inspected = await ctx.house.payloads?.inspectVolume(volume.name, signal);
    if (volume.external) notCaptured.push(`volume ${volume.name} is external`);
    else if (allowMissing && !inspected) notCaptured.push(`volume ${volume.name} does not exist`);
    else if (inspected && isInMemory(inspected)) notCaptured.push(`volume ${volume.name} is a tmpfs`);
    else if (!captures(settings, holder)) excluded(holder);
    else
      captured.push({
        holder,
        name: volume.key,
        source: { kind: 'volume', name: volume.name },
        services: desired.services
          .filter((service) => service.volumes.includes(volume.name))
          .map((service) => service.name),
      });
  }
  // Volumes declared by an image appear in no Compose file. A database without `volumes:` keeps all its data in one.
  const anonymous = (await containersOf(ctx, desired.project)).flatMap((container) =>
    anonymousMounts(container).map((target) => anonymousWords(container.service, target)),
  );
  notCaptured.push(...new Set([...elsewhere, ...anonymous, ...omitted.map(({ message }) => message)]));
  const tree = treeDirOf(stateDir, stack.name);
  for (const { holder, path, services, isOfGit, overlay } of folders) {
    const inOverlay = sources.get(path);
    if (isOfGit || (overlay !== undefined && !inOverlay)) continue;
    if (!captures(settings, holder)) excluded(holder);
    else if (inOverlay) captured.push({ holder, name: path, source: inOverlay, services });
    else if (allowMissing && !(await ctx.house.files.exists(`${tree}/${path}`)))
      notCaptured.push(`folder ${holder.name} does not exist`);
    else
      captured.push({
        holder,
        name: path,
        source: { kind: 'folder', path: `${tree}/${path}`, within: tree },
        services,
      });
  }
  for (const { holder } of captured)
    for (const path of leftOut(settings, holder))
      notCaptured.push(`${path} of ${holder.kind} ${holder.name} is excluded`);
  notCaptured.push(...idleGlobs(settings, holdersOf(desired, folders)).map(idleWords));
  return {
    captured,
    notCaptured,
    unmovable: omitted.filter(({ isWritable }) => isWritable).map(({ message }) => message),
  };
}

/** A service without a `quiesce` setting is stopped if it mounts data that is backed up. */
export function chooseQuiesceModes(
  { resolved }: HookSubject,
  { quiesce }: Settings,
  captured: readonly BackupSource[],
): ReadonlyMap<string, Quiesce> {
  const users = new Set(captured.flatMap((source) => source.services));
  return new Map(
    inStartOrder(resolved.desired.services).map((service) => [
      service.name,
      quiesce?.[service.name] ?? (users.has(service.name) ? 'stop' : 'none'),
    ]),
  );
}

/** A move stops every service, including those that mount no data. */
export const allStopped = ({ services }: Desired): ReadonlyMap<string, Quiesce> =>
  new Map(inStartOrder(services).map(({ name }) => [name, 'stop']));
