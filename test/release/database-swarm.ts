// Dumps PostgreSQL on a worker of a real Swarm, and replays it there on a signed request.
import { expect, onTestFinished } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm } from '../hosts/swarm.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PROTECTED } from '../protect.ts';

const STACK = 'wlt-swdump';
const SERVICE = `${STACK}_db`;
const formatCompose = (data: string): string => `services:
  db:
    image: ${POSTGRES_15_IMAGE.tag}
    environment: { POSTGRES_PASSWORD: for-the-test }
    volumes: ["${data}:/var/lib/postgresql/data", /srv/linked:/uploads]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 5m }
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      restart_policy: { condition: on-failure }
      placement: { constraints: [node.hostname == node2] }
volumes:
  data: {}
`;

/** `data` is the source of the database's mount. */
export async function expectDumpAndReplay(data: string): Promise<void> {
  await ensureImage(POSTGRES_15_IMAGE);
  const swarm = await startSwarm(['node1', 'node2'], { images: [POSTGRES_15_IMAGE.tag] });
  onTestFinished(() => swarm.stop());
  const fleet = new RemoteFleet(
    {
      cluster: swarm.hosts.node1.getSettings('tls'),
      worker: swarm.hosts.node2.getSettings('tls'),
    },
    { settings: PROTECTED },
  );
  onTestFinished(() => fleet.dispose());
  const { node1: manager, node2: worker } = swarm.hosts;
  fleet.configure({ archives: { hostRoots: ['/srv'] } });
  await worker.exec(
    'sh',
    '-c',
    'mkdir -p /srv/db /srv/uploads && ln -s uploads /srv/linked && touch /srv/uploads/archived',
  );
  await manager.exec('mkdir', '-p', '/srv/uploads/of-the-manager');
  const query = (sql: string) => swarm.execInService(SERVICE, 'psql', '-qtAX', '-U', 'postgres', '-c', sql);
  const id = `${STACK}@cluster`;
  fleet.push({
    [`${STACK}/stack.yaml`]:
      'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\nbackup: { hostPaths: [/srv] }\n',
    [`${STACK}/compose.yaml`]: formatCompose(data),
  });
  await fleet.initTrust();
  fleet.startController();
  await fleet.waitForReady(fleet.push(), id);
  const tasks = await swarm.waitForTasks(SERVICE, 1);
  await query("CREATE TABLE entries AS SELECT 'archived' AS id");
  await query("ALTER SYSTEM SET work_mem = '7MB'");

  const backup = await fleet.windlass('backup', id);
  expect(backup.code, backup.err).toBe(0);
  expect(await swarm.listRunningTasks(SERVICE)).toEqual(tasks);

  await query("INSERT INTO entries VALUES ('later')");
  await worker.exec('touch', '/srv/uploads/later');
  await fleet.submitRequest('back', 'restore', id, '--archive', backup.out.trim());
  const ended = /request back (succeeded|failed|indeterminate|refused)/;
  expect(await fleet.waitFor(() => ended.exec(fleet.log)?.[1], Boolean), fleet.log).toBe('succeeded');
  expect(await query('SELECT id FROM entries')).toBe('archived');
  expect(await query('SHOW work_mem')).toBe('7MB');
  expect(await swarm.execInService(SERVICE, 'ls', '/uploads')).toBe('archived');
  expect((await manager.exec('ls', '/srv/uploads')).trim()).toBe('of-the-manager');

  const drill = await fleet.windlass('backups', 'drill', id);
  expect(drill.code, drill.err).toBe(0);
  expect((await worker.exec('ls', `${fleet.state}/stacks`)).trim()).toBe(id);
}
