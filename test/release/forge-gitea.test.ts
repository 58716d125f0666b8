// The forge contract, detection and `windlass doctor` against a real Gitea.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { connectForge } from '../../src/bootstrap/forge.ts';
import { describeForgeContract, type ForgeHarness, type TokenKind } from '../adapters/forge/forge-contract.ts';
import {
  type Gitea,
  type GiteaRepository,
  type GiteaUser,
  MERGE_STYLES,
  type MergeStyle,
  startGitea,
} from '../gitea.ts';
import { PROGRAM } from '../program.ts';

const folder = mkdtempSync(join(tmpdir(), 'wlt-forge-gitea-'));
const run = promisify(execFile);
let gitea: Gitea;
let repository: GiteaRepository;
let reader: GiteaUser;
let tokens: Record<TokenKind, string>;
let files = 0;

async function commitFile(fields: { branch?: string; new_branch?: string }, path = repository.path, user?: GiteaUser) {
  const body = { ...fields, content: Buffer.from('text\n').toString('base64') };
  const file = `/contents/file-${++files}`;
  type Created = { commit: { sha: string } };
  const created = await (user
    ? gitea.api<Created>(user, 'POST', `/repos/${path}${file}`, body)
    : repository.api<Created>('POST', file, body));
  return created.commit.sha;
}

beforeAll(async () => {
  gitea = await startGitea();
  const alice = await gitea.createUser('alice');
  // These are the scopes that docs/reference/pull-requests.md asks for.
  const bot = await gitea.createUser('bot', ['write:repository', 'write:issue', 'read:user']);
  reader = await gitea.createUser('reader');
  tokens = {
    bot: bot.token,
    anonymous: await gitea.createToken('bot', ['write:repository', 'write:issue']),
    reader: reader.token,
    outsider: (await gitea.createUser('outsider')).token,
    revoked: 'f'.repeat(40),
  };
  repository = await gitea.createRepository(alice, 'fleet', [bot]);
  await repository.addCollaborator(reader, 'read');
  await commitFile({});
  await harness.pushBranch('staging');
  await repository.protect();
});

afterAll(async () => {
  await gitea?.stop();
  rmSync(folder, { recursive: true });
});

const harness: ForgeHarness = {
  manyPullRequests: 6,
  mergeStyles: MERGE_STYLES,
  async open(token) {
    const env = { GITEA_TOKEN: tokens[token], GITEA_INSTANCE_URL: repository.url };
    return (await connectForge(repository.url, { env, readCredential: async () => null }))!.forge!;
  },
  pushBranch: (name) => commitFile({ branch: 'main', new_branch: name }),
  openPullRequest: (branch, base = 'main') => repository.openPullRequest(branch, { base }),
  async openForkPullRequest() {
    await repository.api('POST', '/forks', {}, reader);
    await commitFile({ branch: 'main', new_branch: 'patch' }, 'reader/fleet', reader);
    return repository.openPullRequest('reader:patch', { user: reader });
  },
  close: (number) => repository.api('PATCH', `/pulls/${number}`, { state: 'closed' }),
  merge: (number, style) => repository.merge(number, style as MergeStyle),
  addComment: (number, body) => repository.api('POST', `/issues/${number}/comments`, { body }),
  deleteComment: (id) => repository.api('DELETE', `/issues/comments/${id}`),
  listComments: (number) => repository.listComments(number),
  async listStatuses(commit) {
    type Status = { id: number; status: string; description: string };
    const statuses = await repository.api<Status[]>('GET', `/commits/${commit}/statuses`);
    return statuses.sort((a, b) => a.id - b.id).map(({ status, description }) => ({ state: status, description }));
  },
};

describeForgeContract('Gitea', () => harness);

it('counts an AGit pull request from a reader as a fork', async () => {
  const env = { PATH: process.env['PATH'], HOME: folder };
  const git = (...args: string[]) => run('git', args, { cwd: folder, env });
  await git('clone', repository.urlFor(reader), 'clone');
  await git(
    '-C',
    'clone',
    '-c',
    'user.name=r',
    '-c',
    `user.email=${reader.email}`,
    'commit',
    '--allow-empty',
    '-m',
    'AGit',
  );
  await git('-C', 'clone', 'push', 'origin', 'HEAD:refs/for/main/topic');
  const forge = await harness.open('bot');
  const [newest] = await forge.listOpenPullRequests('main');
  expect(newest).toMatchObject({ title: 'AGit', isFork: true });
  expect(await forge.getPullRequest(newest!.number)).toMatchObject({ isFork: true });
});

it('opens a pull request right after the first push to a repository', async () => {
  const url = (await gitea.createRepository(reader, 'new')).urlFor(reader);
  const { forge } = (await connectForge(url, { env: {}, readCredential: async () => null }))!;
  const identity = ['-c', 'user.name=r', '-c', `user.email=${reader.email}`];
  const git = (...args: string[]) =>
    run('git', [...identity, ...args], { cwd: join(folder, 'new'), env: { PATH: process.env['PATH'], HOME: folder } });
  mkdirSync(join(folder, 'new'));
  await git('init');
  for (const message of ['one', 'two']) await git('commit', '--allow-empty', '-m', message);

  // The request starts before the push ends, so Gitea cannot have recorded that push yet.
  const [created] = await Promise.all([
    forge!.createPullRequest({ headBranch: 'setup', baseBranch: 'main', title: 'Set up', body: '' }),
    git('push', url, 'HEAD~:refs/heads/main', 'HEAD:refs/heads/setup'),
  ]);
  expect(created).toMatchObject({ headBranch: 'setup', state: 'open' });
});

it("uses the token in a remote's URL", async () => {
  const connection = await connectForge(repository.urlFor(reader), { env: {}, readCredential: async () => null });
  expect(connection?.webUrl).toBe(`${gitea.url}/alice/fleet`);
  expect(await connection?.forge?.checkAccess()).toMatchObject({ user: 'reader' });
});

it.each([
  ['bot', true],
  ['reader', false],
  ['revoked', false],
] as const)('doctor checks the %s token', async (token, ok) => {
  const [config, tokenFile] = [join(folder, 'windlass.yaml'), join(folder, 'token')];
  const source = { url: repository.url, passwordFile: tokenFile, forge: { kind: 'gitea', tokenFile } };
  writeFileSync(tokenFile, tokens[token], { mode: 0o600 });
  writeFileSync(config, JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Controller', sources: [source] }));
  const args = [PROGRAM, 'doctor', '--config', config, '--state', join(folder, 'state'), '-o', 'json'];
  const { stdout } = await run(process.execPath, args).catch((error: { stdout: string }) => error);
  expect(JSON.parse(stdout)).toContainEqual(expect.objectContaining({ check: 'forge', ok }));
  expect(stdout).not.toContain(tokens[token]);
});
