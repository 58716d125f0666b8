// Tests that a rehearsal holds bad updates of Gitea with PostgreSQL, and passes harmless ones. The stack has no
// healthcheck and no hook. The tests share the stack, and run in order.
import { afterAll, beforeAll, expect, it } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { freePort } from '../servers.ts';
import { AskedStack, curl, expectAnswer, NEW_VERSION, PASSWORD, waitForText } from './asked-stack.ts';

let stack: AskedStack;
let port: number;
const expectServing = () => waitForText(() => curl(port, '/anna/notes/raw/branch/main/README.md'), 'notes');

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
  stack = new AskedStack('wlt-ask-gitea', { db, server });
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

// Gitea tries its database for half a minute before it exits, and does not listen meanwhile.
it('holds a wrong database password', async () => {
  const rehearsal = await stack.expectHeld({ server: { environment: { GITEA__database__PASSWD: 'wrong' } } });
  expect(rehearsal.outcome).toBe('failed');
  expect(rehearsal.log.join('\n')).toContain('password authentication failed');
  await expectServing();
});

it('holds an image without a library of git', async () => {
  const image = stack.buildImage('server', 'RUN rm /usr/lib/*/libpcre2-8.so*');
  const rehearsal = await stack.expectHeld({ server: { image } });
  expect(rehearsal.outcome).toBe('failed');
  expect(rehearsal.log.join('\n')).toContain('libpcre2');
  await expectServing();
});

it('holds an image whose data paths have moved, and which offers its installer', async () => {
  const moved = 'ENV GITEA_WORK_DIR=/data GITEA_CUSTOM=/data/custom GITEA_APP_INI=/data/app.ini';
  const image = stack.buildImage('server', `RUN mkdir /data; chown git /data\n${moved}`);
  expectAnswer(await stack.expectHeld({ server: { image } }), { verdict: 'failed', after: { status: 200 } });
  await expectServing();
});

it('passes a new image, and sends its SSH port no request', async () => {
  const REQUEST = /Failed connection from/;
  const image = stack.buildImage('server', NEW_VERSION);
  const log = await stack.readLogAfter('server', async () =>
    expectAnswer(await stack.expectPassed({ server: { image } }), { verdict: 'same', after: { port: 3000 } }),
  );
  expect(log).not.toMatch(REQUEST);
  await expectServing();
  stack.sendRequest('server', 2222);
  expect(await stack.readLog('server')).toMatch(REQUEST);
});

it('passes another port', async () => {
  const server = { environment: { GITEA__server__HTTP_PORT: '3001' }, ports: [`127.0.0.1:${port}:3001`] };
  expectAnswer(await stack.expectPassed({ server }), { verdict: 'changed', after: { port: 3001 } });
  await expectServing();
});

it('passes a front page that now leads to the sign-in page', async () => {
  const rehearsal = await stack.expectPassed({ server: { environment: { GITEA__server__LANDING_PAGE: 'login' } } });
  expectAnswer(rehearsal, { verdict: 'changed', after: { status: 200, path: '/user/login' } });
  await expectServing();
});
