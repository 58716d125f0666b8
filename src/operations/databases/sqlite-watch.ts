// Compares the SQLite files before and after an update, in the volumes and folders of a rehearsal's copy.
import {
  type DataLoss,
  findFreshFiles,
  isSideFile,
  joinSqliteLogs,
  type ServerTable,
  type SqliteFile,
} from '../../core/databases/data-loss.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { DataLocation } from '../../ports/data-mover.ts';
import type { OperationContext } from '../context.ts';
import { observeProjectContainers } from '../runtime/project-containers.ts';

export interface SqliteChanges {
  readonly freshStarts: readonly DataLoss[];
  /** The tables of the files that were counted both before and after the update. */
  readonly before: readonly ServerTable[];
  /** The tables of those files now, and of the new files. */
  readonly after: readonly ServerTable[];
  /** The old files whose rows could not be compared. */
  readonly uncounted: readonly string[];
}

export interface SqliteWatch {
  readonly before: readonly ServerTable[];
  compare(after: Desired): Promise<SqliteChanges>;
}

/** A volume or folder. Its `label` is the same in each copy of the stack, which its name is not. */
interface Mounted {
  readonly location: DataLocation;
  readonly label: string;
}

/** Notes the files of the version `before`. The data of the services in `servers` is not searched. */
export async function watchSqliteFiles(
  ctx: OperationContext,
  before: Desired,
  servers: readonly string[],
  signal: AbortSignal,
): Promise<SqliteWatch> {
  const locations = new Map<string, Mounted>();
  /** The files of a location that could not be searched at first would later look new. */
  const unreadable = new Set<string>();
  const list = async (desired: Desired, reads: true | 'rows'): Promise<readonly SqliteFile[]> => {
    for (const [name, mounted] of await listLocations(ctx, desired, servers))
      if (!locations.has(name)) locations.set(name, mounted);
    const searches = [...locations].map(async ([name, { location, label }]) => {
      if (unreadable.has(name)) return [];
      const find = (reads: boolean | 'rows') =>
        ctx.deps.payloads?.findSqliteFiles(location, reads, signal).catch(ignoreFault);
      const files = (await find(reads)) ?? (await find(false));
      if (!files) unreadable.add(name);
      return (files ?? []).map((file) => ({ ...file, path: `${label}/${file.path}` }));
    });
    return joinSqliteLogs((await Promise.all(searches)).flat());
  };
  const old = await list(before, 'rows');
  const oldPaths = new Set(old.map(({ path }) => path));
  return {
    before: listTables(old),
    async compare(after) {
      const files = oldPaths.size > 0 ? await list(after, 'rows') : [];
      const added = files.filter(({ path }) => !oldPaths.has(path));
      const kept = files.filter(({ path }) => oldPaths.has(path) && !isSideFile(path));
      const compared = kept.filter(({ path, rows }) => rows && old.some((file) => file.path === path && file.rows));
      return {
        freshStarts: added.length > 0 ? findFreshFiles(oldPaths, await list(after, true)) : [],
        before: listTables(old.filter(({ path }) => compared.some((file) => file.path === path))),
        after: listTables([...compared, ...added]),
        uncounted: kept.flatMap((file) => (compared.includes(file) ? [] : file.path)),
      };
    },
  };
}

/** The path of a file can be data, so it is no part of the `server`, which alerts name. */
const listTables = (files: readonly SqliteFile[]): readonly ServerTable[] =>
  files.flatMap(({ path, rows: tables = [] }) =>
    tables.map((table) => ({ ...table, server: 'SQLite', name: `${path}.${table.name}` })),
  );

async function listLocations(
  ctx: OperationContext,
  desired: Desired,
  servers: readonly string[],
): Promise<ReadonlyMap<string, Mounted>> {
  const locations = new Map<string, Mounted>();
  for (const service of desired.services.filter(({ name }) => !servers.includes(name)))
    for (const name of service.volumes) locations.set(name, { location: { kind: 'volume', name }, label: name });
  const containers = (await observeProjectContainers(ctx, desired.project))
    .filter(({ service }) => !servers.includes(service))
    .toSorted((a, b) => b.service.localeCompare(a.service));
  const within = ctx.deps.settings.stateDir;
  for (const { service, mounts } of containers)
    for (const { kind, name, source, destination } of mounts.filter(({ isReadOnly }) => !isReadOnly)) {
      const label = `${service}:${destination}`;
      if (kind === 'volume') locations.set(name, { location: { kind, name }, label });
      if (kind === 'bind') locations.set(source, { location: { kind: 'folder', path: source, within }, label });
    }
  return locations;
}
