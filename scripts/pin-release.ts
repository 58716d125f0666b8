// `node scripts/pin-release.ts CHECKOUT FOLDER [--small]`: records what a built release stores and prints, for test/compat.
// Needs root, the engine, the test images and restic. Run it once per release; never rewrite an existing folder.
// `--small` records seven local stacks and two restores, and leaves out the other stacks and the second controller.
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
import { composeOfClient, hasClientHookFailed, readClientStop } from './pin-release/database-client.ts';
import { computeDigests } from './pin-release/digests.ts';
import { recordEncryptedMainStore } from './pin-release/encrypted-main-store.ts';
import { signRequestByHand } from './pin-release/hand-written-request.ts';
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
  IS_SMALL,
  isRecorded,
  PLAIN_COMPOSE,
  QUEUE_KEY,
  ROOT,
  removeStacks,
  retireResticRepository,
  scheduledJob,
  writeFiles,
} from './pin-release/installation.ts';
import { signIn } from './pin-release/sign-ins.ts';

if (process.argv.length !== (IS_SMALL ? 5 : 4)) throw new Error('usage: pin-release.ts CHECKOUT FOLDER [--small]');
const [checkout, target] = process.argv.slice(2, 4).map((path) => resolve(path)) as [string, string];
const program = join(checkout, 'dist/main.js');

/** The ID of each stack's archive. */
type Archives = Readonly<Record<string, string>>;

function windlass(...args: string[]): Promise<string> {
  console.error(`${new Date().toISOString()} windlass ${args.join(' ')}`);
  // A release may fail to list the images while another program removes one.
  return exec(ROOT, program, args).catch((error) =>
    /ENGINE_REFUSED/.test(error.stderr) ? exec(ROOT, program, args) : Promise.reject(error),
  );
}

const request = (...args: string[]): Promise<string> =>
  exec(FLEET, program, ['request', ...args, '--reason', 'test', '--yes']);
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
  for (const stack of ['pin-shop', 'pin-queue', 'pin-gone']) await writeNote(stack, 'archived');
  await git('rm', '-rq', 'stacks/pin-gone');
  await commit({});
  await windlass('apply', '--yes');
  // Data under a generated host name gives the archive a caveat. With less than 640 KiB, a repository has no reserve.
  const script = 'echo 42 > /spool/rabbit@$(hostname); head -c 660000 /dev/urandom > /spool/filler';
  await exec(ROOT, 'docker', ['exec', 'pin-queue-web-1', 'sh', '-c', script]);
  const archives: Record<string, string> = { 'pin-shop': await windlass('backup', 'pin-shop') };
  if (!IS_SMALL) await backUpOtherStacks(archives);
  // This update of a client backs up its database. It comes late, because the tests take the oldest archive for pin-shop's.
  await commit({ 'stacks/pin-client/compose.yaml': composeOfClient(2) });
  await windlass('apply', 'pin-client', '--yes');
  archives['pin-store'] = JSON.parse(await windlass('backups', 'list', 'pin-store', '-o', 'json'))[0].id;
  // The archive then holds both the deployed value and the one that waits.
  writeFiles(ROOT, { 'secrets/queue-key': 'the waiting key' });
  await Promise.all(
    ['pin-notes', 'pin-site', 'pin-queue'].map(async (stack) => {
      archives[stack] = await windlass('backup', stack);
    }),
  );
  writeFiles(ROOT, { 'secrets/queue-key': QUEUE_KEY, 'secrets/store-key': 'a newer key' });
  for (const stack of ['pin-shop', 'pin-queue']) await writeNote(stack, 'damaged');
  return archives;
}

async function backUpOtherStacks(archives: Record<string, string>): Promise<void> {
  for (const stack of ['pin-wiki', 'pin-photos', 'pin-jobs']) await writeNote(stack, 'archived');
  const sql = "CREATE TABLE orders AS SELECT generate_series(1, 3) AS id, 'archived' AS note";
  await exec(ROOT, 'docker', ['exec', 'pin-db-db-1', 'psql', '-U', 'postgres', '-c', sql]);
  for (const name of ['cache', 'edge@attic', 'wiki', 'photos', 'db', 'jobs'])
    archives[`pin-${name}`] = await windlass('backup', `pin-${name}`);
  retireResticRepository();
  await writeNote('pin-library', 'archived on the controller');
  await node!.docker('exec', 'pin-album-web-1', 'sh', '-c', 'printf "archived in the attic" > /data/note');
  for (const stack of ['pin-library', 'pin-album@attic']) archives[stack] = await windlass('backup', stack);
  await windlass('backups', 'export', archives['pin-library']!, join(target, 'pin-library.bak'));
  await windlass('backups', 'drill', 'pin-jobs');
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

/** Gives the controller a stack to deploy, a restore and an upgrade to run, and another request to announce. */
async function requestOtherWork(archives: Archives): Promise<void> {
  await commit({ 'stacks/pin-paused/compose.yaml': PLAIN_COMPOSE });
  await request('restore', 'pin-shop', '--archive', archives['pin-shop']!, '--id', 'undo');
  await exec(FLEET, program, ['approve', 'undo', '--yes']);
  await commit({ 'stacks/pin-db/compose.yaml': composeWithPostgres(18) });
  await request('upgrade', 'pin-db', '--id', 'postgres-18', '--approve');
  await request('purge', 'pin-cache', '--volumes', 'all', '--id', 'waiting', '--no-approve');
}

async function awaitOtherWork(): Promise<void> {
  await waitFor('the restore', async () => /state +succeeded/.test(await windlass('requests', 'undo')));
  await waitFor('the upgrade', async () => /state +succeeded/.test(await windlass('requests', 'postgres-18')));
  await runScheduledJob();
  await windlass('wait', 'pin-paused', 'pin-db');
  await windlass('suspend', 'pin-paused', '--reason', 'maintenance');
}

/** Lets a controller carry out the requests, and then records its API. */
async function recordController(archives: Archives): Promise<void> {
  if (!IS_SMALL) await requestOtherWork(archives);
  const restore = (stack: string, id: string, ...flags: string[]): Promise<string> =>
    request('restore', stack, '--archive', archives[stack]!, '--id', id, ...flags);
  await restore('pin-queue', 'part', '--only', 'data', '--approve');
  await restore('pin-shop', 'pending-hooks', '--only', 'data', '--hooks', 'run', '--no-approve');
  await restore('pin-notes', 'pending-secrets', '--keep-secret', 'stacks/pin-notes/app.env', '--no-approve');
  await restore('pin-shop', 'pending-cautious', '--only', 'data', '--hooks', 'cautious', '--no-approve');
  await restore('pin-notes', 'pending-blocked', '--target', 'pin-copy', '--allow-blocked', '--no-approve');
  await signRequestByHand({ stack: 'pin-queue', archive: archives['pin-queue'], only: ['spool'], stays: ['data'] });
  await restore('pin-store', 'database', '--approve');
  const controller = spawn(program, ['run'], { cwd: ROOT, env: ENVIRONMENT, stdio: ['ignore', 'inherit', 'pipe'] });
  const exited = once(controller, 'exit');
  let log = '';
  controller.stderr.on('data', (chunk) => (log += chunk)).pipe(process.stderr);
  try {
    await waitFor('the stopped client', async () => {
      if (/request database (succeeded|failed|refused)/.test(log)) throw new Error('the client was not seen stopped');
      const values = readClientStop();
      if (values) writeJson('client-stop.json', values);
      return values !== null;
    });
    await waitFor('the restore of the database', async () => /request database (succeeded|failed)/.test(log));
    if (!log.includes('request database succeeded')) throw new Error('the restore of the database has not succeeded');
    await waitFor("the client's hook", async () => hasClientHookFailed());
    await waitFor('the partial restore', async () => /request part (succeeded|failed|refused)/.test(log));
    if (!log.includes('request part succeeded')) throw new Error('the partial restore has not succeeded');
    if (!IS_SMALL) await awaitOtherWork();
    await exec(ROOT, 'git', ['clone', '-q', 'fleet', 'clone']);
    const readPublished = (): Promise<string> => exec(join(ROOT, 'clone'), program, ['requests', 'part']);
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
    `/backups/${archives['pin-queue']}?store=offsite`,
    '/requests',
    '/requests/part',
    '/requests/database',
    ...(IS_SMALL ? [] : ['/requests/undo', '/requests/postgres-18', '/stacks?node=attic']),
    '/cli/addresses/pin-edge',
    '/cli/requests/part/receipt',
  ];
  const answers = [];
  for (const path of paths.filter(isRecorded)) {
    const response = await get(path);
    answers.push({ path, status: response.status, body: await response.json() });
  }
  writeJson('api.json', answers);
  writeFileSync(join(target, 'openapi.json.gz'), gzipSync(await (await get('/openapi.json')).text()));
}

async function recordCommands(archives: Archives): Promise<void> {
  const listed: { id: string; stack: string }[] = JSON.parse(await windlass('backups', 'list', '-o', 'json'));
  const safety = listed.find(({ id, stack }) => stack === 'pin-queue' && id !== archives[stack])!;
  const show = (stack: string): string[] => ['backups', 'show', archives[stack] ?? stack];
  const onController = {
    get: ['get'],
    'get-stack': ['get', 'pin-shop'],
    'get-node': ['get', 'pin-edge@attic'],
    'get-overlay': ['get', 'pin-notes'],
    'get-left-behind': ['get', 'pin-wiki'],
    'get-removed': ['get', 'pin-gone', '--removed'],
    'get-schedules': ['get', 'pin-jobs'],
    'get-client': ['get', 'pin-client'],
    'get-held': ['get', 'pin-held'],
    'get-upgraded': ['get', 'pin-db'],
    'history-rehearsal': ['history', 'pin-wiki'],
    sessions: ['sessions', 'list'],
    history: ['history'],
    events: ['events'],
    'backups-list': ['backups', 'list'],
    'backups-list-encrypted': ['backups', 'list', '--store', 'offsite'],
    'backups-show': show('pin-shop'),
    'backups-show-overlay': show('pin-notes'),
    'backups-show-packed': show('pin-site'),
    'backups-show-restic': show('pin-photos'),
    'backups-show-restic-local': show('pin-library'),
    'backups-show-restic-node': show('pin-album@attic'),
    'backups-show-dump': show('pin-db'),
    'backups-show-restic-caveat': show('pin-queue'),
    'backups-show-absolute': show('pin-store'),
    'backups-show-partial': ['backups', 'show', safety.id],
    requests: ['requests'],
    'request-partial': ['requests', 'part'],
    'request-database': ['requests', 'database'],
    'request-by-hand': ['requests', 'by-hand'],
    ...(!IS_SMALL && { 'request-upgrade': ['requests', 'postgres-18'], request: ['requests', 'undo'] }),
    'trust-status': ['trust', 'status'],
    'vault-list': ['vault', 'list'],
    validate: ['validate'],
    plan: ['plan', 'pin-new'],
  };
  const inClone = {
    'published-backups': ['backups', 'list', '--published'],
    'published-requests': ['requests', '--published'],
    'published-receipt': ['requests', 'part', '--receipt', '--published'],
  };
  for (const [cwd, commands] of Object.entries({ '.': onController, clone: inClone }))
    for (const [name, args] of Object.entries(commands)) {
      if (!args.every(isRecorded)) continue;
      const output = JSON.parse(await exec(join(ROOT, cwd), program, [...args, '-o', 'json']));
      writeJson(`goldens/${name}.json`, { args, cwd, atMs: Date.now(), output });
    }
}

if (!IS_SMALL) await ensurePostgresImages();
await using cleanup = new AsyncDisposableStack();
mkdirSync(ROOT);
cleanup.defer(() => rmSync(ROOT, { recursive: true, force: true }));
mkdirSync(target);
cleanup.defer(removeStacks);
// Only on a small disk does a repository get its reserve with the first backup.
mkdirSync(join(ROOT, 'state/archives'), { recursive: true, mode: 0o700 });
await exec(ROOT, 'mount', ['-t', 'tmpfs', '-o', 'size=1000m,mode=700', 'none', 'state/archives']);
cleanup.defer(async () => void (await exec(ROOT, 'umount', ['--lazy', 'state/archives'])));
const node = IS_SMALL ? undefined : cleanup.adopt(await startHosts(['attic']), (set) => set.stop()).hosts.attic;
const replica = cleanup.adopt(await SftpDouble.start(), (server) => server.stop());
const provider = cleanup.adopt(await startTestProvider(), ({ close }) => void close());
let isReceiverUp = false;
const receiver = cleanup.adopt(await startReceiver(() => isReceiverUp), ({ stop }) => void stop());

if (!IS_SMALL) await recordEncryptedMainStore(program, replica, target);
await createInstallation(program, { node, replica, receiverUrl: receiver.url, issuer: provider.issuer });
const archives = await deployAndBackUp();
await windlass('backups', 'replicate');
if (!IS_SMALL) await renameVolume().then(rollBack);
await windlass('recovery-kit', 'kit.age');
await recordController(archives);
if (IS_SMALL) await removeStacks().then(() => console.error('removed the stacks'));
await windlass('backups', 'export', archives['pin-shop']!, join(target, 'pin-shop.bak'));
await commit({ 'stacks/pin-new/compose.yaml': PLAIN_COMPOSE });
await recordCommands(archives);
for (const file of ['windlass.yaml', 'kit.age']) cpSync(join(ROOT, file), join(target, file));
await git('bundle', 'create', '-q', join(target, 'fleet.bundle'), '--all');
// The reserve holds only random bytes, which would enlarge the fixture.
rmSync(join(ROOT, 'state/reserve'), { force: true });
await pack(
  'state.tar.gz',
  ROOT,
  'state',
  'overlay',
  'secrets',
  'api-token',
  'client-secret',
  ...(IS_SMALL ? [] : ['restic', 'restic-password']),
);
await pack('encrypted-store.tar.gz', replica.pathOf(''), 'store');
const restores = {
  'pin-shop': 'pin-shop',
  'pin-copy': 'pin-shop',
  'pin-edge@attic': 'pin-edge@attic',
  'pin-site': 'pin-site',
  'pin-db': 'pin-db',
};
writeJson('digests.json', await computeDigests(checkout, join(ROOT, 'state/archives'), archives, restores));

if (!IS_SMALL) {
  // The packed state still holds the queue. Without the last commit, this pass has nothing to add to it.
  await git('reset', '-q', '--hard', 'HEAD~');
  isReceiverUp = true;
  // The pass exits with 1, because pin-held is rolled back.
  await windlass('run', '--once').catch((error) => (error.code === 1 ? '' : Promise.reject(error)));
  writeJson('notifications.json', receiver.messages);
}
