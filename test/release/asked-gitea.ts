// Gitea with PostgreSQL, as a stack that has no healthcheck and no hook.
import { afterAll, beforeAll } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { freePort } from '../servers.ts';
import { AskedStack, curl, PASSWORD, waitForText } from './asked-stack.ts';

export let stack: AskedStack;
export let port: number;
export const expectServing = () => waitForText(() => curl(port, '/anna/notes/raw/branch/main/README.md'), 'notes');

/** Deploys and backs up the stack for the calling file. */
export function useGitea(name: string): void {
  beforeAll(async () => {
    await Promise.all([GITEA_IMAGE, POSTGRES_15_IMAGE].map(ensureImage));
    port = await freePort();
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
        GITEA__database__DB_TYPE: 'postgres',
        GITEA__database__HOST: 'db',
        GITEA__database__NAME: 'gitea',
        GITEA__database__USER: 'gitea',
        GITEA__database__PASSWD: PASSWORD,
        GITEA__server__OFFLINE_MODE: 'true',
        GITEA__cron_0X2E_update_checker__ENABLED: 'false',
      },
      ports: [`127.0.0.1:${port}:3000`],
      volumes: ['data:/var/lib/gitea', 'config:/etc/gitea'],
    };
    stack = new AskedStack(name, { db, server });
    await stack.deploy();
    // Gitea's installer records in app.ini that it has run.
    const container = stack.getContainer('server');
    await waitForText(() => curl(port, '/'), 'Installation');
    docker('exec', container, 'sh', '-c', 'printf "[security]\\nINSTALL_LOCK = true\\n" >>/etc/gitea/app.ini');
    docker('restart', container);
    await waitForText(() => curl(port, '/api/healthz'), 'database:ping');
    docker(
      ...['exec', container, 'gitea', 'admin', 'user', 'create', '--username', 'anna', '--password', PASSWORD],
      ...['--email', 'anna@example.org', '--must-change-password=false'],
    );
    await curl(port, '/api/v1/user/repos', '--user', `anna:${PASSWORD}`, '--json', '{"name":"notes","auto_init":true}');
    await expectServing();
    await stack.run(0, 'backup', stack.name);
  }, 1_200_000);
  afterAll(() => stack?.dispose());
}
