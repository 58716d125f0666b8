// Finds what makes an automatic rollback unsafe for a stack. A failed update may already have changed the stack's data,
// and the rollback would then start the old version on that data.
import { join } from 'node:path';
import { listDatabaseServers } from '../databases/servers.ts';
import { findCommand, flattenActions } from '../hook/action.ts';
import { renderHooks } from '../render/hooks.ts';
import type { LoadedFleet, LoadedStack } from '../spec/loaded.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { hasField, listFieldPaths, showsValue } from '../state/service-fields.ts';
import { listServiceMounts } from '../state/service-mounts.ts';
import { isHostResource } from '../storage/location.ts';

const HAZARDS = {
  mount: 'a writable mount',
  database: 'a setting for a database',
  migration: 'a hook, one-shot or command that may migrate data',
} as const;

export type Hazard = keyof typeof HAZARDS;

export interface StackRevision {
  readonly stack: LoadedStack;
  readonly snapshot: { readonly fleet: LoadedFleet };
  readonly desired: Desired;
}

const PRODUCT = 'postgres(?:ql)?|mysql|mariadb|mongo(?:db)?|redis|valkey|mssql|sqlserver|sqlite3?|clickhouse|couchdb';
/** Matches the name of a variable or secret such as DB_HOST, GITEA__database__HOST or PGHOST. */
const DATABASE_NAME = new RegExp(
  `(?:^|[_.-])(?:${PRODUCT}|database|datasource|jdbc|sql|(?<!sentry_)dsn|connection_?strings?|influx(?:db)?|elasticsearch|(?:db|pg)(?:host|name|user|pass|password|url|database)?)(?:$|[_.-])`,
  'i',
);
/** Matches a database's URL, its usual port, a flag such as --db-host, and a key or section in a configuration file. */
const DATABASE_TEXT = new RegExp(
  String.raw`\b(?:${PRODUCT})(?:\+\w+|s)?://|\bjdbc:|\w:(?:5432|3306|27017|6379|1433)\b|["'](?:${PRODUCT})["']|\bdb_?(?:host|name|user)\b|database["']?[ \t]*[:=]|--(?:db|database)\b|^[ \t]*["'[$]?(?:db|database)(?:[_.-]?(?:host|name|url|type))?["']?[ \t]*[:=\]]`,
  'im',
);
const DATABASE_FILE = /\.(?:r?db|sqlite3?|bolt)$/i;
const MIGRATION = /\b(?:migrat(?:e|ions?)|alembic|flyway|liquibase)\b/i;

const namesDatabase = (service: DesiredService): boolean =>
  listFieldPaths(service).some((path) => path.startsWith('environment.') && DATABASE_NAME.test(path)) ||
  showsValue(service, /^secrets\./, DATABASE_NAME) ||
  showsValue(service, /^(?:environment|command|entrypoint)\./, DATABASE_TEXT);

const mayMigrate = (service: DesiredService): boolean =>
  service.oneShot === true ||
  MIGRATION.test(service.name) ||
  hasField(service, /^pre_start\./) ||
  showsValue(service, /^(?:image$|command|entrypoint|post_start)/, MIGRATION);

/**
 * `treeDir` is the stack's copy of the repository. `texts` are the settings that the stored definition lacks: its masked
 * values and its mounted files.
 */
export function listRollbackHazards(
  { stack, snapshot, desired }: StackRevision,
  treeDir: string,
  texts: readonly string[] = [],
): readonly Hazard[] {
  // A single file from git is configuration even if it is writable, because `:ro` is often forgotten.
  const holdsNoData = (path: string): boolean =>
    isHostResource(path) ||
    (!DATABASE_FILE.test(path) && stack.files.some((file) => join(treeDir, file.path) === path));
  const mayWrite = (service: DesiredService): boolean =>
    hasField(service, /^volumes_from\./) ||
    listServiceMounts(service).some(
      (mount) =>
        mount.isWritable &&
        (mount.kind === 'bind' ? !holdsNoData(mount.path) : !['image', 'other'].includes(mount.kind)),
    );
  const runsCommands = (['pre_update', 'post_update', 'post_deployed'] as const)
    .flatMap((phase) => flattenActions(renderHooks(stack, snapshot.fleet.stacks, phase).actions))
    .some(findCommand);
  const usesDatabase =
    Object.keys(stack.integrate).length + listDatabaseServers(desired, stack).length > 0 ||
    desired.services.some(namesDatabase) ||
    texts.some((text) => DATABASE_TEXT.test(text));
  const hazards: Hazard[] = [];
  if (desired.services.some(mayWrite)) hazards.push('mount');
  if (usesDatabase) hazards.push('database');
  const hasMigrationScript = texts.some((text) => text.startsWith('#!') && MIGRATION.test(text));
  if (runsCommands || hasMigrationScript || desired.services.some(mayMigrate)) hazards.push('migration');
  return hazards;
}

export const formatHazards = (hazards: readonly Hazard[]): string =>
  hazards.map((hazard) => HAZARDS[hazard]).join(' and ');

export const ROLLBACK_ADVICE =
  '`onFailure: rollback` could start the old version on changed data; set `onFailure: rollback-if-safe`';

/** Warns if a stack that is rolled back automatically gains a kind of hazard. */
export function listRollbackRisks(before: readonly Hazard[], after: readonly Hazard[]): readonly string[] {
  const gained = after.filter((hazard) => !before.includes(hazard));
  return gained.length === 0 ? [] : [`it gains ${formatHazards(gained)}, so ${ROLLBACK_ADVICE}`];
}
