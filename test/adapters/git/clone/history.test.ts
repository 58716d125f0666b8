// Tests file history, parents and merge bases in the operator's clone.
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { openClone } from '../../../../src/adapters/git/clone/clone.ts';
import { type RunInput, run } from '../../../../src/adapters/process/run.ts';

const folder = mkdtempSync(join(tmpdir(), 'wlt-history-'));
beforeEach(() => void mkdirSync(folder, { recursive: true }));
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const env = {
  PATH: process.env['PATH'] ?? '',
  HOME: folder,
  GIT_CONFIG_NOSYSTEM: '1',
  GIT_AUTHOR_NAME: 'W',
  GIT_AUTHOR_EMAIL: 'w@example.org',
  GIT_COMMITTER_NAME: 'W',
  GIT_COMMITTER_EMAIL: 'w@example.org',
};
const git = (...args: string[]): string =>
  execFileSync('git', args, { cwd: folder, env, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] }).trim();
const commit = (message: string): void => {
  git('add', '-A');
  git('commit', '-q', '-m', message);
};
const write = (path: string, text: string): void => writeFileSync(join(folder, path), text);

it('lists additions, changes and deletions in one folder, including merged branches', async () => {
  git('init', '-q', '-b', 'main');
  mkdirSync(join(folder, 'requests'));
  write('a.txt', '1');
  write('requests/one.yaml', '1');
  commit('one');
  git('checkout', '-q', '-b', 'side');
  write('requests/two.yaml', '2');
  commit('two');
  git('checkout', '-q', 'main');
  git('rm', '-q', 'requests/one.yaml');
  commit('remove one');
  git('merge', '-q', '--no-ff', '-m', 'merge', 'side');
  symlinkSync('two.yaml', join(folder, 'requests/link.yaml'));
  write('requests/two.yaml', '3');
  commit('change two');
  const clone = await openClone({ folder, run, env });
  const history = await clone.history(git('rev-parse', 'HEAD'), 'requests');
  const blob = (text: string): string =>
    execFileSync('git', ['hash-object', '--stdin'], { cwd: folder, env, input: text, encoding: 'utf8' }).trim();
  const listVersions = (path: string): readonly (string | null)[] => [
    ...new Set(history.filter((change) => change.path === path).map(({ oid }) => oid)),
  ];
  expect(listVersions('requests/two.yaml')).toEqual([blob('3'), blob('2')]);
  expect(listVersions('requests/one.yaml')).toEqual([null, blob('1')]);
  expect(listVersions('requests/link.yaml')).toEqual([null]);
  expect(listVersions('a.txt')).toEqual([]);
  expect(history.every(({ commit: oid }) => /^[0-9a-f]{40}$/.test(oid))).toBe(true);
});

it('distinguishes a missing parent or merge base from a git failure', async () => {
  git('init', '-q', '-b', 'main');
  write('a.txt', '1');
  commit('one');
  const root = git('rev-parse', 'HEAD');
  git('checkout', '-q', '--orphan', 'other');
  commit('other');
  const other = git('rev-parse', 'HEAD');
  const clone = await openClone({ folder, run, env });
  expect([await clone.firstParent(root), await clone.mergeBase(root, other)]).toEqual([null, null]);
  await expect(clone.firstParent('f'.repeat(40))).rejects.toMatchObject({ code: 'CLONE_REFUSED' });
  write('a.txt', '3');
  commit('three');
  const third = git('rev-parse', 'HEAD');
  expect(await clone.firstParent(third)).toBe(other);
  rmSync(join(folder, '.git', 'objects', other.slice(0, 2), other.slice(2)));
  await expect(clone.firstParent(third)).rejects.toMatchObject({ code: 'CLONE_REFUSED' });
  const killed = await openClone({
    folder,
    env,
    run: (async (input: RunInput) => ({
      ...(await run(input)),
      ...(/^(?:merge-base|rev-parse --verify)/.test(input.args.slice(7).join(' ')) ? { exitCode: -1 } : {}),
    })) as typeof run,
  });
  await expect(killed.firstParent(root)).rejects.toMatchObject({ code: 'CLONE_REFUSED' });
  await expect(killed.mergeBase(root, other)).rejects.toMatchObject({ code: 'CLONE_REFUSED' });
});

it('does not report a missing blob as a missing file', async () => {
  git('init', '-q', '-b', 'main');
  mkdirSync(join(folder, 'trust'));
  write('trust/anchor.yaml', 'anchor');
  commit('one');
  const oid = git('rev-parse', 'HEAD:trust/anchor.yaml');
  const clone = await openClone({ folder, run, env });
  const head = git('rev-parse', 'HEAD');
  expect(await clone.file(head, 'trust/none.yaml')).toBe(null);
  rmSync(join(folder, '.git/objects', oid.slice(0, 2), oid.slice(2)));
  const expected = { code: 'CLONE_REFUSED', message: expect.stringContaining('trust/anchor.yaml') };
  await expect(clone.file(head, 'trust/anchor.yaml')).rejects.toMatchObject(expected);
});

it('names HEAD before the first commit, on a branch, beside a tag called HEAD, and when detached', async () => {
  git('init', '-q', '-b', 'main');
  const clone = await openClone({ folder, run, env });
  expect(await clone.head()).toMatchObject({ commit: null, branch: 'refs/heads/main' });
  write('HEAD', 'a file of that name');
  commit('one');
  const head = git('rev-parse', 'main');
  expect(await clone.head()).toMatchObject({ commit: head, branch: 'refs/heads/main' });
  git('update-ref', 'refs/tags/HEAD', head);
  expect(await clone.head()).toMatchObject({ commit: head, branch: 'refs/heads/main' });
  git('update-ref', '-d', 'refs/tags/HEAD');
  git('checkout', '-q', '--detach');
  expect(await clone.head()).toMatchObject({ commit: head, branch: null });
});

it('reads again what a new commit, a new tag or a fetch can change', async () => {
  git('init', '-q', '-b', 'main');
  write('a.txt', '1');
  commit('one');
  const first = git('rev-parse', 'HEAD');
  const clone = await openClone({ folder, run, env });
  expect(await clone.listFileCommits('a.txt')).toEqual([first]);
  expect(await clone.file('HEAD', 'b.txt')).toBe(null);
  write('a.txt', '2');
  write('b.txt', '1');
  commit('two');
  const second = git('rev-parse', 'HEAD');
  expect(await clone.listFileCommits('a.txt')).toEqual([second, first]);
  expect(await clone.file('HEAD', 'b.txt')).not.toBe(null);

  expect(await clone.statements(second)).toEqual([]);
  git('tag', '-m', 'text', 'windlass/reject/one/1');
  expect(await clone.statements(second)).toMatchObject([{ type: 'tag' }]);

  git('clone', '-q', '--depth=1', `file://${folder}`, 'shallow');
  const shallow = await openClone({ folder: join(folder, 'shallow'), run, env });
  expect(await shallow.history(second, 'a.txt')).toHaveLength(1);
  expect(await shallow.object(first)).toBe(null);
  await (await shallow.remote())?.fetch();
  expect(await shallow.history(second, 'a.txt')).toHaveLength(2);
  expect(await shallow.object(first)).toMatchObject({ type: 'commit' });
});

it('ignores an oversized statement, also after it was read by its ID', async () => {
  git('init', '-q', '-b', 'main');
  write('message', `Large\n\n${'x'.repeat(2 ** 20)}\n\nWindlass-Type: approve\n`);
  git('commit', '-q', '--allow-empty', '-F', 'message');
  const head = git('rev-parse', 'HEAD');
  const clone = await openClone({ folder, run, env });
  expect(await clone.statements(head)).toEqual([]);
  expect(await clone.object(head)).toMatchObject({ oid: head });
  expect(await clone.statements(head)).toEqual([]);
});
