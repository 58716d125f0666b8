// Finds the archives that retention must keep because later ones have only dumps that were never replayed. Data alone
// can make a dump of a proven schema fail, and nobody knows that before the next drill.
import type { Manifest } from './manifest.ts';

type Backup = Pick<Manifest, 'madeAtMs' | 'payloads'> & { readonly id: string };

interface KnownDumps {
  readonly replayed: readonly { readonly dump: string }[];
  readonly problem?: object;
}

/** `proofs` are by service. Returns the services for whose sake each archive is kept, by the archive's ID. */
export function findLastGoodArchives(
  backups: readonly Backup[],
  proofs: ReadonlyMap<string, KnownDumps>,
): ReadonlyMap<string, readonly string[]> {
  const newestFirst = backups.toSorted((a, b) => b.madeAtMs - a.madeAtMs);
  const services = new Set([
    ...(newestFirst[0]?.payloads ?? []).flatMap(({ kind, name }) => (kind === 'dump' ? name : [])),
    // The files of a server that cannot be dumped may be damaged, so its last good dump stays too.
    ...[...proofs].flatMap(([service, { problem }]) => (problem ? service : [])),
  ]);
  const kept = new Map<string, readonly string[]>();
  for (const service of services) {
    const findDump = ({ payloads }: Backup) => payloads.find(({ kind, name }) => kind === 'dump' && name === service);
    const isReplayed = (backup: Backup): boolean =>
      proofs.get(service)?.replayed.some(({ dump }) => dump === findDump(backup)?.blob.digest) ?? false;
    const good = [newestFirst.find(isReplayed), newestFirst.find((backup) => !findDump(backup) || isReplayed(backup))];
    for (const backup of new Set(good)) if (backup) kept.set(backup.id, [...(kept.get(backup.id) ?? []), service]);
  }
  return kept;
}
