// A bad day with Gitea and PostgreSQL: a release's hook destroys rows, and uploads go on. The team rolls back, restores
// only the database, and pushes the fix. Gitea's API is the judge.
import { randomBytes } from 'node:crypto';
import { expect, it, onTestFinished } from 'vitest';
import { stringify } from 'yaml';
import { docker } from '../e2e/fleet.ts';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PROTECTED } from '../protect.ts';
import { freePort } from '../servers.ts';
import { curl, PASSWORD, waitForText } from './asked-stack.ts';
import { restoreOnly } from './partial-requests.ts';

const LABELS = ['anchor', 'rope', 'sail'];
const toDocument = (kind: string, fields: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...fields });

function renderRelease(stack: string, port: number, version: number, migration: string): Record<string, string> {
  const db = {
    image: POSTGRES_15_IMAGE.tag,
    environment: { POSTGRES_USER: 'gitea', POSTGRES_PASSWORD: PASSWORD },
    volumes: ['db:/var/lib/postgresql/data'],
  };
  const server = {
    image: GITEA_IMAGE.tag,
    depends_on: ['db'],
    restart: 'unless-stopped',
    environment: {
      RELEASE: version,
      GITEA__database__DB_TYPE: 'postgres',
      GITEA__database__HOST: 'db',
      GITEA__database__NAME: 'gitea',
      GITEA__database__USER: 'gitea',
      GITEA__database__PASSWD: PASSWORD,
      GITEA__security__INSTALL_LOCK: 'true',
      GITEA__server__DISABLE_SSH: 'true',
      GITEA__server__OFFLINE_MODE: 'true',
      GITEA__cron_0X2E_update_checker__ENABLED: 'false',
    },
    ports: [`127.0.0.1:${port}:3000`],
    volumes: ['files:/var/lib/gitea', 'config:/etc/gitea'],
  };
  return {
    [`${stack}/compose.yaml`]: stringify({ services: { db, server }, volumes: { db: {}, files: {}, config: {} } }),
    [`${stack}/stack.yaml`]: toDocument('Stack', { hooks: { pre_update: [{ job: 'migrate' }] } }),
    [`${stack}/migrate.job.yaml`]: toDocument('Job', {
      service: 'server',
      image: POSTGRES_15_IMAGE.tag,
      environment: { PGHOST: 'db', PGUSER: 'gitea', PGPASSWORD: PASSWORD },
      script: `until pg_isready; do sleep 1; done; psql -c "${migration}"`,
    }),
  };
}

it('keeps the rows and the uploads through a destructive migration', { timeout: 1_800_000 }, async () => {
  await Promise.all([GITEA_IMAGE, POSTGRES_15_IMAGE].map(ensureImage));
  const stack = `wlt-day${randomBytes(3).toString('hex')}`;
  const port = await freePort();
  const fleet = new RemoteFleet({}, { settings: PROTECTED });
  onTestFinished(async () => {
    await fleet.dispose();
    for (const kind of ['container', 'network', 'volume']) {
      const ids = docker(kind, 'ls', kind === 'container' ? '-qa' : '-q', '--filter', `name=${stack}`);
      if (ids) docker(kind, 'rm', '--force', ...ids.split('\n'));
    }
  });
  const release = (version: number, sql: string) =>
    fleet.waitForReady(fleet.push(renderRelease(stack, port, version, sql)), stack);
  const call = (path: string, ...options: string[]) =>
    curl(port, `/api/v1/${path}`, '--user', `anna:${PASSWORD}`, ...options);
  const post = async (path: string, body: object) =>
    expect(await call(path, '--json', JSON.stringify(body))).not.toBe('');
  const readLabels = async (): Promise<string[]> =>
    JSON.parse(await waitForText(() => call('repos/anna/boat/labels'), '[')).map(({ name }: { name: string }) => name);
  const expectData = async (labels: readonly string[]): Promise<void> => {
    expect(await readLabels()).toEqual(labels);
    expect(await call('repos/anna/boat/raw/today.txt')).toBe('uploaded today');
  };

  fleet.push(renderRelease(stack, port, 1, 'SELECT 1'));
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), stack);
  await waitForText(() => curl(port, '/api/healthz'), 'database:ping');
  expect(docker('exec', `${stack}-db-1`, 'sh', '-c', 'PGPASSWORD=wrong psql -h db -U gitea -l 2>&1; true')).toContain(
    'password authentication failed',
  );
  docker(
    ...['exec', `${stack}-server-1`, 'gitea', 'admin', 'user', 'create', '--username', 'anna', '--password', PASSWORD],
    ...['--email', 'anna@example.org', '--must-change-password=false'],
  );
  await post('user/repos', { name: 'boat', auto_init: true });
  for (const name of LABELS) await post('repos/anna/boat/labels', { name, color: '#000000' });

  await release(2, "DELETE FROM label WHERE name = 'rope'");
  expect(await readLabels()).toEqual(['anchor', 'sail']);
  await post('repos/anna/boat/contents/today.txt', { content: btoa('uploaded today') });

  const { code, err } = await fleet.windlass('rollback', stack, '--yes');
  expect(code, err).toBe(0);
  const [beforeRelease] = await fleet.readJson<{ id: string }[]>('backups', 'list', stack);
  await restoreOnly(fleet, stack, beforeRelease!.id, 'db');
  await expectData(LABELS);

  const migrated = LABELS.map((name) => name.toUpperCase());
  await release(3, 'UPDATE label SET name = upper(name)');
  await expectData(migrated);

  // Under the fix, the same archive is older data, so the restore itself must migrate it.
  await post('repos/anna/boat/labels', { name: 'later', color: '#000000' });
  await restoreOnly(fleet, stack, beforeRelease!.id, 'db');
  await expectData(migrated);
  expect((await fleet.readConditions('Healthy'))[stack]?.status).toBe('True');
});
