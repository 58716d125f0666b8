// Selects where a backup stores each source, and the services that it must quiesce.
import { isForRestic } from '../../core/spec/backup-selection.ts';
import type { BackupConfig, Quiesce } from '../../core/spec/kinds/backup.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { isOneShot } from '../lifecycle/restart-watch.ts';
import type { BackupSource } from './capture/data-location.ts';

/** Selects the sources that are backed up to the restic repository. */
export const selectResticSources = (
  settings: BackupConfig,
  captured: readonly BackupSource[],
): ReadonlySet<PayloadSource> =>
  new Set(captured.filter(({ location: holder }) => isForRestic(settings, holder)).map(({ source }) => source));

/**
 * A service without a `quiesce` setting is stopped if it can write data that is backed up. A one-shot is paused instead,
 * because starting it again would repeat its work.
 */
export function chooseQuiesceModes(
  { resolved }: HookSubject,
  { quiesce }: BackupConfig,
  captured: readonly BackupSource[],
  applied: Applied | null,
): ReadonlyMap<string, Quiesce> {
  const users = new Set(captured.flatMap((source) => source.services));
  // A failed deploy may have left writers that the deployed revision does not declare.
  const names = new Set([...sortByStartOrder(resolved.desired.services).map(({ name }) => name), ...users]);
  const getDefault = (name: string): Quiesce =>
    !users.has(name) ? 'none' : isOneShot(applied, name) ? 'pause' : 'stop';
  return new Map([...names].map((name) => [name, quiesce?.[name] ?? getDefault(name)]));
}

/** A move stops every service, including those that mount no data. */
export const planFullStop = ({ services }: Desired): ReadonlyMap<string, Quiesce> =>
  new Map(sortByStartOrder(services).map(({ name }) => [name, 'stop']));
