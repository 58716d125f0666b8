// Tests that real applications which have nothing to do are backed up without a restart under `quiesce: auto`, and that
// they find their data in a drill, where they start from a copy that was taken while they ran.
import { execFileSync } from 'node:child_process';
import { beforeAll, expect, it } from 'vitest';
import { docker, Fleet, inspect } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { TRAEFIK_IMAGE } from '../integration/app-images/traefik-image.ts';
import { PROTECTED } from '../protect.ts';

const ROUTES = 'http: { routers: { saved: { rule: "Path(`/saved`)", service: ping@internal } } }';
const GITEA_API = 'http://dora:a-test-password@127.0.0.1:3000/api/v1';

/** `fill` gives the application data, and `check` succeeds only if the application has that data. */
const APPLICATIONS = {
  gitea: {
    service: {
      image: GITEA_IMAGE.tag,
      volumes: ['data:/var/lib/gitea', 'config:/etc/gitea'],
      environment: {
        GITEA__database__DB_TYPE: 'sqlite3',
        GITEA__database__SQLITE_JOURNAL_MODE: 'WAL',
        GITEA__security__INSTALL_LOCK: 'true',
      },
    },
    health: 'curl -fs http://127.0.0.1:3000/api/healthz',
    fill: `gitea admin user create --username dora --password a-test-password --email dora@example.org --must-change-password=false &&
      curl -fs -H 'Content-Type: application/json' -d '{"name": "notes", "auto_init": true}' ${GITEA_API}/user/repos`,
    check: `curl -fs ${GITEA_API}/repos/dora/notes/raw/README.md | grep notes`,
  },
  traefik: {
    service: {
      image: TRAEFIK_IMAGE.tag,
      volumes: ['data:/data'],
      command: [
        ...['--entrypoints.web.address=:8000', '--ping.entrypoint=web', '--providers.file.directory=/data'],
        ...['--certificatesresolvers.site.acme.storage=/data/acme.json', '--global.checknewversion=false'],
        '--certificatesresolvers.site.acme.tlschallenge',
        '--certificatesresolvers.site.acme.caserver=https://127.0.0.1:1/',
      ],
    },
    health: 'wget -qO- http://127.0.0.1:8000/ping',
    fill: `echo '${ROUTES}' >/data/routes.yaml`,
    check: 'test -f /data/acme.json && until wget -qO- http://127.0.0.1:8000/saved; do sleep 1; done',
  },
  redis: {
    service: { image: 'windlass-test/redis:7', volumes: ['data:/data'], command: ['--appendonly', 'yes'] },
    health: 'redis-cli ping | grep PONG',
    fill: 'redis-cli set greeting hello',
    check: 'redis-cli get greeting | grep hello',
  },
};

const CASES = (['gitea', 'traefik', 'redis'] as const).flatMap((name) =>
  ['tar', 'restic'].map((format) => [name, format] as const),
);

beforeAll(() => Promise.all([ensureImage(GITEA_IMAGE), ensureImage(TRAEFIK_IMAGE)]));

it.for(CASES)(
  'backs up an idle %s with %s without a restart, and its drill passes',
  async ([application, format], context) => {
    const { service, health, fill, check } = APPLICATIONS[application];
    const name = `wlt-idle-${application}`;
    const container = `${name}-app-1`;
    const fleet = new Fleet({ settle: '0s', settings: PROTECTED });
    context.onTestFinished(() => fleet.dispose());
    fleet.owns(name, `${name}-drill`);
    fleet.removeLeftovers();
    const run = async (...args: string[]): Promise<string> => {
      const { code, out, err } = await fleet.windlass(...args);
      expect(code, out + err).toBe(0);
      return out + err;
    };
    const healthcheck = { test: health, interval: '2s', start_period: '5m', start_interval: '500ms' };
    fleet.push({
      [`stacks/${name}/compose.yaml`]: JSON.stringify({
        services: { app: { ...service, network_mode: 'none', healthcheck } },
        volumes: Object.fromEntries(service.volumes.map((mount) => [mount.split(':')[0], {}])),
      }),
      [`stacks/${name}/stack.yaml`]: JSON.stringify({
        apiVersion: 'windlass/v1',
        kind: 'Stack',
        ...(format === 'tar' && { backup: { restic: [] } }),
        hooks: { test: [{ exec: { service: 'app', command: ['sh', '-c', check] } }] },
      }),
    });
    await run('apply', '--yes');
    docker('exec', container, 'sh', '-c', fill);
    // Gitea indexes a new repository in the background, and is idle only afterwards.
    const awaitIdle = 'while [ -n "$(find "$@" -mmin -0.1 ! -name "*-shm")" ]; do sleep 1; done';
    const mounts = inspect(container)['Mounts'] as readonly { Source: string }[];
    const waitUntilIdle = () =>
      execFileSync('timeout', ['300', 'sh', '-c', awaitIdle, 'sh', ...mounts.map(({ Source }) => Source)]);
    waitUntilIdle();

    // Proxies and Redis need no evidence. Gitea is stopped once, which shows that it saves nothing on exit.
    if (application === 'gitea') {
      await run('backup', name);
      waitUntilIdle();
    }
    const { StartedAt } = inspect(container).State;
    const output = await run('backup', name);
    expect(inspect(container).State.StartedAt, output).toBe(StartedAt);
    await run('backups', 'drill', name);
  },
);
