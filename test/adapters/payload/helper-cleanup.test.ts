import { describe, expect, it } from 'vitest';
import { removeOrphanedHelpers, removeOwnerHelpers } from '../../../src/adapters/payload/helper-cleanup.ts';

const never = new AbortController().signal;
const helper = (id: string, owner?: string) => ({
  Id: id,
  Names: [`/windlass-payload-${id}`],
  Labels: { 'dev.windlass.helper': 'payload', ...(owner === undefined ? {} : { 'dev.windlass.helper-owner': owner }) },
});

/** Fakes an engine that returns `found` for every container listing. */
function engine(found: readonly object[]) {
  const filters: unknown[] = [];
  const removed: string[] = [];
  const client = {
    json: async ({ query }: { query: { filters: string } }) => {
      filters.push(JSON.parse(query.filters));
      return found;
    },
    send: async ({ method, path, query }: { method: string; path: string; query: object }) => {
      expect([method, query]).toEqual(['DELETE', { force: true, v: false }]);
      removed.push(path);
      return { status: 204 };
    },
  };
  return { client: client as unknown as Parameters<typeof removeOrphanedHelpers>[0], asked: filters, removed };
}

describe('leftover helper containers', () => {
  it('are removed only if their owner is known to have exited', async () => {
    const { client, removed } = engine([helper('a', 'here:1'), helper('b', 'here:2'), helper('c')]);
    expect(await removeOrphanedHelpers(client, (owner) => owner === 'here:1', never)).toEqual(['windlass-payload-a']);
    expect(removed).toEqual(['/containers/a']);
  });

  it('that set the owner of a volume are removed with it, if they were never started', async () => {
    const { client, asked: filters, removed } = engine([helper('a')]);
    await removeOwnerHelpers(client, 'shop_data_g1', never);
    expect(filters).toEqual([
      { volume: ['shop_data_g1'], label: ['dev.windlass.helper=volume-owner'], status: ['created'] },
    ]);
    expect(removed).toEqual(['/containers/a']);
  });
});
