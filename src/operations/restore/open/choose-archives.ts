// Chooses the archives of an opened backup: the stack's own, and for each stack that it needs, one of the same time.

import { LATEST } from '../../../core/archive/select-archive.ts';
import { isChoosable } from '../../../core/archive/wholeness.ts';
import { asFault, Fault, ignoreCodes } from '../../../core/fault.ts';
import { findBackupBefore, findClosestBackup } from '../../../core/opened-backup/archive-times.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { ArchiveStoreEntry } from '../../../ports/archive-store.ts';
import { findLastRestore, toDataOrigin } from '../../../state/last-restore.ts';
import { findDamage } from '../../../state/store-memory.ts';
import { ArchiveCatalog } from '../../archive/catalog.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { ChooseArchive } from '../drill/copies.ts';

/** Without either field, the newest backups are opened. */
export interface ArchiveChoice {
  /** Any name that `ArchiveCatalog.find` takes. */
  readonly archive?: string | undefined;
  readonly atMs?: number | undefined;
}

type Backup = Extract<ArchiveStoreEntry, { kind: 'archive' }>;

/** Throws ARCHIVE_MISSING, or USAGE for the archive of another stack. */
export async function chooseArchives(
  deps: Dependencies,
  stack: string,
  { archive, atMs }: ArchiveChoice,
  note: (line: string) => void,
): Promise<ChooseArchive> {
  let listing: Promise<readonly Backup[]> | undefined;
  const listBackups = async (name: string): Promise<readonly Backup[]> => {
    listing ??= listIntactBackups(deps, note);
    return (await listing).filter((backup) => backup.stack === name);
  };
  if (atMs !== undefined)
    return async (name) => {
      const backups = await listBackups(name);
      const [found, oldest] = [findBackupBefore(backups, atMs), findClosestBackup(backups, 0)];
      if (found || name !== stack) return found ?? oldest;
      const age = oldest ? `; the oldest is from ${new Date(oldest.madeAtMs).toISOString()}` : '';
      throw new Fault(
        'ARCHIVE_MISSING',
        `stack ${stack} has no backup from before ${new Date(atMs).toISOString()}${age}`,
        {
          data: { cure: `see its archives with \`windlass backups list ${stack}\`` },
        },
      );
    };
  if (archive === undefined)
    return async (name) => {
      const id = await new ArchiveCatalog(deps).find(LATEST, name).catch(ignoreCodes('ARCHIVE_MISSING'));
      return id === null ? undefined : { id };
    };
  const { id, madeAtMs, group } = await findNamedArchive(deps, stack, archive);
  return async (name) => {
    const named = name === stack ? id : group.get(name);
    return named === undefined ? findClosestBackup(await listBackups(name), madeAtMs) : { id: named };
  };
}

/** Lists the undamaged backups in all stores, because a replica may keep backups for longer than the main store. */
async function listIntactBackups(deps: Dependencies, note: (line: string) => void): Promise<readonly Backup[]> {
  const { store, own = store, replicas = [] } = requireArchiveTools(deps).archives;
  const stores = [{ name: undefined, store: own }, ...replicas];
  const failures: Fault[] = [];
  const listings = await Promise.all(
    stores.map(async ({ name, store }) => {
      const entries = await store.list().catch((error: unknown) => {
        const fault = asFault(error, 'ARCHIVE_FAILED');
        failures.push(fault);
        note(`warning: cannot list ${name === undefined ? 'the main store' : `replica ${name}`}: ${fault.message}`);
        return [];
      });
      return entries.flatMap((entry) =>
        entry.kind === 'archive' && isChoosable(entry) && findDamage(deps.state, entry.id, name) === null ? entry : [],
      );
    }),
  );
  if (failures.length === stores.length) throw failures[0];
  return listings.flat();
}

/** `group` maps the stacks of a group archive to their archives. */
async function findNamedArchive(deps: Dependencies, stack: string, name: string) {
  const catalog = new ArchiveCatalog(deps);
  const { read } = await catalog.show(await catalog.find(name, stack));
  const { madeAtMs } = read.manifest;
  const members = read.kind === 'group' ? read.manifest.members : [{ stack: read.manifest.stack, archive: read.id }];
  // The older archives of a moved stack have its former node or name.
  const restore = findLastRestore(deps.state, stack);
  const formerName = restore && toDataOrigin(restore)?.stack;
  const own =
    members.find((member) => member.stack === stack) ??
    members.find((member) => member.stack === formerName || getProjectName(member.stack) === getProjectName(stack));
  if (own)
    return { id: own.archive, madeAtMs, group: new Map(members.map((member) => [member.stack, member.archive])) };
  const owners = members.map((member) => member.stack).join(', ');
  throw new Fault('USAGE', `archive ${read.id.slice(0, 12)} belongs to ${owners}, not to ${stack}`, {
    data: { cure: `choose one from \`windlass backups list ${stack}\`` },
  });
}
