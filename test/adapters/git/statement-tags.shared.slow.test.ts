// Tests that the mirror receives a statement tag which is pushed without a change to the tracked branch.
import { expect, onTestFinished, test } from 'vitest';
import { createGitFixture, serve } from './fixture.ts';

const ctx = createGitFixture();

test.each(['a path', 'HTTP'])('a tag and its unmerged target are fetched over %s', async (transport) => {
  const { repository } = ctx;
  const server = await serve(ctx.folder);
  onTestFinished(() => server.close());
  const tip = repository.commit('one', { a: '1' });
  const source = ctx.openTestSource({
    tags: true,
    url: transport === 'HTTP' ? `${server.url}/fleet` : repository.path,
  });
  await source.fetch();
  const target = repository.commit('request', { 'requests/one.yaml': 'kind: Purge\n' });
  repository.git('tag', '-a', '-m', 'reject', 'windlass/reject/one');
  repository.git('reset', '-q', '--hard', tip);
  expect(await source.fetch()).toBe(tip);
  expect(await source.tags()).toEqual([{ oid: repository.git('rev-parse', 'windlass/reject/one') }]);
  expect(await source.history(target, 'requests')).toEqual([
    { commit: target, path: 'requests/one.yaml', oid: repository.git('rev-parse', `${target}:requests/one.yaml`) },
  ]);
});
