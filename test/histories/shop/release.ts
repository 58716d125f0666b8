// What a commit of the shop can differ in, and the files that it then has.
import { getMigrationPath, renderShop, type ShopCompose } from '../../shop/shop.ts';

export type Defect =
  | 'failing migration'
  | 'crashing app'
  | 'crashing worker'
  | 'database typo'
  | 'proxy typo'
  | 'failing conversion'
  | 'failing build'
  | 'invalid file';

export interface Release {
  readonly version: number;
  readonly schema: number;
  readonly migration: 'one-shot' | 'hook';
  readonly isStartFirst: boolean;
  readonly rollsBack: boolean;
  /** Whether a backup turns the app's maintenance mode on and off. */
  readonly hasBackupHooks: boolean;
  /** Whether `databases` names the server, so that backups dump it. */
  readonly declaresDatabase: boolean;
  readonly safeUpdates: boolean | 'when-possible';
  /** The name of the database's service. */
  readonly database: 'db' | 'postgres';
  /** The database's `max_connections`. */
  readonly connections: number;
  /** The database's subfolder. A one-shot converts the files of the previous one, as pg_upgrade does. */
  readonly format: number;
  /** The proxy's `client_max_body_size`. */
  readonly uploadLimit: number;
  readonly defect: Defect | null;
}

export const ATTEMPTS = 2;
/** The backup's hook fails while this file exists in the app's container. */
export const BACKUP_OBSTACLE = '/tmp/disk-is-full';

const DATA = '/var/lib/postgresql/data';
const BACKUP_HOOKS = {
  pre_backup: [
    { exec: { service: 'app', command: 'touch /tmp/maintenance' } },
    { exec: { service: 'app', command: `test ! -e ${BACKUP_OBSTACLE}` } },
  ],
  post_backup: [{ exec: { service: 'app', command: 'rm -f /tmp/maintenance' }, always: true }],
};

/** A failing migration or a crashing app asks for this column and a suffix per attempt, and the database logs that. */
export const getAttemptMark = ({ version }: Release): string => `attempt_${version}_`;

export function renderRelease(name: string, release: Release): Record<string, string> {
  const { version, schema, migration, defect } = release;
  const settings = {
    adopt: true,
    oneShotAttempts: ATTEMPTS,
    safeUpdates: release.safeUpdates,
    ...(release.declaresDatabase && { databases: { [release.database]: 'postgres' } }),
    ...(release.rollsBack && { onFailure: 'rollback' }),
    ...(release.hasBackupHooks && { hooks: BACKUP_HOOKS }),
  };
  const files = renderShop(name, { version, schema, migration, settings, edit: (file) => editCompose(file, release) });
  const limit = `${defect === 'proxy typo' ? 'client_max_size' : 'client_max_body_size'} ${release.uploadLimit}m;`;
  files['nginx.conf'] = files['nginx.conf']!.replace('listen 80;', `$& ${limit}`);
  const mark = getAttemptMark(release);
  if (defect === 'failing migration')
    files[getMigrationPath(schema)] = `select 'select ${mark}' || txid_current() \\gexec\n`;
  if (defect === 'crashing app') files['app/bin/serve'] = `psql -c "select ${mark}$(hostname)"\n`;
  if (defect === 'crashing worker') files['app/bin/work'] = 'exit 1\n';
  if (defect === 'failing build') files['app/Dockerfile'] += 'COPY forgotten /app\n';
  return files;
}

function editCompose({ services }: ShopCompose, release: Release): void {
  const { app, db } = services;
  const { defect, format } = release;
  if (release.isStartFirst) app.deploy = { update_config: { order: 'start-first' } };
  if (defect === 'invalid file') app.enviroment = {};
  const setting = defect === 'database typo' ? 'max_conections' : 'max_connections';
  db.command = ['postgres', '-c', `${setting}=${release.connections}`];
  db.environment = { ...db.environment, PGDATA: `${DATA}/${format}` };
  if (format > 1) {
    // The pause stands for a large database. What a running server accepts meanwhile is not in the copy.
    const copy = `rm -rf new; cp -a ${format - 1} new; rm -f new/postmaster.pid; sleep 2; mv new ${format}`;
    const script = defect === 'failing conversion' ? 'exit 1' : `cd ${DATA}; [ -e ${format} ] || { ${copy}; }`;
    services.convert = { image: db.image, command: ['sh', '-ec', script], volumes: db.volumes!, network_mode: 'none' };
    db.depends_on = { convert: { condition: 'service_completed_successfully' } };
  }
  for (const byService of [services, ...Object.values(services).map(({ depends_on = {} }) => depends_on)])
    renameKey(byService, 'db', release.database);
}

function renameKey(record: Record<string, unknown>, from: string, to: string): void {
  if (from === to || !(from in record)) return;
  record[to] = record[from];
  delete record[from];
}
