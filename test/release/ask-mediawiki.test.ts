// Tests that a rehearsal holds bad updates of MediaWiki with MariaDB, and passes harmless ones. The wiki has no
// healthcheck, hook or published port, and is behind Traefik. The tests share the stack, and run in order.

import { afterAll, beforeAll, expect, it } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { openInBackground } from '../e2e/opened-backup.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { MEDIAWIKI_IMAGE } from '../integration/app-images/mediawiki-image.ts';
import { TRAEFIK_IMAGE } from '../integration/app-images/traefik-image.ts';
import { freePort } from '../servers.ts';
import { AskedStack, curl, expectAnswer, NEW_VERSION, PASSWORD, waitForText } from './asked-stack.ts';

const [NAME, PROXY, HOST] = ['wlt-ask-wiki', 'wlt-ask-proxy', 'wiki.example.test'];
const SETTINGS = `<?php
$wgServer = 'https://${HOST}';
$wgScriptPath = '';
$wgDBserver = 'db';
$wgDBname = $wgDBuser = 'wiki';
$wgDBpassword = $wgSecretKey = getenv('DB_PASSWORD');
$wgGroupPermissions['*']['read'] = !getenv('IS_PRIVATE');
`;
// Traefik reads the route from a file, so that it needs no access to the engine. The label says the same.
const RULE = `Host(\`${HOST}\`)`;
const ROUTES = {
  routers: { wiki: { rule: RULE, service: 'wiki' } },
  services: { wiki: { loadBalancer: { servers: [{ url: 'http://web' }] } } },
};
const DATABASE = { MARIADB_DATABASE: 'wiki', MARIADB_USER: 'wiki', MARIADB_PASSWORD: PASSWORD };
/** An update that stays broken would otherwise be asked for a minute. */
const SHORT_WAIT = { ask: { web: { wait: '20s' } } };
let stack: AskedStack;
let port: number;
const readPage = () => curl(port, '/index.php?title=Main_Page&action=raw', '-H', `Host: ${HOST}`);
const expectServing = () => waitForText(readPage, 'MediaWiki has been installed');

beforeAll(async () => {
  await Promise.all([MARIADB_IMAGE, MEDIAWIKI_IMAGE, TRAEFIK_IMAGE].map(ensureImage));
  port = await freePort();
  const db = {
    image: MARIADB_IMAGE.tag,
    environment: { ...DATABASE, MARIADB_ROOT_PASSWORD: PASSWORD },
    volumes: ['db:/var/lib/mysql'],
  };
  const web = {
    image: MEDIAWIKI_IMAGE.tag,
    depends_on: ['db'],
    environment: { DB_PASSWORD: PASSWORD },
    labels: { 'traefik.http.routers.wiki.rule': RULE },
    networks: ['default', 'proxy'],
    volumes: ['./LocalSettings.php:/etc/mediawiki/LocalSettings.php:ro', 'images:/var/lib/mediawiki/images'],
  };
  stack = new AskedStack(NAME, { db, web }, { proxy: { name: `${PROXY}_default`, external: true } });
  const traefik = {
    image: TRAEFIK_IMAGE.tag,
    command: [
      '--entrypoints.web.address=:8000',
      '--providers.file.filename=/routes.yaml',
      '--global.checknewversion=false',
    ],
    ports: [`127.0.0.1:${port}:8000`],
    volumes: ['./routes.yaml:/routes.yaml:ro'],
  };
  stack.fleet.push({
    [`stacks/${PROXY}/compose.yaml`]: JSON.stringify({ services: { traefik } }),
    [`stacks/${PROXY}/routes.yaml`]: JSON.stringify({ http: ROUTES }),
  });
  await stack.run(0, 'apply', '--yes');
  stack.fleet.push({
    [`stacks/${NAME}/LocalSettings.php`]: SETTINGS,
  });
  await stack.deploy();
  docker('exec', stack.getContainer('db'), 'timeout', '300', 'sh', '-c', 'until healthcheck.sh; do sleep 1; done');
  docker(
    ...['run', '--rm', '--network', `${NAME}_default`, MEDIAWIKI_IMAGE.tag, 'php', 'maintenance/install.php'],
    ...['--confpath', '/tmp', '--dbserver', 'db', '--dbname', 'wiki', '--dbuser', 'wiki', '--dbpass', PASSWORD],
    ...['--pass', PASSWORD, 'Home', 'Anna'],
  );
  await expectServing();
  await stack.run(0, 'backup', stack.name);
}, 1_200_000);
afterAll(() => stack?.dispose());

it('keeps a browser in an opened backup of the wiki', async () => {
  const { ports, warnings } = await openInBackground(NAME, '--port', 'web:80', '--state', stack.fleet.state);
  const browse = (path: string) =>
    fetch(`http://${ports[0]?.address}${path}`, { redirect: 'manual', headers: { accept: 'text/html' } });
  const readRedirect = async () => (await browse('/')).headers.get('location');
  await expect.poll(readRedirect, { timeout: 120_000, interval: 1_000 }).toMatch(/^\/index\.php.*Main_Page$/);
  const page = await (await browse('/index.php?title=Main_Page')).text();
  expect(page).toContain('MediaWiki has been installed');
  expect(page).not.toContain(`href="https://${HOST}`);
  expect(warnings).toEqual([expect.stringContaining(HOST)]);
});

it('holds a wrong database password', async () => {
  const rehearsal = await stack.expectHeld({ web: { environment: { DB_PASSWORD: 'wrong' } } }, SHORT_WAIT);
  expectAnswer(rehearsal, { verdict: 'failed', before: { status: 200 }, after: { status: 500 } });
  await expectServing();
});

it('holds an image without the database driver', async () => {
  const image = stack.buildImage('web', 'RUN rm /usr/lib/php/*/mysqli.so');
  expectAnswer(await stack.expectHeld({ web: { image } }, SHORT_WAIT), { verdict: 'failed', after: { status: 500 } });
  await expectServing();
});

it('holds a database whose data path has moved', async () => {
  const instruction = 'RUN mkdir -p /srv/db; sed -i s,/var/lib/mysql,/srv/db,g /usr/local/bin/*.sh';
  const image = stack.buildImage('db', `${instruction}; echo datadir=/srv/db >>/etc/mysql/my.cnf`);
  expect(await stack.expectHeld({ db: { image } })).toMatchObject({ outcome: 'failed', code: 'ROWS_DIFFER' });
  await expectServing();
});

it('holds an image that looks for the settings elsewhere, and offers its installer', async () => {
  const image = stack.buildImage('web', 'ENV MW_CONFIG_FILE=/config/LocalSettings.php');
  expectAnswer(await stack.expectHeld({ web: { image } }, SHORT_WAIT), { verdict: 'failed', after: { status: 200 } });
  await expectServing();
});

it('passes a new image, and sends MariaDB no request', async () => {
  const REQUEST = /user: 'unauthenticated'/;
  const image = stack.buildImage('web', NEW_VERSION);
  const log = await stack.readLogAfter('db', async () =>
    expectAnswer(await stack.expectPassed({ web: { image } }), { verdict: 'same', after: { port: 80, status: 200 } }),
  );
  expect(log).not.toMatch(REQUEST);
  await expectServing();
  stack.sendRequest('db', 3306);
  expect(await stack.readLog('db')).toMatch(REQUEST);
});

it('passes a database that starts late, so that the wiki first answers 500', async () => {
  const command = ['sh', '-c', 'sleep 15; exec docker-entrypoint.sh mariadbd'];
  expectAnswer(await stack.expectPassed({ db: { command } }), { verdict: 'same' });
  await expectServing();
});

it('passes a wiki that now asks its readers to sign in', async () => {
  const rehearsal = await stack.expectPassed({ web: { environment: { IS_PRIVATE: '1' } } });
  expectAnswer(rehearsal, { after: { status: 200 } });
  await waitForText(() => curl(port, '/index.php?title=Main_Page', '-H', `Host: ${HOST}`), 'Login required');
});
