import type { SystemdHost } from '../hosts/systemd/systemd-host.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { MARIADB_IMAGE } from '../integration/app-images/mariadb-image.ts';
import { MEDIAWIKI_IMAGE } from '../integration/app-images/mediawiki-image.ts';

/** No registry runs there. A heal that pulls a lost image must not leave the host. */
const REGISTRY = '127.0.0.1:5000';
const IMAGES = {
  'busybox:1': 'windlass-test/busybox:1',
  'mariadb:10.11': MARIADB_IMAGE.tag,
  'mediawiki:1.39': MEDIAWIKI_IMAGE.tag,
  'gitea:1.25': GITEA_IMAGE.tag,
};
const PASSWORD = 'only-for-this-test';
const GITEA_API = `--user anna:${PASSWORD} 127.0.0.1:3000/api/v1`;

export const ANNA = { user: 'anna', cwd: '/srv/fleet' };
export const BUSYBOX = `${REGISTRY}/busybox:1`;
export const WIKI_PORT = 8080;

const BLOG = `services:
  app:
    image: ${BUSYBOX}
    command: sleep 1d
    init: true
    restart: unless-stopped
    network_mode: none
    volumes: ["./data:/data", "/srv/uploads:/uploads"]
`;

const WIKI = `services:
  db:
    image: ${REGISTRY}/mariadb:10.11
    container_name: wiki-db
    restart: unless-stopped
    environment:
      MARIADB_ROOT_PASSWORD: \${DB_PASSWORD}
      MARIADB_DATABASE: wiki
      MARIADB_USER: wiki
      MARIADB_PASSWORD: \${DB_PASSWORD}
    volumes: ["./data/db:/var/lib/mysql"]
    healthcheck: { test: [CMD, healthcheck.sh], interval: 1m, start_period: 5m, start_interval: 2s }
  web:
    image: ${REGISTRY}/mediawiki:1.39
    container_name: wiki
    init: true
    restart: unless-stopped
    depends_on: { db: { condition: service_healthy } }
    environment: [DB_PASSWORD]
    ports: ["127.0.0.1:${WIKI_PORT}:80"]
    volumes:
      - ./LocalSettings.php:/etc/mediawiki/LocalSettings.php:ro
      - ./data/images:/var/lib/mediawiki/images
`;

const WIKI_SETTINGS = `<?php
$wgServer = 'http://127.0.0.1:${WIKI_PORT}';
$wgScriptPath = '';
$wgDBserver = 'db';
$wgDBname = $wgDBuser = 'wiki';
$wgDBpassword = $wgSecretKey = getenv('DB_PASSWORD');
$wgGroupPermissions['*']['delete'] = true;
`;

const GITEA = `services:
  server:
    image: ${REGISTRY}/gitea:1.25
    restart: unless-stopped
    environment:
      GITEA__database__DB_TYPE: sqlite3
      GITEA__security__INSTALL_LOCK: "true"
      GITEA__server__OFFLINE_MODE: "true"
      GITEA__cron_0X2E_update_checker__ENABLED: "false"
    ports: ["127.0.0.1:3000:3000"]
    volumes: ["data:/var/lib/gitea", "config:/etc/gitea"]
    healthcheck: { test: curl -fsS 127.0.0.1:3000/api/healthz, interval: 1m, start_period: 5m, start_interval: 2s }
volumes: { data: {}, config: {} }
`;

/** The files for `startSystemdHost`, from which `startProjects` makes the first commit. */
export const PROJECT_FILES = {
  '/opt/fleet/.gitignore': 'data\n.env\n',
  '/opt/fleet/blog/compose.yaml': BLOG,
  '/opt/fleet/wiki/compose.yaml': WIKI,
  '/opt/fleet/wiki/LocalSettings.php': WIKI_SETTINGS,
  '/opt/fleet/wiki/.env': `DB_PASSWORD=${PASSWORD}\n`,
  '/opt/fleet/gitea/compose.yaml': GITEA,
};

/** Gives the host the images of the projects. */
export async function installSoftware(host: SystemdHost): Promise<void> {
  await Promise.all([MARIADB_IMAGE, MEDIAWIKI_IMAGE, GITEA_IMAGE].map(ensureImage));
  await host.loadImages(Object.values(IMAGES));
  for (const [name, tag] of Object.entries(IMAGES)) await host.run(`docker tag ${tag} ${REGISTRY}/${name}`);
}

/** Commits the projects in Anna's empty clone, starts them with Compose, and runs the applications' installers. */
export async function startProjects(host: SystemdHost): Promise<void> {
  await host.run(
    `cp -r /opt/fleet/. .
    mkdir blog/data; echo post > blog/data/post; echo picture > /srv/uploads/picture
    git add .; git commit -qm "Add the projects"; git push -q
    for project in blog gitea wiki; do (cd $project; docker compose up --detach --wait); done
    docker run --rm --network wiki_default ${REGISTRY}/mediawiki:1.39 php maintenance/install.php --confpath /tmp \\
      --dbserver db --dbname wiki --dbuser wiki --dbpass ${PASSWORD} --pass ${PASSWORD} Home Anna
    docker exec gitea-server-1 gitea admin user create --username anna --password ${PASSWORD} --email anna@example.org \\
      --must-change-password=false`,
    ANNA,
  );
}

/** Calls MediaWiki's API as an anonymous user, whose token is always the same. */
export async function changeWiki(host: SystemdHost, fields: Readonly<Record<string, string>>): Promise<void> {
  const form = new URLSearchParams({ ...fields, format: 'json', token: '+\\' });
  const answer = await host.run(`curl -fsS --data '${form}' 127.0.0.1:${WIKI_PORT}/api.php`);
  if (!(fields['action']! in JSON.parse(answer))) throw new Error(`MediaWiki refused the change: ${answer}`);
}

/** Returns null if the wiki has no such page. */
export async function readWikiPage(host: SystemdHost, title: string, port = WIKI_PORT): Promise<string | null> {
  const query = `action=query&prop=revisions&rvprop=content&rvslots=main&format=json&formatversion=2&titles=${title}`;
  const [page] = JSON.parse(await host.run(`curl -fsS --max-time 60 '127.0.0.1:${port}/api.php?${query}'`)).query.pages;
  return page.missing ? null : page.revisions[0].slots.main.content;
}

/** Rejects unless Gitea answers with success. */
export const callGitea = (host: SystemdHost, method: string, path: string, body?: object): Promise<string> =>
  host.run(`curl -fsS -X ${method} ${body ? `--json '${JSON.stringify(body)}'` : ''} ${GITEA_API}/${path}`);
