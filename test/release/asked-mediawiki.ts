// MediaWiki with MariaDB. The wiki has no healthcheck, hook or published port, and is behind Traefik.
import { afterAll, beforeAll } from 'vitest';
import { docker } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { MEDIAWIKI_IMAGE } from '../integration/app-images/mediawiki-image.ts';
import { TRAEFIK_IMAGE } from '../integration/app-images/traefik-image.ts';
import { freePort } from '../servers.ts';
import { AskedStack, curl, PASSWORD, waitForText } from './asked-stack.ts';

export const HOST = 'wiki.example.test';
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

export let stack: AskedStack;
export let port: number;
const readPage = () => curl(port, '/index.php?title=Main_Page&action=raw', '-H', `Host: ${HOST}`);
export const expectServing = () => waitForText(readPage, 'MediaWiki has been installed');

/** Deploys and backs up the stack for the calling file. */
export function useMediaWiki(name: string): void {
  const proxy = `${name}-proxy`;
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
    stack = new AskedStack(name, { db, web }, { proxy: { name: `${proxy}_default`, external: true } });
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
      [`stacks/${proxy}/compose.yaml`]: JSON.stringify({ services: { traefik } }),
      [`stacks/${proxy}/routes.yaml`]: JSON.stringify({ http: ROUTES }),
    });
    await stack.run(0, 'apply', '--yes');
    stack.fleet.push({
      [`stacks/${name}/LocalSettings.php`]: SETTINGS,
    });
    await stack.deploy();
    docker('exec', stack.getContainer('db'), 'timeout', '300', 'sh', '-c', 'until healthcheck.sh; do sleep 1; done');
    docker(
      ...['run', '--rm', '--network', `${name}_default`, MEDIAWIKI_IMAGE.tag, 'php', 'maintenance/install.php'],
      ...['--confpath', '/tmp', '--dbserver', 'db', '--dbname', 'wiki', '--dbuser', 'wiki', '--dbpass', PASSWORD],
      ...['--pass', PASSWORD, 'Home', 'Anna'],
    );
    await expectServing();
    await stack.run(0, 'backup', stack.name);
  }, 1_200_000);
  afterAll(() => stack?.dispose());
}
