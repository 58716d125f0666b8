// Dumps PostgreSQL on a worker of a real Swarm, and replays it there on a signed request.
import { expect, it, onTestFinished } from 'vitest';
import { RemoteFleet } from '../hosts/remote-fleet.ts';
import { startSwarm } from '../hosts/swarm.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';

const STACK = 'wlt-swdump';
const SERVICE = `${STACK}_db`;
const COMPOSE = `services:
  db:
    image: ${POSTGRES_15_IMAGE.tag}
    environment: { POSTGRES_PASSWORD: for-the-test }
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 5m }
    deploy:
      endpoint_mode: dnsrr
      update_config: { monitor: 1s }
      restart_policy: { condition: on-failure }
      placement: { constraints: [node.hostname == node2] }
volumes:
  data: {}
`;

it('dumps a task without replacing it, and restores its rows and settings', async () => {
  await ensureImage(POSTGRES_15_IMAGE);
  const swarm = await startSwarm(['node1', 'node2'], { images: [POSTGRES_15_IMAGE.tag] });
  onTestFinished(() => swarm.stop());
  const fleet = new RemoteFleet({
    cluster: swarm.hosts.node1.getSettings('tls'),
    worker: swarm.hosts.node2.getSettings('tls'),
  });
  onTestFinished(() => fleet.dispose());
  const query = (sql: string) => swarm.execInService(SERVICE, 'psql', '-qtAX', '-U', 'postgres', '-c', sql);
  const id = `${STACK}@cluster`;
  fleet.push({
    [`${STACK}/stack.yaml`]:
      'apiVersion: windlass/v1\nkind: Stack\nruntime: swarm\nnode: cluster\ndatabases: { db: postgres }\n',
    [`${STACK}/compose.yaml`]: COMPOSE,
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
  await fleet.submitRequest('back', 'restore', id, '--archive', backup.out.trim());
  const ended = /request back (succeeded|failed|indeterminate|refused)/;
  expect(await fleet.waitFor(() => ended.exec(fleet.log)?.[1], Boolean), fleet.log).toBe('succeeded');
  expect(await query('SELECT id FROM entries')).toBe('archived');
  expect(await query('SHOW work_mem')).toBe('7MB');
});
