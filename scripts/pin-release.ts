// `node scripts/pin-release.ts CHECKOUT FOLDER`: records what a built release stores and prints, for test/compat.
// Needs root, the engine, the test images and restic. Run it once per release; never rewrite an existing folder.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { SftpDouble } from '../test/adapters/archive/sftp/sftp-double.ts';
import { startReceiver } from '../test/compat/receiver.ts';
import { startHosts } from '../test/hosts/host-set.ts';
import { ensurePostgresImages } from '../test/integration/app-images/postgres-images.ts';
import { startTestProvider } from '../test/server/test-provider.ts';
import { computeDigests } from './pin-release/digests.ts';
import { recordEncryptedMainStore } from './pin-release/encrypted-main-store.ts';
import {
  API_TOKEN,
  commit,
  composeWithPostgres,
  composeWithVolume,
  createInstallation,
  ENVIRONMENT,
  exec,
  FLEET,
  git,
  PLAIN_COMPOSE,
  ROOT,
  removeStacks,
  retireResticRepository,
  scheduledJob,
} from './pin-release/installation.ts';
import { signIn } from './pin-release/sign-ins.ts';

if (process.argv.length !== 4) throw new Error('usage: pin-release.ts CHECKOUT FOLDER');
const [checkout, target] = process.argv.slice(2).map((path) => resolve(path)) as [string, string];
const program = join(checkout, 'dist/main.js');

/** The ID of each stack's archive. */
type Archives = Readonly<Record<string, string>>;

const windlass = (...args: string[]): Promise<string> => exec(ROOT, program, args);
const writeNote = (stack: string, text: string): Promise<string> =>
  exec(ROOT, 'docker', ['exec', '-i', `${stack}-web-1`, 'tee', '/data/note'], text);
const pack = (name: string, folder: string, ...paths: string[]): Promise<string> =>
  exec(folder, 'tar', ['--numeric-owner', '-czf', join(target, name), ...paths]);

function writeJson(name: string, value: unknown): void {
  mkdirSync(dirname(join(target, name)), { recursive: true });
  writeFileSync(join(target, name), `${JSON.stringify(value, null, 2)}\n`);
}

async function waitFor(what: string, isDone: () => Promise<boolean>): Promise<void> {
  const deadline = Date.now() + 600_000;
  while (!(await isDone())) {
    if (Date.now() > deadline) throw new Error(`waited 10 minutes for ${what}`);
    await sleep(2_000);
  }
}

async function deployAndBackUp(): Promise<Archives> {
  await windlass('apply', '--yes');
  await exec(ROOT, program, ['vault', 'set', 'token'], 'pinned value');
  for (const stack of ['pin-shop', 'pin-wiki', 'pin-photos', 'pin-jobs']) await writeNote(stack, 'archived');
  const sql = "CREATE TABLE orders AS SELECT generate_series(1, 3) AS id, 'archived' AS note";
  await exec(ROOT, 'docker', ['exec', 'pin-db-db-1', 'psql', '-U', 'postgres', '-c', sql]);
  const archives: Record<string, string> = {};
  for (const name of ['shop', 'cache', 'edge@attic', 'notes', 'site', 'wiki', 'photos', 'db', 'jobs'])
    archives[`pin-${name}`] = await windlass('backup', `pin-${name}`);
  retireResticRepository();
  await writeNote('pin-library', 'archived on the controller');
  await hosts.attic.docker('exec', 'pin-album-web-1', 'sh', '-c', 'printf "archived in the attic" > /data/note');
  for (const stack of ['pin-library', 'pin-album@attic']) archives[stack] = await windlass('backup', stack);
  await windlass('backups', 'export', archives['pin-library']!, join(target, 'pin-library.bak'));
  await windlass('backups', 'drill', 'pin-jobs');
  await windlass('backups', 'replicate');
  await windlass('backups', 'export', archives['pin-shop']!, join(target, 'pin-shop.bak'));
  await writeNote('pin-shop', 'damaged');
  return archives;
}

/** Rehearses and deploys an update that leaves a volume with data behind. */
async function renameVolume(): Promise<void> {
  await commit({ 'stacks/pin-wiki/compose.yaml': composeWithVolume('pages') });
  await windlass('rehearse', 'pin-wiki');
  await windlass('apply', 'pin-wiki', '--yes');
}

/** Deploys an update, and holds the stack at the version before it. */
async function rollBack(): Promise<void> {
  await commit({ 'stacks/pin-held/compose.yaml': PLAIN_COMPOSE.replace('9999', '8888') });
  await windlass('apply', 'pin-held', '--yes');
  await windlass('rollback', 'pin-held', '--hold', '--yes');
}

/** Runs one slot of a job. Its schedule then becomes a daily one, so that the controller comes to rest. */
async function runScheduledJob(): Promise<void> {
  await waitFor('the job', async () => /cleanup +ok; succeeded/.test(await windlass('get', 'pin-jobs')));
  await commit({ 'stacks/pin-jobs/cleanup.job.yaml': scheduledJob('30 2 * * *') });
  await waitFor('the new schedule', async () => (await windlass('get', 'pin-jobs')).includes('30 2 * * *'));
}

/**
 * Lets a controller deploy a stack, run a job, a restore and an upgrade, and announce another request. Then records its
 * API.
 */
async function recordController(archives: Archives): Promise<void> {
  const request = (...args: string[]): Promise<string> =>
    exec(FLEET, program, ['request', ...args, '--reason', 'test', '--yes']);
  await commit({ 'stacks/pin-paused/compose.yaml': PLAIN_COMPOSE });
  await request('restore', 'pin-shop', '--archive', archives['pin-shop']!, '--id', 'undo');
  await exec(FLEET, program, ['approve', 'undo', '--yes']);
  await commit({ 'stacks/pin-db/compose.yaml': composeWithPostgres(18) });
  await request('upgrade', 'pin-db', '--id', 'postgres-18', '--approve');
  await request('purge', 'pin-cache', '--volumes', 'all', '--id', 'waiting', '--no-approve');
  const controller = spawn(program, ['run'], { cwd: ROOT, env: ENVIRONMENT, stdio: ['ignore', 'inherit', 'pipe'] });
  const exited = once(controller, 'exit');
  let log = '';
  controller.stderr.on('data', (chunk) => (log += chunk)).pipe(process.stderr);
  try {
    await waitFor('the restore', async () => /state +succeeded/.test(await windlass('requests', 'undo')));
    await waitFor('the upgrade', async () => /state +succeeded/.test(await windlass('requests', 'postgres-18')));
    await runScheduledJob();
    await windlass('wait', 'pin-paused', 'pin-db');
    await windlass('suspend', 'pin-paused', '--reason', 'maintenance');
    await exec(ROOT, 'git', ['clone', '-q', 'fleet', 'clone']);
    const readPublished = (): Promise<string> => exec(join(ROOT, 'clone'), program, ['requests', 'undo']);
    await waitFor('the status document', async () => (await readPublished()).includes('succeeded'));
    const address = /listening on (http\S+)/.exec(log)![1]!;
    writeJson('sign-ins.json', await signIn(address, provider));
    await waitFor('a quiet controller', async () => {
      const before = await windlass('get', '-o', 'json');
      await sleep(5_000);
      return before === (await windlass('get', '-o', 'json'));
    });
    await recordApi(address, archives);
  } finally {
    controller.kill();
    await exited;
  }
}

/** Records the routes that answer from the state. The OpenAPI document stands in for those that need containers. */
async function recordApi(address: string, archives: Archives): Promise<void> {
  const get = (path: string): Promise<Response> =>
    fetch(`${address}/api/v1${path}`, { headers: { authorization: `Bearer ${API_TOKEN}` } });
  const paths = [
    '/session',
    '/stacks',
    '/stacks?node=attic',
    '/stacks/pin-edge@attic',
    '/stacks/pin-edge@attic/hooks',
    '/stacks/pin-edge@attic/hooks/graph?phase=post_install',
    '/stacks/pin-edge@attic/hook-runs',
    '/stacks/pin-shop/history',
    '/stacks/pin-wiki',
    '/stacks/pin-wiki/overview',
    '/stacks/missing',
    '/history?limit=3',
    '/events?stack=pin-shop',
    '/backups',
    '/backups/timeline?stack=pin-shop',
    '/backups/replicas',
    `/backups/${archives['pin-edge@attic']}?store=offsite`,
    '/requests',
    '/requests/undo',
    '/requests/postgres-18',
    '/cli/addresses/pin-edge',
    '/cli/requests/undo/receipt',
  ];
  const answers = [];
  for (const path of paths) {
    const response = await get(path);
    answers.push({ path, status: response.status, body: await response.json() });
  }
  writeJson('api.json', answers);
  writeFileSync(join(target, 'openapi.json.gz'), gzipSync(await (await get('/openapi.json')).text()));
}

async function recordCommands(archives: Archives): Promise<void> {
  const onController = {
    get: ['get'],
    'get-stack': ['get', 'pin-shop'],
    'get-node': ['get', 'pin-edge@attic'],
    'get-overlay': ['get', 'pin-notes'],
    'get-left-behind': ['get', 'pin-wiki'],
    'get-schedules': ['get', 'pin-jobs'],
    'get-held': ['get', 'pin-held'],
    'get-upgraded': ['get', 'pin-db'],
    'history-rehearsal': ['history', 'pin-wiki'],
    sessions: ['sessions', 'list'],
    history: ['history'],
    events: ['events'],
    'backups-list': ['backups', 'list'],
    'backups-list-encrypted': ['backups', 'list', '--store', 'offsite'],
    'backups-show': ['backups', 'show', archives['pin-shop']!],
    'backups-show-overlay': ['backups', 'show', archives['pin-notes']!],
    'backups-show-packed': ['backups', 'show', archives['pin-site']!],
    'backups-show-restic': ['backups', 'show', archives['pin-photos']!],
    'backups-show-restic-local': ['backups', 'show', archives['pin-library']!],
    'backups-show-restic-node': ['backups', 'show', archives['pin-album@attic']!],
    'backups-show-dump': ['backups', 'show', archives['pin-db']!],
    requests: ['requests'],
    'request-upgrade': ['requests', 'postgres-18'],
    request: ['requests', 'undo'],
    'trust-status': ['trust', 'status'],
    'vault-list': ['vault', 'list'],
    validate: ['validate'],
    plan: ['plan', 'pin-new'],
  };
  const inClone = {
    'published-backups': ['backups', 'list', '--published'],
    'published-requests': ['requests', '--published'],
    'published-receipt': ['requests', 'undo', '--receipt', '--published'],
  };
  for (const [cwd, commands] of Object.entries({ '.': onController, clone: inClone }))
    for (const [name, args] of Object.entries(commands)) {
      const output = JSON.parse(await exec(join(ROOT, cwd), program, [...args, '-o', 'json']));
      writeJson(`goldens/${name}.json`, { args, cwd, atMs: Date.now(), output });
    }
}

await ensurePostgresImages();
await using cleanup = new AsyncDisposableStack();
mkdirSync(ROOT);
cleanup.defer(() => rmSync(ROOT, { recursive: true, force: true }));
mkdirSync(target);
cleanup.defer(removeStacks);
const { hosts } = cleanup.adopt(await startHosts(['attic']), (set) => set.stop());
const replica = cleanup.adopt(await SftpDouble.start(), (server) => server.stop());
const provider = cleanup.adopt(await startTestProvider(), ({ close }) => void close());
let isReceiverUp = false;
const receiver = cleanup.adopt(await startReceiver(() => isReceiverUp), ({ stop }) => void stop());

await recordEncryptedMainStore(program, replica, target);
await createInstallation(program, { node: hosts.attic, replica, receiverUrl: receiver.url, issuer: provider.issuer });
const archives = await deployAndBackUp();
await renameVolume();
await rollBack();
await windlass('recovery-kit', 'kit.age');
await recordController(archives);
await commit({ 'stacks/pin-new/compose.yaml': PLAIN_COMPOSE });
await recordCommands(archives);
for (const file of ['windlass.yaml', 'kit.age']) cpSync(join(ROOT, file), join(target, file));
await git('bundle', 'create', '-q', join(target, 'fleet.bundle'), '--all');
// The reserve holds only random bytes, which would enlarge the fixture.
rmSync(join(ROOT, 'state/reserve'), { force: true });
await pack('state.tar.gz', ROOT, 'state', 'overlay', 'api-token', 'client-secret', 'restic', 'restic-password');
await pack('encrypted-store.tar.gz', replica.pathOf(''), 'store');
const restores = {
  'pin-shop': 'pin-shop',
  'pin-copy': 'pin-shop',
  'pin-edge@attic': 'pin-edge@attic',
  'pin-site': 'pin-site',
  'pin-db': 'pin-db',
};
writeJson('digests.json', await computeDigests(checkout, join(ROOT, 'state/archives'), archives, restores));

// The packed state still holds the queue. Without the last commit, this pass has nothing to add to it.
await git('reset', '-q', '--hard', 'HEAD~');
isReceiverUp = true;
// The pass exits with 1, because pin-held is rolled back.
await windlass('run', '--once').catch((error) => (error.code === 1 ? '' : Promise.reject(error)));
writeJson('notifications.json', receiver.messages);
