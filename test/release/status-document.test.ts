// Publishes the status document to a real Gitea with a protected branch, and reads it on a machine without settings.
import { execFile, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { SigningFixture } from '../cli/signing-fixture.ts';
import { type Gitea, startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const STACK = 'wlt-status-document';
const COMPOSE = `services:
  app: { image: "windlass-test/busybox:1", command: [sleep, "999"], stop_signal: SIGKILL, network_mode: none, volumes: ["data:/data"] }
volumes: { data: {} }
`;

const people = new SigningFixture();
let gitea: Gitea | undefined;

function windlass(cwd: string, env: NodeJS.ProcessEnv, args: readonly string[]) {
  return new Promise<{ code: unknown; out: string; err: string }>((resolve) =>
    execFile(process.execPath, [PROGRAM, ...args], { cwd, env }, (error, out, err) =>
      resolve({ code: error?.code ?? 0, out, err }),
    ),
  );
}
async function onHost(...args: string[]): Promise<string> {
  const result = await windlass(people.folder, process.env, args);
  expect(result, result.err).toMatchObject({ code: 0 });
  return result.out.trim();
}
// Root has a fixed default state directory, which a test must not touch.
const onLaptop = (...args: string[]) =>
  windlass(people.fleet, { ...people.env, WINDLASS_STATE: people.file('laptop') }, args);

beforeAll(async () => {
  gitea = await startGitea();
});
afterAll(async () => {
  await gitea?.stop();
  const docker = (...args: string[]) =>
    spawnSync('docker', args, { encoding: 'utf8' }).stdout.split('\n').filter(Boolean);
  for (const id of docker('ps', '-aq', '--filter', `name=${STACK}`)) docker('rm', '-fv', id);
  for (const name of docker('volume', 'ls', '-q', '--filter', `name=${STACK}`)) docker('volume', 'rm', name);
  people.close();
});

it('shows archives and the outcome of a restore in a clone', async () => {
  const user = await gitea!.createUser('ops');
  const repository = await gitea!.createRepository(user, 'fleet');
  writeFileSync(people.file('read-token'), await gitea!.createToken('ops', ['read:repository']));
  writeFileSync(people.file('write-token'), await gitea!.createToken('ops', ['write:repository']));
  people.commitFile(`${STACK}/compose.yaml`, COMPOSE);
  people.signAs('anna');
  const anchor = await people.windlass(['trust', 'init', '--admin', `anna=${people.file('anna.pub')}`]);
  const source = { url: repository.url, passwordFile: 'read-token', status: { passwordFile: 'write-token' } };
  const settings = `state: state\nreconcile: { settle: 1s }\nsources: [${JSON.stringify(source)}]\n`;
  writeFileSync(people.file('windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${settings}${anchor.out}`);
  people.git('remote', 'add', 'origin', repository.urlFor(user));
  people.git('push', '-q', '--tags', 'origin', 'main');

  await onHost('reconcile', '--all');
  const archive = await onHost('backup', STACK);
  const listed = await onLaptop('backups', 'list', '-o', 'json');
  expect(JSON.parse(listed.out), listed.err).toMatchObject([{ id: archive, stack: STACK, kind: 'archive' }]);

  for (const command of [
    ['request', 'restore', STACK, '--archive', archive, '--reason', 'a test', '--id', 'back'],
    ['approve', 'back'],
  ])
    await people.runAs('anna', ...command);
  people.git('push', '-q', '--tags', 'origin', 'main');
  await repository.protect();
  expect(JSON.parse((await onLaptop('requests', 'back', '-o', 'json')).out)).toMatchObject({ state: 'unknown' });

  await onHost('run', '--once');
  expect(JSON.parse((await onLaptop('requests', 'back', '-o', 'json')).out)).toMatchObject({
    state: 'succeeded',
    requester: 'anna',
    archive: { id: archive, stacks: [STACK], uncovered: [], drilledAtMs: null },
    discards: [{ kind: 'volume', name: `${STACK}_data` }],
  });
  const receipt = await onLaptop('requests', 'back', '--receipt');
  expect(JSON.parse(receipt.out)).toEqual(JSON.parse(await onHost('requests', 'back', '--receipt')));
  expect(JSON.parse((await onLaptop('check', '-o', 'json')).out)).toMatchObject({
    requests: [{ id: 'back', state: 'succeeded' }],
  });
  const checks = JSON.parse((await windlass(people.folder, process.env, ['doctor', '-o', 'json'])).out);
  expect(checks).toContainEqual(expect.objectContaining({ check: 'status', ok: true }));
});
