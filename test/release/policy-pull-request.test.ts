// Sets up trust, changes the policy and replaces lost keys through pull requests into a protected branch on real Gitea.
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type SignerName, SigningFixture } from '../cli/signing-fixture.ts';
import { type Gitea, type GiteaRepository, MERGE_STYLES, type MergeStyle, startGitea } from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const people = new SigningFixture();
let gitea: Gitea;
let repository: GiteaRepository;
let token: string;
beforeAll(async () => {
  gitea = await startGitea();
  const owner = await gitea.createUser('owner');
  token = owner.token;
  repository = await gitea.createRepository(owner, 'fleet');
  people.git('remote', 'add', 'origin', repository.urlFor(owner));
  people.commitFile('README.md', 'a fleet\n');
  people.git('push', '-q', '-u', 'origin', 'main');
  await repository.protect();
  writeFileSync(people.file('token'), token);
  writeFileSync(people.file('revoked'), '');
});
afterAll(async () => {
  await gitea?.stop();
  people.close();
});

async function windlass(...argv: readonly string[]): Promise<Record<string, unknown>> {
  const options = { cwd: people.fleet, env: { ...people.env, WINDLASS_FORGE_TOKEN: token } };
  const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, ...argv, '-o', 'json'], options);
  return JSON.parse(stdout) as Record<string, unknown>;
}

function signAs(name: SignerName, flag: '--pr' | '--push'): Promise<Record<string, unknown>> {
  people.signAs(name);
  return windlass('trust', 'policy', 'sign', flag, '--yes');
}

async function merge({ pullRequest }: Record<string, unknown>, style: MergeStyle): Promise<void> {
  await repository.merge(Number(String(pullRequest).split('/').at(-1)), style);
  people.git('switch', '-q', 'main');
  people.git('pull', '-q', '--ff-only');
}

async function initialise(...names: readonly SignerName[]): Promise<void> {
  const admins = names.flatMap((name) => ['--admin', `${name}=${people.file(`${name}.pub`)}`]);
  const result = await windlass('trust', 'init', ...admins, '--pr');
  await merge(result, 'squash');
  const config = {
    apiVersion: 'windlass/v1',
    kind: 'Controller',
    sources: [{ url: repository.url, ref: 'main', username: 'owner', passwordFile: people.file('token') }],
    trust: { ...(result['trust'] as object), revokedFile: people.file('revoked') },
  };
  writeFileSync(people.file('windlass.yaml'), JSON.stringify(config));
}

async function publishVersion(style: MergeStyle, first: SignerName, second: SignerName, edit = (text: string) => text) {
  const path = String((await windlass('trust', 'policy', 'new'))['path']);
  writeFileSync(people.pathInClone(path), edit(people.read(path)));
  const proposal = await signAs(first, '--pr');
  await signAs(second, '--push');
  await merge(proposal, style);
}

const readStatus = (state = 'state') =>
  windlass('trust', 'status', '--config', people.file('windlass.yaml'), '--state', people.file(state));

it('keeps a working anchor and policy under every merge style, and after the loss of keys', async () => {
  people.git('switch', '-qc', 'setup');
  people.commitFile('keys.txt', 'an earlier commit that the squash replaces\n');
  await initialise('anna', 'bert', 'cleo');
  expect(await readStatus()).toMatchObject({ descendsFromGenesis: true, policy: { version: 1 } });
  for (const style of MERGE_STYLES) await publishVersion(style, 'anna', 'bert');
  expect(await readStatus('new-state')).toMatchObject({ policy: { version: MERGE_STYLES.length + 1 }, drift: null });

  // Cleo loses her key, and the other two admins replace it.
  people.sshKey('cleo2');
  writeFileSync(people.file('revoked'), `${people.publicKey('cleo')}\n`);
  await publishVersion('squash', 'anna', 'bert', (text) =>
    text.replace(people.publicKey('cleo'), people.publicKey('cleo2')),
  );
  expect(await readStatus()).toMatchObject({ policy: { version: MERGE_STYLES.length + 2 }, drift: null });

  // Only Anna is left, so she starts a new policy on the same controller.
  people.git('switch', '-qc', 'restart');
  people.git('rm', '-rq', 'trust');
  people.git('commit', '-qm', 'Remove the old policy');
  await initialise('anna');
  expect(await readStatus()).toMatchObject({ policy: { version: 1, admins: { members: ['anna'] } }, drift: null });
});
