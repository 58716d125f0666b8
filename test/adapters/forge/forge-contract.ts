// What every forge adapter must do. It runs against the GitHub and GitLab doubles, and against a real Gitea.
import { describe, expect, it } from 'vitest';
import { redactor } from '../../../src/adapters/process/redact.ts';
import type { Forge } from '../../../src/ports/forge.ts';

/** `anonymous` has the bot's rights, but may not read its own user. `outsider` may not see the repository. */
export type TokenKind = 'bot' | 'anonymous' | 'reader' | 'outsider' | 'revoked';

/** One repository with the branches `main` and `staging`. People act in it as `alice`. */
export interface ForgeHarness {
  /** More than fit on one page. */
  readonly manyPullRequests: number;
  readonly mergeStyles: readonly string[];
  open(token: TokenKind): Promise<Forge>;
  /** Creates a branch with one commit on top of `main`, and returns that commit. */
  pushBranch(name: string): Promise<string>;
  openPullRequest(branch: string, base?: string): Promise<number>;
  openForkPullRequest(): Promise<number>;
  close(number: number): Promise<void>;
  /** Returns the new tip of `main`. */
  merge(number: number, style: string): Promise<string>;
  addComment(number: number, body: string): Promise<void>;
  deleteComment(id: number): Promise<void>;
  listComments(number: number): Promise<readonly { id: number; author: string; body: string }[]>;
  /** Every status that was created, oldest first, with GitHub's names for the states. */
  listStatuses(commit: string): Promise<readonly { state: string; description: string }[]>;
}

export function describeForgeContract(name: string, getHarness: () => ForgeHarness): void {
  let branches = 0;
  async function arrange(token: TokenKind = 'bot') {
    const harness = getHarness();
    const branch = `change/${++branches}`;
    const commit = await harness.pushBranch(branch);
    const number = await harness.openPullRequest(branch);
    return { harness, branch, commit, number, forge: await harness.open(token) };
  }

  describe(`${name}: pull requests`, () => {
    it('describes an open one', async () => {
      const { forge, branch, commit, number } = await arrange();
      const pullRequest = await forge.getPullRequest(number);
      expect(pullRequest).toEqual({
        number,
        title: branch,
        author: 'alice',
        state: 'open',
        headCommit: commit,
        headRef: `refs/${forge.kind === 'gitlab' ? 'merge-requests' : 'pull'}/${number}/head`,
        headBranch: branch,
        baseBranch: 'main',
        isFork: false,
        mergeCommit: null,
        url: expect.stringMatching(new RegExp(`^http.*/${forge.repository}/.*/${number}$`)),
      });
      expect(await forge.listOpenPullRequests('main')).toContainEqual(pullRequest);
      expect(await forge.findMergedPullRequests(commit)).toEqual([]);
      expect(await forge.getPullRequest(99_999)).toBeNull();
    });

    it('lists every page of one base branch, newest first, without closed ones', async () => {
      const { harness, forge } = await arrange();
      const numbers: number[] = [];
      for (let index = 0; index <= harness.manyPullRequests; index += 1) {
        await harness.pushBranch(`many/${index}`);
        numbers.unshift(await harness.openPullRequest(`many/${index}`, 'staging'));
      }
      const closed = numbers.pop()!;
      await harness.close(closed);
      expect((await forge.listOpenPullRequests('staging')).map(({ number }) => number)).toEqual(numbers);
      expect(await forge.getPullRequest(closed)).toMatchObject({ state: 'closed', mergeCommit: null });
    });

    it('marks one from a fork', async () => {
      const number = await getHarness().openForkPullRequest();
      const forge = await getHarness().open('bot');
      expect(await forge.listOpenPullRequests('main')).toContainEqual(
        expect.objectContaining({ number, isFork: true }),
      );
    });

    it('finds the one that a commit merged, under every merge style', async () => {
      for (const style of getHarness().mergeStyles) {
        const { harness, forge, number, branch, commit } = await arrange();
        const mergeCommit = await harness.merge(number, style);
        expect(await forge.findMergedPullRequests(mergeCommit), style).toMatchObject([
          { number, state: 'merged', mergeCommit, headCommit: commit, headBranch: branch, isFork: false },
        ]);
        expect(await forge.upsertComment(number, 'windlass', 'deployed')).toBe('created');
      }
      expect(await (await getHarness().open('bot')).findMergedPullRequests('1'.repeat(40))).toEqual([]);
    });

    it('creates one, and returns it again on a rerun', async () => {
      const headCommit = await getHarness().pushBranch('windlass/restore');
      const forge = await getHarness().open('bot');
      const request = { headBranch: 'windlass/restore', baseBranch: 'main', title: 'Restore shop', body: 'Why' };
      const created = await forge.createPullRequest(request);
      expect(created).toMatchObject({ headCommit, title: 'Restore shop', author: 'bot', state: 'open' });
      expect(await forge.createPullRequest(request)).toEqual(created);
      await expect(forge.createPullRequest({ ...request, headBranch: 'absent' })).rejects.toMatchObject({
        code: expect.stringMatching(/^FORGE_(REFUSED|DENIED)$/),
      });
    });
  });

  describe(`${name}: comments`, () => {
    it.each(['bot', 'anonymous'] as const)('keeps one across restarts, with the %s token', async (token) => {
      const { harness, forge, number } = await arrange(token);
      await harness.addComment(number, '<!-- windlass -->\n\nforged');
      expect(await forge.upsertComment(number, 'windlass', 'first\n')).toBe('created');
      expect(await forge.upsertComment(number, 'windlass', 'first\n')).toBe('unchanged');
      const [, first] = await harness.listComments(number);
      expect(await (await harness.open(token)).upsertComment(number, 'windlass', 'second')).toBe('updated');
      expect(await harness.listComments(number)).toMatchObject([
        { author: 'alice', body: '<!-- windlass -->\n\nforged' },
        { id: first!.id, author: 'bot', body: '<!-- windlass -->\n\nsecond' },
      ]);
    });

    it('writes a deleted one again', async () => {
      const { harness, forge, number } = await arrange();
      await forge.upsertComment(number, 'windlass', 'plan');
      await forge.upsertComment(number, 'windlass', 'plan');
      await harness.deleteComment((await harness.listComments(number))[0]!.id);
      expect(await forge.upsertComment(number, 'windlass', 'plan')).toBe('created');
      expect(await harness.listComments(number)).toHaveLength(1);
    });

    it('keeps one for each marker, also under simultaneous calls', async () => {
      const { forge, number } = await arrange();
      const markers = ['windlass:prod', 'windlass', 'windlass'];
      const outcomes = await Promise.all(markers.map((marker) => forge.upsertComment(number, marker, 'plan')));
      expect(outcomes).toEqual(['created', 'created', 'unchanged']);
    });

    it('redacts secrets and truncates between characters', async () => {
      const { harness, forge, number } = await arrange();
      redactor.add('a-secret-in-a-comment');
      await forge.upsertComment(number, 'windlass', `a-secret-in-a-comment ${'€🚀'.repeat(30_000)}`);
      const { body } = (await harness.listComments(number))[0]!;
      expect(body.replace(/[€🚀]+/gu, '€')).toBe('<!-- windlass -->\n\n[redacted] €...');
      expect(Buffer.byteLength(body)).toBeLessThanOrEqual(65_536);
    });
  });

  describe(`${name}: commit statuses`, () => {
    it('sets each state, and does not repeat an unchanged one', async () => {
      const { harness, forge, commit } = await arrange();
      for (const state of ['pending', 'failure', 'pending', 'success'] as const) {
        const status = { context: 'windlass', state, description: `is ${state}`, url: 'https://example.test/1' };
        await forge.setCommitStatus(commit, status);
        const created = await harness.listStatuses(commit);
        expect(created.at(-1)?.state).toBe(state);
        await (await harness.open('bot')).setCommitStatus(commit, status);
        expect(await harness.listStatuses(commit)).toEqual(created);
      }
    });

    it('accepts a second pending status and any description', async () => {
      const { harness, forge, commit } = await arrange();
      for (const description of ['waiting for 2', 'waiting for 1'])
        await forge.setCommitStatus(commit, { context: 'windlass', state: 'pending', description });
      expect((await harness.listStatuses(commit)).at(-1)?.description).not.toBe('waiting for 2');
      const description = `🚀\n${'x'.repeat(300)}`;
      await forge.setCommitStatus(commit, { context: 'windlass', state: 'success', description });
      expect((await harness.listStatuses(commit)).at(-1)?.description).toBe(`? ${'x'.repeat(132)}...`);
    });
  });

  describe(`${name}: access`, () => {
    it('reports who the token is and whether it may write', async () => {
      const { harness, forge, commit } = await arrange('reader');
      expect(await (await harness.open('bot')).checkAccess()).toEqual({ user: 'bot', canWrite: true });
      expect(await forge.checkAccess()).toEqual({ user: 'reader', canWrite: false });
      await expect(
        forge.setCommitStatus(commit, { context: 'windlass', state: 'success', description: '' }),
      ).rejects.toMatchObject({ code: 'FORGE_DENIED', data: { status: 403 } });
    });

    it.each([
      ['revoked', 401],
      ['outsider', 404],
    ] as const)('does not take what the %s token cannot read for absent', async (token, status) => {
      const forge = await getHarness().open(token);
      const denied = { code: 'FORGE_DENIED', data: { status } };
      await expect(forge.checkAccess()).rejects.toMatchObject(denied);
      await expect(forge.listOpenPullRequests('main')).rejects.toMatchObject(denied);
      await expect(forge.getPullRequest(1)).rejects.toMatchObject(denied);
      await expect(forge.findMergedPullRequests('1'.repeat(40))).rejects.toMatchObject(denied);
    });
  });
}
