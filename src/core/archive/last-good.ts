// Finds the archives that retention must keep because the database dumps in all later ones have never been replayed.
// New rows alone can make a replay fail, even with a schema that replayed before, and only the next drill would show
// that.
import type { Manifest } from './manifest.ts';
import { compareNewestFirst } from './order.ts';

type Backup = Pick<Manifest, 'madeAtMs' | 'orderMs' | 'payloads'> & { readonly id: string };

interface KnownDumps {
  readonly replayed: readonly { readonly dump: string }[];
  readonly problem?: object;
}

/**
 * `proofs` says for each service which dumps were replayed. Maps the ID of each archive to keep to the services that
 * need it.
 */
export function findLastGoodArchives(
  backups: readonly Backup[],
  proofs: ReadonlyMap<string, KnownDumps>,
): ReadonlyMap<string, readonly string[]> {
  const newestFirst = backups.toSorted(compareNewestFirst);
  const services = new Set([
    ...(newestFirst[0]?.payloads ?? []).flatMap(({ kind, name }) => (kind === 'dump' ? name : [])),
    // The files of a server that cannot be dumped may be damaged, so its last good dump stays too.
    ...[...proofs].flatMap(([service, { problem }]) => (problem ? service : [])),
  ]);
  const kept = new Map<string, string[]>();
  for (const service of services) {
    const findDump = ({ payloads }: Backup) => payloads.find(({ kind, name }) => kind === 'dump' && name === service);
    const isReplayed = (backup: Backup): boolean =>
      proofs.get(service)?.replayed.some(({ dump }) => dump === findDump(backup)?.blob.digest) ?? false;
    const good = [newestFirst.find(isReplayed), newestFirst.find((backup) => !findDump(backup) || isReplayed(backup))];
    for (const backup of new Set(good)) if (backup) kept.getOrInsert(backup.id, []).push(service);
  }
  return kept;
}
