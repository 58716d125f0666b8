// Previews of unmerged commits with the real Compose, which follows files and URLs by itself.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { type OpenDependencies, openDependencies } from '../../src/bootstrap/dependencies.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { createSpecSection } from '../../src/operations/pull-requests/spec-section.ts';
import { Fleet, until } from '../e2e/fleet.ts';
import { startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const FOLDER = 'stacks/wlt-preview';
const FILE = `${FOLDER}/compose.yaml`;
const CANARY = 'canary-7c1e55';

const compose = (web = '', rest = '') => `${rest}
services:
  web: { image: "windlass-test/busybox:1", command: [sleep, "600"], init: true, network_mode: none, ${web} }
  db: { image: "windlass-test/busybox:1", command: [sleep, "600"], init: true, network_mode: none, environment: { A: $KEY } }
`;
const stackFile = (vars = '') => `apiVersion: windlass/v1\nkind: Stack\nvars: { KEY: "ref+vault://key", ${vars} }\n`;

let connections = 0;
const server = createServer((_, response) => response.writeHead(404).end()).on('connection', () => connections++);
let fleet: Fleet;
let deps: OpenDependencies;
let base: string;
let canaryFile: string;
let address: string;

beforeAll(async () => {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  fleet = new Fleet();
  canaryFile = join(fleet.dir, 'canary.env');
  writeFileSync(canaryFile, `${CANARY}=${CANARY}\n`);
  base = fleet.push({ [FILE]: compose(), [`${FOLDER}/stack.yaml`]: stackFile() });
  fleet.removeLeftovers();
  deps = await openDependencies({ stateDir: fleet.state, source: { name: 'main', url: fleet.bare, ref: 'main' } });
  await deps.vault?.put('key', 'fleet', CANARY);
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
});

afterAll(async () => {
  server.close();
  await deps.close();
  await fleet.dispose();
});

/** The commit is pushed so that the source can read it, but `base` stays the accepted revision. */
async function preview(files: Record<string, string>) {
  const head = fleet.push({ [FILE]: compose(), [`${FOLDER}/stack.yaml`]: stackFile(), ...files });
  await deps.source.fetch();
  const ctx = new OperationContext(deps);
  const section = await createSpecSection()({
    ctx,
    source: deps.source,
    snapshot: await ctx.reader.read(base),
    base,
    head,
    changedPaths: fleet.git(fleet.clone, 'diff', '--name-only', base, head).split('\n'),
    mergeCommit: null,
    signal: new AbortController().signal,
  });
  expect(section?.markdown).not.toContain(CANARY);
  expect(connections).toBe(0);
  return section;
}

it('plans a change next to a service with a secret', async () => {
  const section = await preview({ [FILE]: compose('user: nobody') });
  expect(section?.markdown.match(/^[~+-] (?:re)?create \w+/gm)).toEqual(['~ recreate web']);
  expect((await preview({ [FILE]: `${compose()}# comment\n` }))?.description).toBe('Plan: 1 stack unchanged');
});

it('reports the position of an error', async () => {
  expect((await preview({ [FILE]: compose('usr: a') }))?.markdown).toContain(`${FILE}:3:`);
  expect((await preview({ [FILE]: 'services:\n  web: [\n' }))?.markdown).toContain(`${FILE}:3:`);
});

it.each<[string, () => Record<string, string>]>([
  ['a git include', () => ({ [FILE]: compose('', `include: ["http://${address}/a.git"]`) })],
  ['an OCI include', () => ({ [FILE]: compose('', `include: ["oci://${address}/a:1"]`) })],
  [
    'a nested, interpolated extends',
    () => ({
      [FILE]: compose('', 'include: [more.yaml]'),
      [`${FOLDER}/more.yaml`]: 'services: { a: { extends: { file: $URL, service: a } } }',
      [`${FOLDER}/stack.yaml`]: stackFile(`URL: "http://${address}/a.git"`),
    }),
  ],
  ['traces', () => ({ [`${FOLDER}/stack.yaml`]: stackFile(`OTEL_EXPORTER_OTLP_ENDPOINT: "http://${address}"`) })],
  ['an absolute env file', () => ({ [FILE]: compose(`env_file: ${canaryFile}`) })],
  ['an env file of a disabled service', () => ({ [FILE]: compose(`profiles: [off], env_file: ${canaryFile}`) })],
])('does not follow %s', async (_, build) => {
  expect((await preview(build()))?.description).toBe('Plan: 1 stack not previewed');
});

it('does not follow a link to the host', async () => {
  const link = join(fleet.clone, FOLDER, 'linked.env');
  symlinkSync(canaryFile, link);
  const section = await preview({ [FILE]: compose('env_file: linked.env') });
  rmSync(link);
  expect(section?.description).toBe('Plan: 1 stack not previewed');
});

it('shows the plan on Gitea, and the result after a squash', { tags: 'release-only' }, async () => {
  const gitea = await startGitea();
  onTestFinished(() => gitea.stop());
  const owner = await gitea.createUser('owner');
  const repository = await gitea.createRepository(owner, 'fleet');
  const push = (refspec: string) => fleet.git(fleet.clone, 'push', '-q', repository.urlFor(owner), refspec);
  push(`${base}:refs/heads/main`);
  fleet.git(fleet.clone, 'reset', '-q', '--hard', base);
  writeFileSync(join(fleet.clone, FILE), compose('user: "1000"'));
  fleet.git(fleet.clone, 'commit', '-q', '-a', '-m', 'Drop root');
  push('HEAD:refs/heads/change');
  const head = fleet.git(fleet.clone, 'rev-parse', 'HEAD');
  const number = await repository.openPullRequest('change');

  const tokenFile = join(fleet.dir, 'token');
  writeFileSync(tokenFile, owner.token, { mode: 0o600 });
  const forge = { kind: 'gitea', tokenFile };
  const sources = [{ url: repository.url, username: owner.name, passwordFile: tokenFile, forge }];
  const config = join(fleet.dir, 'controller.yaml');
  writeFileSync(config, JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', sources }));
  const args = ['run', '--config', config, '--state', fleet.state, '--settle', '1s', '--poll', '1s'];
  const controller = spawn(process.execPath, [PROGRAM, ...args], { stdio: ['ignore', 'ignore', 'inherit'] });
  const closed = once(controller, 'close');
  onTestFinished(async () => {
    controller.kill('SIGKILL');
    await closed;
  });
  const waitForStatus = (expected: string) =>
    until(
      () => repository.listStatuses(head),
      ([status]) => status?.state === 'success' && status.description.includes(expected),
    );

  await waitForStatus('Plan: 1 stack to change');
  expect(await repository.listComments(number)).toMatchObject([{ body: expect.stringContaining('user: + 1000') }]);
  await repository.merge(number, 'squash');
  await waitForStatus('Deploy: 1 stack succeeded');
  expect(await repository.listComments(number)).toMatchObject([{ body: expect.stringContaining('| succeeded |') }]);
});
