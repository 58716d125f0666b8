// Follows the guide for a new host with real Gitea, PostgreSQL and MinIO: the stacks are backed up to an encrypted
// replica and lost. A signed request then recovers them on an empty engine, with only the configuration and the age key.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { PROGRAM } from '../program.ts';
import { findServerProgram, freePort, MINIO_KEYS, type RunningServer, startMinio } from '../servers.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';
import { ensureImage } from './app-images/debian-image.ts';
import { GITEA_IMAGE } from './app-images/gitea-image.ts';

const DATABASE = 'wlt-forge-db';
const GITEA = 'wlt-forge';
const POSTGRES_IMAGE = 'windlass-test/postgres:15';
/** The hook must quote this correctly. */
const ADMIN = { name: 'gitea-admin', password: `it's a \\ "pass" $word` };
/** Only the database knows this password, so no hook can reset it. */
const USER = { name: 'dora', password: 'chosen-before-the-backup' };
const TIMEOUT_MS = 600_000;

type Account = typeof USER;

/** Sends a request from a separate process, which can run in the private engine's network namespace. */
const FETCH = `const [url, options] = process.argv.slice(1);
const response = await fetch(url, JSON.parse(options));
console.log(JSON.stringify({ status: response.status, body: await response.json().catch(() => null) }));`;

const people = new SigningFixture();
const stateDir = people.file('state');
/** Removes the first host's containers, networks and volumes. */
const firstHost = new Fleet();
let minio: RunningServer | undefined;
let newEngine: PrivateEngine | undefined;
let controller: ChildProcess | undefined;
let port: number;
let transcript = '';

const getEnvironment = () => ({ ...process.env, ...(newEngine ? { DOCKER_HOST: newEngine.host } : {}) });

async function windlass(args: readonly string[], input = ''): Promise<string> {
  const running = promisify(execFile)(process.execPath, [PROGRAM, ...args], {
    cwd: people.folder,
    env: getEnvironment(),
    timeout: TIMEOUT_MS,
  });
  running.child.stdin?.end(input);
  const { stdout, stderr } = await running.catch((error) => {
    throw new Error(`${error.message}${error.stdout}`);
  });
  transcript += stdout + stderr;
  return stdout.trim();
}

/** Runs a program where the current engine publishes its ports. */
async function runClient(...command: string[]): Promise<string> {
  const [program = '', ...args] = [...(newEngine?.inNetwork ?? []), ...command];
  return (await promisify(execFile)(program, args, { cwd: people.folder, env: people.env })).stdout;
}

async function callApi({ name, password }: Account, method: string, path: string, body?: object) {
  const headers = { Authorization: `Basic ${btoa(`${name}:${password}`)}`, 'Content-Type': 'application/json' };
  const options = JSON.stringify({ method, headers, body: JSON.stringify(body) });
  const url = `http://127.0.0.1:${port}/api/v1${path}`;
  const output = await runClient(process.execPath, '--input-type=module', '--eval', FETCH, url, options);
  return JSON.parse(output) as { status: number; body: unknown };
}

const getCloneUrl = (): string => `http://${USER.name}:${USER.password}@127.0.0.1:${port}/${USER.name}/notes.git`;

beforeAll(async () => {
  firstHost.owns(GITEA, DATABASE);
  firstHost.removeLeftovers();
  await ensureImage(GITEA_IMAGE);
  minio = await startMinio(findServerProgram('minio').path);
  port = await freePort();
  const header = 'apiVersion: windlass/v1\nkind: Stack\ngroup: forge\n';
  people.commitFile(`stacks/${DATABASE}.yaml`, `${header}app: postgres\nvars: { image: "${POSTGRES_IMAGE}" }\n`);
  people.commitFile(
    `stacks/${GITEA}.yaml`,
    `${header}app: gitea
integrate: { database: ${DATABASE} }
ports: { gitea: ["127.0.0.1:${port}:3000"] }
vars:
  image: "${GITEA_IMAGE.tag}"
  url: https://git.example.org/
  adminPassword: ref+vault://admin
  settings: { "": { APP_NAME: Forge }, cron.update_checker: { ENABLED: false } }
`,
  );
  people.signAs('anna');
  const admins = ['anna', 'bert'].flatMap((name) => ['--admin', `${name}=${people.file(`${name}.pub`)}`]);
  const anchor = await people.windlass(['trust', 'init', ...admins, '--threshold', '2']);
  expect(anchor.code, anchor.err).toBe(0);
  people.git('remote', 'add', 'origin', firstHost.bare);
  people.git('push', '-q', 'origin', 'main');
  const credentials = `AWS_ACCESS_KEY_ID=${MINIO_KEYS.accessKeyId}\nAWS_SECRET_ACCESS_KEY=${MINIO_KEYS.secretAccessKey}\n`;
  writeFileSync(people.file('s3'), credentials, { mode: 0o600 });
  writeFileSync(
    people.file('windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
state: ${stateDir}
sources: [{ url: "${firstHost.bare}", poll: 1s }]
archives:
  replicas:
    - name: offsite
      kind: s3
      url: http://127.0.0.1:${minio.port}
      bucket: archives
      credentialsFile: ${people.file('s3')}
      encrypt: true
${anchor.out}
`,
  );
}, TIMEOUT_MS);

afterAll(async () => {
  if (controller && controller.exitCode === null && controller.kill('SIGKILL')) await once(controller, 'close');
  await newEngine?.stop();
  await minio?.stop();
  await firstHost.dispose();
  people.close();
}, TIMEOUT_MS);

describe('Gitea on PostgreSQL', { timeout: TIMEOUT_MS }, () => {
  let archive: string;
  let signingKey: string;
  let commit: string;

  it('deploys with an administrator and accepts a push', async () => {
    await windlass(['vault', 'set', 'admin', '--scope', `stack/${GITEA}`], ADMIN.password);
    await windlass(['apply', '--yes', '--settle', '1s']);
    const user = { username: USER.name, password: USER.password, email: 'dora@example.org' };
    const created = await callApi(ADMIN, 'POST', '/admin/users', { ...user, must_change_password: false });
    expect(created).toMatchObject({ status: 201 });
    expect(await callApi(USER, 'POST', '/user/repos', { name: 'notes', private: true })).toMatchObject({
      status: 201,
      body: { ssh_url: 'ssh://git@git.example.org:2222/dora/notes.git' },
    });
    await runClient('git', '-C', people.fleet, 'push', '--quiet', getCloneUrl(), 'main');
    commit = people.git('rev-parse', 'main');
    expect(await callApi(USER, 'POST', '/repos/dora/notes/issues', { title: 'Käse' })).toMatchObject({ status: 201 });
  });

  it('backs up the group to an encrypted replica', async () => {
    // The recovery must reset this password to the one in the vault.
    const changed = { login_name: ADMIN.name, password: 'changed-in-gitea' };
    expect(await callApi(ADMIN, 'PATCH', `/admin/users/${ADMIN.name}`, changed)).toMatchObject({ status: 200 });
    archive = await windlass(['backup', '--group', 'forge']);
    await windlass(['backups', 'replicate']);
    signingKey = /signed by\s+(\S+)/.exec(await windlass(['backups', 'show', archive]))?.[1] ?? '';
    const objects = readdirSync(join(minio!.folder, 'data/archives'), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => readFileSync(join(entry.parentPath, entry.name)));
    expect(objects.some((bytes) => bytes.includes('age-encryption.org/v1'))).toBe(true);
    expect(objects.filter((bytes) => bytes.includes(GITEA) || bytes.includes('GITEA__'))).toEqual([]);
  });

  it('is recovered on an empty engine by a signed request', async () => {
    const ageKey = readFileSync(join(stateDir, 'age.key'));
    docker('rm', '--force', '--volumes', `${GITEA}-gitea-1`, `${DATABASE}-postgres-1`);
    rmSync(stateDir, { recursive: true });
    newEngine = await startPrivateEngine({ images: [GITEA_IMAGE.tag, POSTGRES_IMAGE] });
    mkdirSync(stateDir, { mode: 0o700 });
    writeFileSync(join(stateDir, 'age.key'), ageKey, { mode: 0o600 });

    expect(await windlass(['backups', 'list', '--store', 'offsite', '-o', 'json'])).toContain(archive);
    await windlass(['backups', 'fetch', archive, '--from', 'offsite', '--trust-key', signingKey]);
    await windlass(['trust', 'accept', commit]);
    // A new ledger accepts only later signatures, whose times are whole seconds.
    const acceptedAt = Math.floor(Date.now() / 1_000);
    await until(Date.now, (nowMs) => Math.floor(nowMs / 1_000) > acceptedAt);
    const request = ['request', 'recover', '--archive', archive, '--stacks', `${GITEA},${DATABASE}`, '--id', 'back'];
    // The test images have no registry digest, and the new engine's image store gives them other IDs.
    const requested = await people.runAs('anna', ...request, '--images', 'current', '--reason', 'the host failed');
    expect(requested.code, requested.err).toBe(0);
    for (const name of ['anna', 'bert'] as const) {
      const approved = await people.runAs(name, 'approve', 'back');
      expect(approved.code, approved.err).toBe(0);
    }
    people.git('push', '-q', 'origin', 'main');

    let log = '';
    controller = spawn(process.execPath, [PROGRAM, 'run', '--settle', '1s'], {
      cwd: people.folder,
      env: getEnvironment(),
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [controller.stdout, controller.stderr]) stream?.on('data', (chunk) => (log += chunk));
    await until(
      () => log,
      (text) => /request back (?:succeeded|failed|indeterminate|refused|expired)/.test(text),
      400_000,
    );
    transcript += log;
    expect(JSON.parse(await windlass(['requests', 'back', '-o', 'json'])), log).toMatchObject({
      snapshot: { state: 'succeeded' },
    });

    expect(await callApi(USER, 'GET', '/user')).toMatchObject({ status: 200, body: { login: USER.name } });
    expect(await callApi({ ...USER, password: 'another' }, 'GET', '/user')).toMatchObject({ status: 401 });
    expect((await callApi(USER, 'GET', '/repos/dora/notes/issues')).body).toMatchObject([{ title: 'Käse' }]);
    await runClient('git', 'clone', '--quiet', getCloneUrl(), 'notes');
    expect(people.sh('git', '-C', 'notes', 'rev-parse', 'HEAD')).toBe(commit);
    const users = await callApi(ADMIN, 'GET', '/admin/users');
    expect(users.body).toMatchObject([{ login: USER.name }, { login: ADMIN.name }]);
    for (const stack of [GITEA, DATABASE]) await windlass(['stack', 'test', stack]);
    await windlass(['hooks', 'log', GITEA, 'post_restore']);
    expect(transcript).not.toMatch(/\$word|random password/);
  });

  it('keeps the data once the stacks follow git again', async () => {
    for (const stack of [DATABASE, GITEA]) {
      await windlass(['resume', stack]);
      await windlass(['wait', stack, '--revision', 'head']);
    }
    const branch = await callApi(USER, 'GET', '/repos/dora/notes/branches/main');
    expect(branch.body).toMatchObject({ commit: { id: commit } });
  });

  it('fails its test when a repository is missing', async () => {
    const repository = '/var/lib/gitea/git/repositories/dora/notes.git';
    docker('--host', newEngine!.host, 'exec', `${GITEA}-gitea-1`, 'rm', '-r', repository);
    await expect(windlass(['stack', 'test', GITEA])).rejects.toThrow(/dora\/notes\.git/);
  });
});
