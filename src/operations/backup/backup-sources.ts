// Selects where a backup stores each source, and the services that it must quiesce.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { isOneShot } from '../../core/diff/one-shots.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { isForRestic } from '../../core/spec/backup-selection.ts';
import {
  type BackupConfig,
  getQuiesceSettings,
  type Quiesce,
  type QuiesceSetting,
} from '../../core/spec/kinds/backup.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { Desired } from '../../core/state/desired.ts';
import { sortByStartOrder } from '../../core/state/start-order.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import type { BackupSource } from './capture/data-location.ts';
import { listWriters } from './capture/live-mounts.ts';
import type { CapturePlan } from './capture/plan-capture.ts';
import type { Dumps } from './dump-databases.ts';

type OfService = { readonly service: string };

/** Selects the sources that are backed up to the restic repository. */
export const selectResticSources = (
  settings: BackupConfig,
  captured: readonly BackupSource[],
): ReadonlySet<PayloadSource> =>
  new Set(captured.filter(({ location: holder }) => isForRestic(settings, holder)).map(({ source }) => source));

/**
 * A service without a `quiesce` setting is stopped if it can write data that is backed up. A one-shot is paused
 * instead, because starting it again would repeat its work.
 */
export function chooseQuiesceModes(
  { resolved }: HookSubject,
  settings: BackupConfig,
  captured: readonly BackupSource[],
  applied: Applied | null,
  {
    dumped,
    skipped,
  }: { readonly dumped: readonly { readonly database: OfService }[]; readonly skipped: readonly OfService[] },
): ReadonlyMap<string, QuiesceSetting> {
  const quiesce = getQuiesceSettings(settings);
  const users = new Set(captured.flatMap((source) => source.services));
  // A failed deploy may have left writers that the deployed revision does not declare.
  const names = new Set([...sortByStartOrder(resolved.desired.services).map(({ name }) => name), ...users]);
  const getDefault = (name: string): Quiesce =>
    !users.has(name) ? 'none' : isOneShot(applied, name) ? 'pause' : 'stop';
  const choose = (name: string): QuiesceSetting => {
    const isDumped = dumped.some(({ database }) => database.service === name);
    const mode = quiesce[name] ?? (isDumped ? 'none' : (quiesce['*'] ?? getDefault(name)));
    // A database without a usable dump must be stopped for its files to be read, even if `quiesce` lets it keep
    // running.
    if (skipped.some(({ service }) => service === name) && (mode === 'none' || mode === 'auto'))
      return getDefault(name);
    return mode === 'auto' && getDefault(name) !== 'stop' ? getDefault(name) : mode;
  };
  return new Map([...names].map((name) => [name, choose(name)]));
}

/** Gives every service with `auto` the mode `instead`. */
export const replaceAuto = (
  modes: ReadonlyMap<string, QuiesceSetting>,
  instead: Quiesce,
): ReadonlyMap<string, Quiesce> =>
  new Map([...modes].map(([service, mode]) => [service, mode === 'auto' ? instead : mode]));

/** A move stops every service, including those that mount no data. */
export const planFullStop = ({ services }: Desired): ReadonlyMap<string, Quiesce> =>
  new Map(sortByStartOrder(services).map(({ name }) => [name, 'stop']));

/**
 * Removes the dumped database servers from each record's list of services that kept writing, unless a file was seen to
 * change. Their own files are not read, so they rarely affect the archived data.
 */
export function unmarkDumpedServers(
  records: readonly PayloadRecord[],
  { jobs }: CapturePlan,
  { dumped }: Dumps,
): readonly PayloadRecord[] {
  const servers = [
    ...dumped.map(({ database }) => database.service),
    ...(jobs?.rebuilt ?? []).flatMap(({ mounts }) => listWriters(mounts)),
  ];
  return records.map(({ live, ...record }) => {
    const services = live?.services.filter((service) => live.changedFiles > 0 || !servers.includes(service)) ?? [];
    return live && services.length > 0 && !record.rebuilt?.paths.includes('')
      ? { ...record, live: { ...live, services } }
      : record;
  });
}

/**
 * Throws if the `dump` jobs wrote nothing. Windlass cannot check such a dump, but it can tell that there is none.
 * `records` are in the order of the captured locations.
 */
export function assertDumpWritten(records: readonly PayloadRecord[], { jobs, locations }: CapturePlan): void {
  const isWritten = locations
    .filter(({ capture }) => capture)
    .some(
      ({ source }, index) =>
        records[index]?.contentBytes !== 0 && jobs?.destinations.some((data) => isWithin(data.source, source)),
    );
  if (!isWritten)
    throw new Fault('DUMP_FAILED', 'the `dump` jobs wrote nothing to a volume or folder that is backed up');
}
