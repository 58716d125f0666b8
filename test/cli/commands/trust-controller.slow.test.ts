// Tests that a controller, using its own configuration, accepts the statements that users sign in a clone.
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { PROGRAM } from '../../program.ts';
import { SigningFixture } from '../signing-fixture.ts';

const exec = promisify(execFile);
const people = new SigningFixture();
afterAll(() => people.close());

beforeAll(async () => {
  people.commitFile('stacks/shop/compose.yaml', 'services: { web: { image: "nginx:1" } }\n', 'Begin');
  people.signAs('anna');
  const admins = (['anna', 'bert', 'cleo'] as const).flatMap((name) => [
    '--admin',
    `${name}=${people.file(`${name}.pub`)}`,
  ]);
  const { out } = await people.windlass(['trust', 'init', ...admins]);
  writeFileSync(people.file('windlass.yaml'), `apiVersion: windlass/v1\nkind: Controller\n${out}`);
});

async function controller(...argv: readonly string[]): Promise<Record<string, unknown>> {
  const flags = [
    '--config',
    people.file('windlass.yaml'),
    '--source',
    people.fleet,
    '--state',
    join(people.folder, 'state'),
  ];
  const { stdout } = await exec(process.execPath, [PROGRAM, ...argv, ...flags, '-o', 'json'], { env: people.env });
  return JSON.parse(stdout) as Record<string, unknown>;
}

it('the controller accepts the printed anchor and counts approvals by commit and by tag', async () => {
  // Signatures made before the controller accepts its first commit do not count.
  await controller('trust', 'accept', people.git('rev-parse', 'HEAD'));
  const request = await people.runAs(
    'anna',
    'request',
    'purge',
    'shop',
    '--volumes',
    'all',
    '--reason',
    'closed',
    '--id',
    'one',
  );
  expect(request.code).toBe(0);
  expect(await controller('requests', 'one')).toMatchObject({ evaluation: { state: 'awaitingApprovals', missing: 2 } });
  await people.runAs('bert', 'approve', 'one');
  await people.runAs('cleo', 'approve', 'one', '--tag');
  expect(await controller('requests', 'one')).toMatchObject({
    evaluation: { state: 'ready', requester: { principal: 'anna' }, subject: request.json['sha256'] },
  });
}, 60_000);

it("the real process signs in the current clone with the user's environment", async () => {
  await people.runAs('anna', 'request', 'purge', 'shop', '--volumes', 'all', '--reason', 'again', '--id', 'two');
  people.signAs('bert');
  // Variables that would redirect git to another repository must not be passed on.
  const env = { ...people.env, GIT_DIR: '/nowhere', GIT_AUTHOR_DATE: '2001-01-01T00:00:00Z' };
  const { stdout } = await exec(process.execPath, [PROGRAM, 'approve', 'two', '--yes', '-o', 'json'], {
    env,
    cwd: people.fleet,
  });
  expect(JSON.parse(stdout)).toMatchObject({ id: 'two', principal: 'bert', counts: true, missing: 1 });
  expect(people.tryGit('verify-commit', 'HEAD')).toBe(0);
}, 60_000);
