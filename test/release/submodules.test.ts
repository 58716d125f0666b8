// An app in a private repository of its own on a real Gitea: released by a pull request, and run on after that repository is gone.
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFailed, onTestFinished } from 'vitest';
import { parse } from 'yaml';
import { TestRepository } from '../adapters/git/fixture.ts';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { runInProcess } from '../e2e/in-process.ts';
import { startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const STACK = 'wlt-pinned';
const WEB = `${STACK}-web-1`;
const PATH = `stacks/${STACK}/src`;
const WAIT_MS = 180_000;

const release = (version) => ({
  version,
  Dockerfile: 'FROM windlass-test/busybox:1\nCOPY version /version\n',
  'compose.yaml': `services:
  web: { build: ., command: sleep 1d, stop_signal: SIGKILL, environment: { THEME: theme-${version} } }
`,
});
const readFile = (path) => Promise.try(() => docker('exec', WEB, 'cat', path)).catch(() => null);
const waitForFile = (path, text) =>
  until(
    () => readFile(path),
    (found) => found === text,
    WAIT_MS,
  );

it('previews, builds, heals, rolls back and restores a pinned app', async () => {
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  const gitea = await startGitea();
  onTestFinished(() => gitea.stop());
  const [ops, dev] = [await gitea.createUser('ops'), await gitea.createUser('dev')];
  const [repository, appRepository] = [
    await gitea.createRepository(ops, 'fleet'),
    await gitea.createRepository(dev, 'app'),
  ];
  const app = new TestRepository(join(fleet.dir, 'app'));
  const git = (...args) => fleet.git(fleet.clone, ...args);
  const save = (name, text) => {
    writeFileSync(join(fleet.dir, name), text, { mode: 0o600 });
    return join(fleet.dir, name);
  };
  const push = (branch = 'main') => git('push', '-q', '--tags', 'origin', `HEAD:refs/heads/${branch}`);
  const pin = (commit, branch) => {
    git('update-index', '--add', '--cacheinfo', `160000,${commit},${PATH}`);
    git('commit', '-qm', 'Release');
    push(branch);
    return git('rev-parse', 'HEAD');
  };
  const [first, second] = ['one', 'two'].map((version) => app.commit(version, release(version)));
  app.git('push', '-q', appRepository.urlFor(dev), 'main');
  git('remote', 'set-url', 'origin', repository.urlFor(ops));
  fleet.push({
    '.gitmodules': `[submodule "app"]\npath = ${PATH}\nurl = ../../dev/app.git\n`,
    [`stacks/${STACK}/stack.yaml`]:
      'apiVersion: windlass/v1\nkind: Stack\nfiles: [src/compose.yaml, production.yaml]\n',
    [`stacks/${STACK}/production.yaml`]: 'services:\n  web: { volumes: ["data:/data"] }\nvolumes: { data: {} }\n',
  });
  fleet.removeLeftovers();
  mkdirSync(join(fleet.clone, PATH));
  pin(first);

  const key = join(fleet.dir, 'key');
  execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', key]);
  const identity = { 'gpg.format': 'ssh', 'user.signingkey': key, 'user.name': 'Ops', 'user.email': 'ops@example.org' };
  for (const entry of Object.entries(identity)) git('config', ...entry);
  const inClone = (...args) =>
    execFileSync(process.execPath, [PROGRAM, ...args], { cwd: fleet.clone, encoding: 'utf8', stdio: 'pipe' });
  const anchor = parse(inClone('trust', 'init', '--admin', `ops=${key}.pub`));
  push();
  const tokenFile = save('ops.token', ops.token);
  const source = {
    url: repository.url,
    passwordFile: tokenFile,
    poll: '2s',
    forge: { kind: 'gitea', tokenFile },
    submodules: [{ prefix: `${gitea.url}/dev/`, passwordFile: save('dev.token', dev.token) }],
  };
  const settings = { state: fleet.state, sources: [source], reconcile: { settle: '300ms' }, ...anchor };
  const config = save(
    'controller.yaml',
    JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', ...settings }),
  );
  const windlass = async (...args) => {
    const { code, out, err } = await runInProcess([...args, '--config', config]);
    expect(code, out + err).toBe(0);
    return out;
  };
  let log = '';
  onTestFailed(() => console.error(log));
  const startController = () => {
    const controller = spawn(process.execPath, [PROGRAM, 'run', '--config', config], {
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const stream of [controller.stdout, controller.stderr]) stream.on('data', (chunk) => (log += chunk));
    const closed = once(controller, 'close');
    const stop = () => controller.kill('SIGKILL') && closed;
    onTestFinished(stop);
    return stop;
  };
  await windlass('apply', '--yes');
  expect(await readFile('/version')).toBe('one');
  const stopController = startController();

  const head = pin(second, 'release');
  const number = await repository.openPullRequest('release');
  const [{ body }] = await until(
    () => repository.listComments(number),
    ({ length }) => length > 0,
    WAIT_MS,
  );
  for (const change of ['environment.THEME: changed', 'an input of its build changed', second.slice(0, 12)])
    expect(body).toContain(change);
  await repository.merge(number, 'fast-forward-only');
  const isDeployed = ([status]) => /^success: Deploy/.test(`${status?.state}: ${status?.description}`);
  await until(() => repository.listStatuses(head), isDeployed, WAIT_MS);
  expect(await readFile('/version')).toBe('two');

  await appRepository.api('DELETE', '');
  await stopController();
  docker('exec', WEB, 'sh', '-c', 'echo kept >/data/note');
  const archive = (await windlass('backup', STACK)).trim();
  pin(app.commit('three', release('three')));
  docker('rm', '-f', WEB);
  startController();
  await waitForFile('/version', 'two');
  const readStatus = async () => (await runInProcess(['get', '--config', config, '-o', 'json'])).out;
  await until(readStatus, (status) => status.includes('cannot use the submodule'), WAIT_MS);

  pin(second);
  await windlass('apply', '--yes');
  await windlass('rollback', STACK, '--yes');
  await waitForFile('/version', 'one');

  docker('exec', WEB, 'sh', '-c', 'echo lost >/data/note');
  inClone(
    'request',
    'restore',
    STACK,
    '--archive',
    archive,
    '--reason',
    'test',
    '--approve',
    '--yes',
    '--config',
    config,
  );
  push();
  await until(
    () => log,
    (text) => / succeeded: restored /.test(text),
    WAIT_MS,
  );
  expect([await readFile('/version'), await readFile('/data/note')]).toEqual(['two', 'kept']);
});
