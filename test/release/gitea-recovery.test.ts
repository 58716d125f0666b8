// Follows the guide "Recover a lost host" with real Gitea, PostgreSQL and MinIO. The host is lost with all its files, and
// the fleet comes back on an empty engine from the recovery kit, git and an encrypted replica.
import { execFile } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { docker, Fleet } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { GITEA_IMAGE } from '../integration/app-images/gitea-image.ts';
import { GuideShell, readGuide } from '../integration/guides/lost-host.ts';
import { PROTECTED } from '../protect.ts';
import { findServerProgram, freePort, MINIO_KEYS, type RunningServer, startMinio } from '../servers.ts';
import { type PrivateEngine, startPrivateEngine } from '../versions/private-engine.ts';

const PREFIX = 'wlt-lost-';
const [BLOG, GITEA, DATABASE, MAILER, WIKI] = ['blog', 'forge', 'forge-db', 'mailer', 'wiki'].map(
  (name) => PREFIX + name,
) as [string, string, string, string, string];
const POSTGRES_IMAGE = 'windlass-test/postgres:15';
const BUSYBOX_IMAGE = 'windlass-test/busybox:1';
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
/** Everything in this folder is lost with the first host. */
const disk = people.file('disk');
const [settingsDir, stateDir, overlay] = ['etc', 'state', 'checkout'].map((name) => join(disk, name)) as [
  string,
  string,
  string,
];
const inherited = Object.entries(process.env).filter(([name]) => name.startsWith('DOCKER_'));
const shell = new GuideShell(
  people.folder,
  { ...people.env, DOCKER_CONFIG: join(homedir(), '.docker'), ...Object.fromEntries(inherited) },
  { [PREFIX]: '', [settingsDir]: '/etc/windlass', [stateDir]: '/var/lib/windlass' },
);
/** Removes the first host's containers, networks and volumes. */
const firstHost = new Fleet();
let minio: RunningServer | undefined;
let newEngine: PrivateEngine | undefined;
let port: number;

const windlass = (command: string): Promise<string> => shell.succeed(`windlass ${command}`, settingsDir);
const runInApp = (stack: string, script: string): string =>
  docker(...(newEngine ? ['--host', newEngine.host] : []), 'exec', `${stack}-app-1`, 'sh', '-c', script);

function writeToDisk(path: string, text: string, mode = 0o600): void {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text, { mode });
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

const formatCompose = (service: string, rest = ''): string => `services:
  app: { image: "${BUSYBOX_IMAGE}", network_mode: none, command: [sleep, 1d], stop_signal: SIGKILL, ${service} }
${rest}`;

beforeAll(async () => {
  firstHost.owns(GITEA, DATABASE, BLOG, WIKI, MAILER);
  firstHost.removeLeftovers();
  await ensureImage(GITEA_IMAGE);
  minio = await startMinio(findServerProgram('minio').path);
  port = await freePort();
  const header = 'apiVersion: windlass/v1\nkind: Stack\n';
  const files = {
    [`stacks/${DATABASE}.yaml`]: `${header}app: postgres\nvars: { image: "${POSTGRES_IMAGE}" }\n`,
    [`stacks/${GITEA}.yaml`]: `${header}app: gitea
integrate: { database: ${DATABASE} }
ports: { gitea: ["127.0.0.1:${port}:3000"] }
vars:
  image: "${GITEA_IMAGE.tag}"
  url: https://git.example.org/
  adminPassword: ref+vault://admin
  settings: { "": { APP_NAME: Forge }, cron.update_checker: { ENABLED: false } }
`,
    [`${BLOG}/compose.yaml`]: formatCompose('env_file: .env, volumes: ["../media:/media"]'),
    [`${WIKI}/compose.yaml`]: formatCompose(
      'secrets: [token], volumes: ["../media:/media", "./wiki.ini:/wiki.ini:ro"]',
      'secrets: { token: { file: ./token } }\n',
    ),
    [`${MAILER}/compose.yaml`]: formatCompose('environment: { KEY: "$KEY" }'),
    [`${MAILER}/stack.yaml`]: `${header}vars: { KEY: "ref+vault://smtp" }\n`,
  };
  for (const [path, text] of Object.entries(files)) people.commitFile(path, text);
  PROTECTED.write(people.fleet);
  people.git('add', '--all');
  people.git('commit', '-q', '-m', 'Protect the stacks');
  people.signAs('anna');
  const admins = ['anna', 'bert'].flatMap((name) => ['--admin', `${name}=${people.file(`${name}.pub`)}`]);
  const anchor = await people.windlass(['trust', 'init', ...admins, '--threshold', '2']);
  expect(anchor.code, anchor.err).toBe(0);
  people.git('remote', 'add', 'origin', firstHost.bare);
  people.git('push', '-q', 'origin', 'main');
  writeToDisk(join(overlay, BLOG, '.env'), 'BLOG_PASSWORD=only-in-the-dotenv\n');
  writeToDisk(join(overlay, WIKI, 'token'), 'only-in-the-file', 0o640);
  writeToDisk(join(overlay, WIKI, 'wiki.ini'), 'untracked', 0o644);
  writeToDisk(join(overlay, 'media', 'first'), 'adopted\n', 0o644);
  const { accessKeyId, secretAccessKey } = MINIO_KEYS;
  writeToDisk(join(settingsDir, 's3'), `AWS_ACCESS_KEY_ID=${accessKeyId}\nAWS_SECRET_ACCESS_KEY=${secretAccessKey}\n`);
  writeToDisk(
    join(settingsDir, 'windlass.yaml'),
    `apiVersion: windlass/v1
kind: Controller
state: ${stateDir}
overlay: ${overlay}
sources: [{ url: "${firstHost.bare}", status: {} }]
reconcile: { settle: 1s }
archives:
  replicas:
    - name: offsite
      kind: s3
      url: http://127.0.0.1:${minio.port}
      bucket: archives
      credentialsFile: ${join(settingsDir, 's3')}
      encrypt: true
${anchor.out}
`,
  );
}, TIMEOUT_MS);

afterAll(async () => {
  await newEngine?.stop();
  await minio?.stop();
  await firstHost.dispose();
  people.close();
}, TIMEOUT_MS);

describe('a lost host', { timeout: TIMEOUT_MS }, () => {
  let commit: string;
  let request: string;

  it('ran Gitea with an administrator and a repository', async () => {
    shell.env['PASSWORD'] = ADMIN.password;
    await shell.succeed(`printf %s "$PASSWORD" | windlass vault set admin --scope stack/${GITEA}`, settingsDir);
    await shell.succeed(`printf only-in-the-old-vault | windlass vault set smtp --scope stack/${MAILER}`, settingsDir);
    await windlass('apply --yes');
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
    runInApp(BLOG, 'echo posted > /media/second');
  });

  it('had a kit, and left nothing readable in the replica', async () => {
    await shell.follow(readGuide('Prepare'), settingsDir);
    // What follows happens after the kit was written.
    await shell.succeed(`printf only-in-the-vault | windlass vault set smtp --scope stack/${MAILER}`, settingsDir);
    // The recovery must reset this password to the one in the vault.
    const changed = { login_name: ADMIN.name, password: 'changed-in-gitea' };
    expect(await callApi(ADMIN, 'PATCH', `/admin/users/${ADMIN.name}`, changed)).toMatchObject({ status: 200 });
    for (const stack of [DATABASE, GITEA, BLOG, WIKI]) await windlass(`backup ${stack}`);
    await windlass('backups replicate');
    const objects = readdirSync(join(minio!.folder, 'data/archives'), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => readFileSync(join(entry.parentPath, entry.name)));
    expect(objects.some((bytes) => bytes.includes('age-encryption.org/v1'))).toBe(true);
    expect(objects.filter((bytes) => /wlt-lost-|GITEA__|only-in-the/.test(bytes.toString('latin1')))).toEqual([]);
    // The clone pins the key of the status document.
    expect(await shell.succeed('windlass backups list --published', people.fleet)).toContain(GITEA);
  });

  it('gets its controller back, although the first bootstrap is killed', async () => {
    const containers = docker('ps', '--all', '--quiet', '--filter', `name=${PREFIX}`).split('\n');
    docker('rm', '--force', '--volumes', ...containers);
    rmSync(disk, { recursive: true });
    newEngine = await startPrivateEngine({ images: [GITEA_IMAGE.tag, POSTGRES_IMAGE, BUSYBOX_IMAGE] });
    shell.env['DOCKER_HOST'] = newEngine.host;

    const killer = `NODE_OPTIONS=--import=${resolve(import.meta.dirname, '../bootstrap/kill-at-sync.mjs')}`;
    await shell.run(`${killer} KILL_ONCE_EXISTS=${stateDir}/windlass.db windlass bootstrap ~/kit.age`, people.folder);
    expect(existsSync(join(stateDir, 'windlass.db'))).toBe(true);
    expect(await shell.run('windlass run --once', settingsDir)).toMatchObject({
      code: 6,
      output: expect.stringContaining('BOOTSTRAP_UNFINISHED'),
    });

    const report = await shell.follow(readGuide('Recover from a script').slice(0, 1), people.folder);
    request = /^ {2}(windlass request recover .*)$/m.exec(report)?.[1] ?? '';
    expect(statSync(join(overlay, WIKI, 'token')).mode & 0o777).toBe(0o640);
  });

  it('deploys only the stack without data before the recovery is approved', async () => {
    const [, step] = readGuide('Recover from a script');
    shell.compare(step!.command, request);
    const output = await shell.succeed(`${request} --id back --yes`, people.fleet);
    shell.compare(step!.shown, output);
    expect(output).not.toContain('cannot confirm');
    await windlass('run --once');
    expect(docker('--host', newEngine!.host, 'ps', '--all', '--format', '{{.Names}}')).toBe(`${MAILER}-app-1`);
    expect(runInApp(MAILER, 'echo $KEY')).toBe('only-in-the-vault');
  });

  it('gets its rows, files and passwords back, and follows git', async () => {
    for (const name of ['anna', 'bert'] as const) {
      people.signAs(name);
      await shell.succeed('windlass approve back --push --yes', people.fleet);
    }
    await shell.follow(readGuide('Recover from a script').slice(2), settingsDir);
    const statuses: { name: string; conditions: object[] }[] = JSON.parse(await windlass('get -o json 2>/dev/null'));
    const revision = people.sh('git', '-C', firstHost.bare, 'rev-parse', 'main');
    for (const stack of [BLOG, GITEA, DATABASE, MAILER, WIKI])
      expect(statuses.find(({ name }) => name === stack)?.conditions).toContainEqual(
        expect.objectContaining({ type: 'Ready', reason: 'Succeeded', revision }),
      );
    expect(await shell.succeed('windlass requests --published', people.fleet)).toMatch(/back .*succeeded/);

    expect(await callApi(USER, 'GET', '/user')).toMatchObject({ status: 200, body: { login: USER.name } });
    expect(await callApi({ ...USER, password: 'another' }, 'GET', '/user')).toMatchObject({ status: 401 });
    expect((await callApi(USER, 'GET', '/repos/dora/notes/issues')).body).toMatchObject([{ title: 'Käse' }]);
    await runClient('git', 'clone', '--quiet', getCloneUrl(), 'notes');
    expect(people.sh('git', '-C', 'notes', 'rev-parse', 'HEAD')).toBe(commit);
    const users = await callApi(ADMIN, 'GET', '/admin/users');
    expect(users.body).toMatchObject([{ login: USER.name }, { login: ADMIN.name }]);
    for (const stack of [GITEA, DATABASE]) await windlass(`stack test ${stack}`);
    await windlass(`hooks log ${GITEA} post_restore`);

    expect(runInApp(BLOG, 'echo shared again > /media/third; echo $BLOG_PASSWORD')).toBe('only-in-the-dotenv');
    expect(runInApp(WIKI, 'cat /media/* /wiki.ini /run/secrets/token')).toBe(
      'adopted\nposted\nshared again\nuntrackedonly-in-the-file',
    );
    expect(shell.transcript).not.toMatch(/\$word|random password|only-in-the/);
  });

  it('fails the test of Gitea when a repository is missing', async () => {
    const repository = '/var/lib/gitea/git/repositories/dora/notes.git';
    docker('--host', newEngine!.host, 'exec', `${GITEA}-gitea-1`, 'rm', '-r', repository);
    expect(await shell.run(`windlass stack test ${GITEA}`, settingsDir)).toMatchObject({
      code: 1,
      output: expect.stringContaining('dora/notes.git'),
    });
  });
});
