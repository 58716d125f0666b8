// A push to a real Gitea deploys through its webhook, with polling set to an hour. The result is read with `--server`.
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { type Gitea, startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const STACK = 'wlt-webhook';
const SECRET = 'the-secret-of-the-webhook';
const TOKEN = 'the-token-of-the-operator';

const fleet = new Fleet();
let gitea: Gitea | undefined;
let controller: ChildProcess | undefined;

const push = (version: string): string =>
  fleet.push(
    {
      [`stacks/${STACK}/compose.yaml`]: `services:
  app: { image: "windlass-test/busybox:1", command: [sleep, "999"], stop_signal: SIGKILL, network_mode: none, labels: { version: ${version} } }
`,
    },
    `deploy ${version}: 100% naïve + more`,
  );

beforeAll(async () => {
  fleet.owns(STACK);
  fleet.removeLeftovers();
  gitea = await startGitea();
});
afterAll(async () => {
  if (controller?.kill('SIGKILL')) await once(controller, 'close');
  await gitea?.stop();
  await fleet.dispose();
});

it('deploys a push through the webhook, as JSON and as a form', async () => {
  const user = await gitea!.createUser('ops');
  const repository = await gitea!.createRepository(user, 'fleet');
  fleet.git(fleet.clone, 'remote', 'set-url', 'origin', repository.urlFor(user));
  const first = push('first');
  const files = {
    password: user.token,
    token: TOKEN,
    secret: `${SECRET}\n`,
    'windlass.yaml': `apiVersion: windlass/v1
kind: Controller
state: state
reconcile: { settle: 1s }
sources: [{ url: "${repository.url}", passwordFile: password, poll: 1h }]
api: { tokenFile: token, webhookSecretFile: secret }
`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(fleet.dir, name), text, { mode: 0o600 });
  let log = '';
  controller = spawn(process.execPath, [PROGRAM, 'run', '--listen', '127.0.0.1:0'], { cwd: fleet.dir });
  controller.stderr?.on('data', (chunk) => {
    log += chunk;
  });
  await until(
    () => log,
    (text) => /ready$/m.test(text),
  );
  const url = /listening on (\S+)/.exec(log)?.[1];
  const laptopState = join(fleet.dir, 'laptop');
  const env = { WINDLASS_SERVER: url, WINDLASS_API_TOKEN: TOKEN, WINDLASS_STATE: laptopState };
  const remote = async (...args: string[]): Promise<string> =>
    (await promisify(execFile)(process.execPath, [PROGRAM, ...args], { cwd: fleet.clone, env })).stdout;
  await remote('wait', STACK, '--revision', first, '--timeout', '60s');

  for (const type of ['json', 'form']) {
    const config = { url: `${url}/webhook`, content_type: type, secret: SECRET };
    const hook = { type: 'gitea', active: true, events: ['push'], config };
    const { id } = await repository.api<{ id: number }>('POST', '/hooks', hook);
    const revision = push(type);
    await remote('wait', STACK, '--revision', revision, '--timeout', '60s');
    expect(docker('inspect', '--format', '{{.Config.Labels.version}}', `${STACK}-app-1`)).toBe(type);
    const [run] = JSON.parse(await remote('history', STACK, '-o', 'json'));
    expect(run).toMatchObject({ revision, outcome: 'succeeded', trigger: expect.stringContaining('webhook') });
    await repository.api('DELETE', `/hooks/${id}`);
  }
  expect(existsSync(laptopState)).toBe(false);
  expect(log).not.toContain(SECRET);
});
