// The GitHub and GitLab adapters against their doubles: the contract, and what only these two forges do.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connectForge } from '../../../src/bootstrap/forge.ts';
import { describeForgeContract } from './forge-contract.ts';
import type { ForgeDouble } from './forge-double.ts';
import { GitHubDouble } from './github-double.ts';
import { GitLabDouble } from './gitlab-double.ts';

const github = new GitHubDouble();
const gitlab = new GitLabDouble();
beforeAll(() => Promise.all([github.start(), gitlab.start()]));
afterAll(() => Promise.all([github.server.stop(), gitlab.server.stop()]));

describeForgeContract('GitHub', () => github);
describeForgeContract('GitLab', () => gitlab);

const connect = (double: ForgeDouble, env: Record<string, string>, credential: string | null = null) =>
  connectForge(`${double.url}/${double.repository}.git`, { env, readCredential: async () => credential });

describe.each([
  ['GitHub', github, 'GH_ENTERPRISE_TOKEN'],
  ['GitLab', gitlab, 'GITLAB_TOKEN'],
])('%s', (_name, double, variable) => {
  it('is polled with conditional requests', async () => {
    const forge = await double.open('bot');
    await double.openPullRequest('polled', 'idle');
    const first = await forge.listOpenPullRequests('idle');
    expect(await forge.listOpenPullRequests('idle')).toEqual(first);
    expect(double.server.requests.at(-1)?.status).toBe(304);
    await double.openPullRequest('polled-too', 'idle');
    expect(await forge.listOpenPullRequests('idle')).toHaveLength(2);
  });

  it('finds its comment behind a page that was full and last', async () => {
    const forge = await double.open('bot');
    const number = await double.openPullRequest('busy');
    for (let index = 0; index < 100; index += 1) await double.addComment(number, `comment ${index}`);
    expect(await forge.upsertComment(number, 'windlass', 'first')).toBe('created');
    expect(await forge.upsertComment(number, 'windlass', 'second')).toBe('updated');
  });

  it('finds a merge into a branch other than the default one', async () => {
    const number = await double.openPullRequest('hotfix', 'production');
    const commit = await double.merge(number, 'squash');
    expect(await (await double.open('bot')).findMergedPullRequests(commit)).toMatchObject([{ number }]);
  });

  it('is detected from a remote without a token being sent', async () => {
    const before = double.server.requests.length;
    const connection = await connect(double, { WINDLASS_FORGE_TOKEN: 'token-of-bot' }, 'token-of-reader');
    expect(connection).toMatchObject({ kind: double.kind, webUrl: `${double.url}/${double.repository}` });
    expect(double.server.requests.slice(before).filter(({ headers }) => headers.authorization)).toEqual([]);
    expect(await connection?.forge?.checkAccess()).toMatchObject({ user: 'bot' });
  });

  it('gets a token only if it is set for this host and protocol', async () => {
    const env = (host: string) => ({ [variable]: 'token-of-bot', GH_HOST: host, GITLAB_HOST: host });
    for (const host of ['', 'other.example.test', new URL(double.url).host])
      expect((await connect(double, env(host)))?.forge).toBeNull();
    expect((await connect(double, env(double.url)))?.forge).toMatchObject({ kind: double.kind });
  });

  it("falls back to git's credential, and never gets a token for github.com", async () => {
    const env = { GH_TOKEN: 'token-of-bot', GITHUB_TOKEN: 'token-of-bot' };
    expect((await connect(double, env))?.forge).toBeNull();
    const connection = await connect(double, env, 'token-of-reader');
    expect(await connection?.forge?.checkAccess()).toMatchObject({ user: 'reader' });
  });
});

it("names a GitHub App's user, and does not take its empty permissions for a refusal", async () => {
  expect(await (await github.open('anonymous')).checkAccess()).toEqual({ user: 'bot', canWrite: null });
});

it('sets no GitLab status on a commit that is on no branch', async () => {
  const commit = await gitlab.pushBranch('squashed');
  await gitlab.merge(await gitlab.openPullRequest('squashed'), 'squash');
  await (await gitlab.open('bot')).setCommitStatus(commit, { context: 'windlass', state: 'success', description: '' });
  expect(await gitlab.listStatuses(commit)).toEqual([]);
});

it('accepts that GitLab cannot change the link of a pending status', async () => {
  const commit = await gitlab.pushBranch('relinked');
  const forge = await gitlab.open('bot');
  for (const url of ['https://example.test/1', 'https://example.test/2'])
    await forge.setCommitStatus(commit, { context: 'windlass', state: 'pending', description: '', url });
  expect(await gitlab.listStatuses(commit)).toMatchObject([{ state: 'pending', url: 'https://example.test/1' }]);
});

describe('a GitLab status', () => {
  const open = async (branch: string) => {
    const sha = await gitlab.pushBranch(branch);
    const pullRequest = await gitlab.openPullRequest(branch);
    const forge = await gitlab.open('bot');
    const set = (state: 'failure' | 'success' = 'failure') =>
      forge.setCommitStatus(sha, { context: 'windlass', state, description: state, pullRequest });
    return {
      sha,
      set,
      head: `refs/merge-requests/${pullRequest}/head`,
      merge: `refs/merge-requests/${pullRequest}/merge`,
    };
  };

  it('goes once into each head pipeline, and not into a newer one of the branch', async () => {
    const { sha, set, head } = await open('pipelines');
    for (const _ of [1, 2]) {
      const ids = [gitlab.startPipeline({ sha, ref: head }), gitlab.startPipeline({ sha, ref: 'pipelines' })];
      await set();
      await set();
      expect(ids.map((id) => gitlab.listInPipeline(id))).toEqual([['windlass: failed'], []]);
    }
  });

  it('takes another name beside a CI job that has its own', async () => {
    const { sha, set, head } = await open('same-name');
    const id = gitlab.startPipeline({ sha, ref: head, jobs: ['windlass'] });
    for (const state of ['failure', 'failure', 'success'] as const) await set(state);
    expect(gitlab.listInPipeline(id)).toEqual(['windlass (controller): failed', 'windlass (controller): success']);
  });

  it("goes into a merged results pipeline, but not into an earlier push's or a fork's", async () => {
    const { sha, set, head, merge } = await open('merged-results');
    const [base, earlier] = ['a'.repeat(40), 'b'.repeat(40)];
    for (const [pipeline, expected] of [
      [{ sha: earlier, ref: head }, []],
      [{ sha: 'c'.repeat(40), ref: merge, parents: [base, earlier] }, []],
      [{ sha, ref: head, project_id: 1 }, []],
      [{ sha: 'd'.repeat(40), ref: merge, parents: [base, sha] }, ['windlass: failed']],
    ] as const) {
      const id = gitlab.startPipeline(pipeline);
      await set();
      expect(gitlab.listInPipeline(id)).toEqual(expected);
    }
  });
});

it('connects to no forge for a local remote, and rejects invalid variables', async () => {
  expect(await connectForge('/srv/fleet.git', { env: {}, readCredential: async () => null })).toBeNull();
  for (const env of [{ WINDLASS_FORGE: 'bitbucket' }, { WINDLASS_FORGE_URL: 'no-scheme' }])
    await expect(connect(github, env)).rejects.toMatchObject({ name: 'UsageError' });
});
