import { readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Source } from '../../../src/ports/source.ts';
import { catchFault, createGitFixture, type GitServer, serve } from './fixture.ts';

const ctx = createGitFixture();

async function startServer(): Promise<GitServer> {
  const server = await serve(ctx.folder);
  onTestFinished(() => server.close());
  return server;
}

async function readFiles(source: Source): Promise<Record<string, string>> {
  const files: Record<string, string> = {};
  for (const { path, oid } of (await source.list(await source.fetch())).entries)
    files[path] = Buffer.from(await source.blob(oid, 1024)).toString();
  return files;
}

describe.each(['detect', 'none'] as const)('over http with client %s', (client) => {
  test('keeps the default branch after main appears, and offline', async () => {
    const server = await startServer();
    const options = { url: `${server.url}/fleet/`, ref: '', client };
    const commit = ctx.repository.commit('one');
    ctx.repository.git('branch', '-m', 'master');
    const first = ctx.openTestSource(options);
    expect(await first.fetch()).toBe(commit);
    ctx.repository.git('switch', '-c', 'main');
    ctx.repository.commit('two');
    expect(await ctx.openTestSource({ ...options, lastAccepted: first.spec }).fetch()).toBe(commit);
    await server.close();
    const offline = ctx.openTestSource({ ...options, lastAccepted: first.spec });
    expect([offline.spec.ref, await offline.tip()]).toEqual(['master', commit]);
  });

  test.each([
    ['ada:p%40ssword', 'ada:p@ssword'],
    ['a-token-as-user-name', 'a-token-as-user-name:'],
  ])('follows a same-origin redirect with %s in the URL', async (userInfo, login) => {
    const server = await startServer();
    server.options = { authorization: `Basic ${btoa(login)}` };
    const commit = ctx.repository.commit('one');
    const url = `${server.url}/moved/fleet`;
    const source = ctx.openTestSource({ url: url.replace('//', `//${userInfo}@`), client });
    expect([await source.fetch(), source.spec.url]).toEqual([commit, url]);
  });
});

describe('choosing a ref', () => {
  test.each(['', 'main'])('with ref %j, neither a branch nor a tag replaces a deleted main', async (ref) => {
    ctx.repository.commit('one');
    ctx.repository.git('branch', '-m', 'other');
    ctx.repository.git('tag', 'main');
    const lastAccepted = { name: 'fleet', url: ctx.repository.path, ref: 'main' };
    expect((await catchFault(ctx.openTestSource({ ref, lastAccepted }).fetch())).code).toBe('GIT_REF_MISSING');
  });

  test('a short name is a tag only if there is no such branch', async () => {
    const url = `${(await startServer()).url}/fleet`;
    const tagged = ctx.repository.commit('one');
    ctx.repository.git('tag', '-am', 'release', 'v1');
    const source = ctx.openTestSource({ url, ref: 'v1' });
    expect([await source.fetch(), source.spec.ref]).toEqual([tagged, 'refs/tags/v1']);
    const newer = ctx.repository.commit('two');
    ctx.repository.git('branch', 'v1');
    expect(await ctx.openTestSource({ url, ref: 'v1' }).fetch()).toBe(newer);
  });

  test('a trust anchor supplies the default', () => {
    expect(ctx.openTestSource({ ref: '', anchorRef: 'refs/heads/master' }).spec.ref).toBe('master');
  });
});

describe('snapshots', () => {
  test('reads a shallow clone with a detached HEAD', async () => {
    ctx.repository.commit('one');
    ctx.repository.commit('two', { a: 'two' });
    ctx.repository.git('tag', 'v1');
    const url = join(ctx.folder, 'shallow');
    ctx.repository.git('clone', '--depth=1', '--branch=v1', `file://${ctx.repository.path}`, url);
    expect(await readFiles(ctx.openTestSource({ url, ref: '', snapshot: 'commit' }))).toEqual({ a: 'two' });
  });

  test('reads the working tree without writing to the repository', async () => {
    const { repository } = ctx;
    repository.commit('one', {
      '.gitignore': 'ignored',
      edited: 'old',
      deleted: 'old',
      folder: 'old',
      'file/a': 'old',
    });
    repository.write({ staged: 'new' });
    repository.git('add', 'staged');
    for (const path of ['deleted', 'folder', 'file']) rmSync(join(repository.path, path), { recursive: true });
    const changes = { edited: 'newer', 'folder/a b': 'old', file: 'new' };
    repository.write({ ...changes, ignored: 'secret' });
    const listTimes = () =>
      readdirSync(repository.path, { recursive: true, encoding: 'utf8' }).map((path) => [
        path,
        statSync(join(repository.path, path)).mtimeMs,
      ]);
    const before = listTimes();
    const source = ctx.openTestSource({ snapshot: 'worktree' });
    expect(await readFiles(source)).toEqual({ ...changes, '.gitignore': 'ignored', staged: 'new' });
    expect(await source.listUncommitted()).toEqual(expect.arrayContaining(['deleted', 'edited', 'staged']));
    expect(listTimes()).toEqual(before);
  });

  test('reads the working tree before the first commit', async () => {
    ctx.repository.write({ a: 'new' });
    expect(await readFiles(ctx.openTestSource({ snapshot: 'worktree' }))).toEqual({ a: 'new' });
  });
});
