// Sets up and removes the installation that a release is recorded in: a repository, a second node and a replica.
import { execFile } from 'node:child_process';
import { appendFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { parseDocument, stringify } from 'yaml';
import { type SftpDouble, USER } from '../../test/adapters/archive/sftp/sftp-double.ts';
import { KIT_PASSPHRASE, RECORDED_FOLDER } from '../../test/compat/release.ts';
import type { Host } from '../../test/hosts/host.ts';
import { POSTGRES } from '../../test/integration/app-images/postgres-images.ts';
import { CLIENT } from '../../test/server/test-provider.ts';
import { removeKeepTags } from '../test/keep-tags.ts';
import { DATABASE_FILES } from './database-client.ts';

export const ROOT = RECORDED_FOLDER;
export const FLEET = join(ROOT, 'fleet');
export const API_TOKEN = 'the-token-of-the-pinned-release-0123456789';
export const QUEUE_KEY = 'the deployed key';

const SERVICE = 'image: "windlass-test/busybox:1", network_mode: none, init: true, command: sleep 9999';
export const STACK = 'apiVersion: windlass/v1\nkind: Stack\n';
export const RESTIC_BACKUP = 'backup: { restic: ["**"], quiesce: auto }\n';
const LOCAL_STACKS = [
  'shop',
  'paused',
  'cache',
  'site',
  'notes',
  'wiki',
  'photos',
  'db',
  'jobs',
  'held',
  'library',
  'queue',
  'gone',
  // The client comes first, because it is on the network of the store.
  'client',
  'store',
];
export const IS_SMALL = process.argv[4] === '--small';
const SMALL_STACKS = ['shop', 'notes', 'site', 'queue', 'gone', 'new', 'store', 'client'];

/** Whether the recording has all stacks that a path or command names. */
export const isRecorded = (text: string): boolean =>
  !IS_SMALL || [...text.matchAll(/pin-([a-z]+)/g)].every(([, name]) => SMALL_STACKS.includes(name!));

/** With more files than this, an archive packs them. */
const MAX_UNPACKED_FILES = 256;

export const PLAIN_COMPOSE = `services: { web: { ${SERVICE} } }\n`;
const DATA_COMPOSE = `services:\n  web: { ${SERVICE}, volumes: ["./motd:/motd:ro", "data:/data"] }\nvolumes: { data: {} }\n`;

export const composeWithVolume = (volume: string): string =>
  `services: { web: { ${SERVICE}, volumes: ["${volume}:/data"] } }\nvolumes: { ${volume}: {} }\n`;

export const composeWithPostgres = (major: 15 | 18): string =>
  stringify({
    services: {
      db: {
        image: `${POSTGRES}:${major}`,
        network_mode: 'none',
        environment: { POSTGRES_PASSWORD: 'the password of the pinned database' },
        volumes: [`data:/var/lib/postgresql${major === 15 ? '/data' : ''}`],
        healthcheck: { test: ['CMD', 'pg_isready', '-h', 'localhost'], interval: '2s', start_period: '5m' },
      },
    },
    volumes: { data: {} },
  });

export const scheduledJob = (cron: string): string =>
  `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: echo cleaned\nschedule: { cron: "${cron}", timezone: Europe/Berlin }\n`;

/** A kit and the controller's backups would save this machine's proxy and CA variables. */
export const ENVIRONMENT = { PATH: process.env['PATH'], HOME: ROOT, WINDLASS_KIT_PASSPHRASE: KIT_PASSPHRASE };

interface Servers {
  readonly node: Host | undefined;
  readonly replica: SftpDouble;
  readonly receiverUrl: string;
  readonly issuer: string;
}

/** Asynchronous, because the replica and the receiver are served by this process. */
export async function exec(cwd: string, file: string, args: readonly string[], input = ''): Promise<string> {
  const running = promisify(execFile)(file, args, { cwd, env: ENVIRONMENT });
  running.child.stdin?.on('error', () => {}).end(input);
  return (await running).stdout.trim();
}

export const git = (...args: string[]): Promise<string> => exec(FLEET, 'git', args);

export function writeFiles(folder: string, files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) {
    if (!isRecorded(path)) continue;
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text, { mode: 0o600 });
  }
}

export async function commit(files: Readonly<Record<string, string>>): Promise<void> {
  writeFiles(FLEET, files);
  await git('add', '-A');
  await git('commit', '-qm', 'Add stacks');
}

async function createFleet(key: string): Promise<void> {
  mkdirSync(FLEET);
  await git('init', '-q', '-b', 'main');
  await git('config', 'user.name', 'test');
  await git('config', 'user.email', 'test@example.invalid');
  await git('config', 'gpg.format', 'ssh');
  await git('config', 'user.signingkey', key);
  const pages = Array.from({ length: MAX_UNPACKED_FILES }, (_, index) => [`stacks/pin-site/www/${index}`, '']);
  await commit({
    'stacks/pin-shop/compose.yaml': DATA_COMPOSE,
    'stacks/pin-shop/motd': 'hello\n',
    'stacks/pin-cache.yaml': `${STACK}app: redis\nvars: { image: "windlass-test/redis:7" }\n`,
    'stacks/pin-wiki/compose.yaml': composeWithVolume('data'),
    'stacks/pin-photos/compose.yaml': composeWithVolume('data'),
    'stacks/pin-photos/stack.yaml': `${STACK}backup: { restic: [data] }\n`,
    // With a relative mount on another node, the tests could not bootstrap into a folder of their own.
    'stacks/pin-edge/compose.yaml': composeWithVolume('data'),
    'stacks/pin-edge/stack.yaml': `${STACK}node: attic\nhooks: { post_install: [{ sleep: 1s }] }\n`,
    'stacks/pin-notes/compose.yaml': `services: { web: { ${SERVICE}, env_file: app.env, volumes: ["./data:/data"] } }\n`,
    'stacks/pin-notes/stack.yaml': `${STACK}hooks: { post_install: [{ job: warn }] }\n`,
    'stacks/pin-notes/warn.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: 'echo "::windlass:set kept-warning=no index::"'\n`,
    'stacks/pin-site/compose.yaml': `services: { web: { ${SERVICE}, environment: { THEME: "\${THEME}" }, volumes: ["./www:/www:ro"] } }\n`,
    'stacks/pin-db/compose.yaml': composeWithPostgres(15),
    'stacks/pin-db/stack.yaml': `${STACK}databases: { db: postgres }\n`,
    'stacks/pin-jobs/compose.yaml': composeWithVolume('data'),
    'stacks/pin-jobs/stack.yaml': `${STACK}backup: { schedule: "0 3 * * *", drill: { schedule: "0 4 * * 0" } }\n`,
    'stacks/pin-jobs/cleanup.job.yaml': scheduledJob('* * * * *'),
    'stacks/pin-held/compose.yaml': PLAIN_COMPOSE,
    'stacks/pin-library/compose.yaml': composeWithVolume('data'),
    'stacks/pin-library/stack.yaml': `${STACK}${RESTIC_BACKUP}`,
    'stacks/pin-album/compose.yaml': composeWithVolume('data'),
    'stacks/pin-album/stack.yaml': `${STACK}node: attic\n${RESTIC_BACKUP}`,
    'stacks/pin-queue/compose.yaml': `services: { web: { ${SERVICE}, environment: { KEY: "\${KEY}" }, volumes: ["data:/data", "spool:/spool"] }, spooler: { ${SERVICE}, volumes: ["spool:/spool"] } }\nvolumes: { data: {}, spool: {} }\n`,
    'stacks/pin-queue/stack.yaml': `${STACK}${stringify({
      vars: { KEY: 'ref+file://queue-key' },
      backup: { restic: ['spool'], quiesce: 'auto' },
      hooks: { post_restore: [{ sleep: '1s' }, { exec: { service: 'spooler', command: 'touch /spool/loaded' } }] },
    })}`,
    'stacks/pin-gone/compose.yaml': composeWithVolume('data'),
    ...DATABASE_FILES,
    ...Object.fromEntries(pages),
  });
}

function connectNode(node: Host): object {
  const { host, sshKeyFile, knownHostsFile } = node.getSettings('ssh');
  cpSync(sshKeyFile!, join(ROOT, 'node-key'));
  cpSync(knownHostsFile!, join(ROOT, 'known_hosts'));
  return { host, sshKeyFile: 'node-key', knownHostsFile: 'known_hosts' };
}

export async function createInstallation(
  program: string,
  { node, replica, receiverUrl, issuer }: Servers,
): Promise<void> {
  await exec(ROOT, 'ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-C', 'admin', '-f', 'key']);
  await createFleet(join(ROOT, 'key.pub'));
  mkdirSync(replica.pathOf('store'));
  const url = `sftp://${USER}@127.0.0.1:${replica.port}/store`;
  const login = { sshKeyFile: 'replica-key', hostKey: replica.fingerprint };
  writeFiles(ROOT, {
    'overlay/stacks/pin-notes/app.env': 'TOKEN=not-in-git\n',
    'overlay/stacks/pin-notes/data/note': 'in the overlay\n',
    'secrets/queue-key': QUEUE_KEY,
    'secrets/store-key': 'the archived key',
    'api-token': API_TOKEN,
    'client-secret': CLIENT.secret,
    'restic-password': 'the password of the pinned repository',
    'replica-key': replica.clientKey,
    'windlass.yaml': stringify({
      apiVersion: 'windlass/v1',
      kind: 'Controller',
      state: 'state',
      overlay: 'overlay',
      secrets: { directory: 'secrets' },
      sources: [{ url: 'fleet', ref: 'main', status: {} }],
      reconcile: { settle: '1s' },
      nodes: node && { attic: connectNode(node) },
      archives: {
        restic: IS_SMALL ? undefined : { repository: join(ROOT, 'restic'), passwordFile: 'restic-password' },
        replicas: [{ name: 'offsite', kind: 'sftp', url, ...login, encrypt: true }],
      },
      notify: [{ name: 'hook', kind: 'webhook', url: receiverUrl }],
      api: {
        listen: '127.0.0.1:0',
        tokenFile: 'api-token',
        publicUrl: 'http://127.0.0.1',
        oidc: { issuer, clientId: CLIENT.id, clientSecretFile: 'client-secret', readOnly: { groups: ['readers'] } },
      },
    }),
  });
  const trust = await exec(FLEET, program, ['trust', 'init', '--admin', `admin=${join(ROOT, 'key.pub')}`]);
  appendFileSync(join(ROOT, 'windlass.yaml'), `${trust}\n`);
}

/** Sends later restic backups to the repositories inside the main store. */
export function retireResticRepository(): void {
  const path = join(ROOT, 'windlass.yaml');
  const settings = parseDocument(readFileSync(path, 'utf8'));
  settings.setIn(['archives', 'restic', 'retired'], true);
  writeFileSync(path, String(settings));
}

export async function removeStacks(): Promise<void> {
  const docker = (...args: string[]): Promise<string> => exec(ROOT, 'docker', args);
  // `compose down` leaves the container of a job's last run, and with it the volume.
  for (const filter of ['label=dev.windlass.job=pin-jobs/job/cleanup', 'name=^pin-notes-post_install-warn-']) {
    const jobs = await docker('ps', '--all', '--quiet', '--filter', filter);
    if (jobs !== '') await docker('rm', '--force', ...jobs.split('\n'));
  }
  for (const name of LOCAL_STACKS)
    if (isRecorded(`pin-${name}`)) await docker('compose', '-p', `pin-${name}`, 'down', '--volumes', '--timeout', '1');
  // The restores, the upgrade, the rename and the prune left these volumes, and no container names them any more.
  const retained = await docker(
    'volume',
    'ls',
    '--quiet',
    '--filter',
    'name=^pin-(shop|wiki|db|queue|gone|store)_data',
  );
  if (retained !== '') await docker('volume', 'rm', ...retained.split('\n'));
  removeKeepTags(join(ROOT, 'state'));
}
