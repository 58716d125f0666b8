// Tests the ordering and renaming of stacks in a group recovery.
import { describe, expect, it } from 'vitest';
import { orderRecovery, type RecoverInput } from '../../../src/core/archive/recover-order.ts';

const GROUP: RecoverInput = {
  members: [
    { stack: 'site', archive: 'c' },
    { stack: 'pg', archive: 'a' },
    { stack: 'api', archive: 'b' },
    { stack: 'mail', archive: 'd' },
  ],
  edges: [
    { consumer: 'site', plug: 'backend', provider: 'api' },
    { consumer: 'site', plug: 'sso', provider: 'keycloak' },
    { consumer: 'api', plug: 'db', provider: 'pg' },
    { consumer: 'api', plug: 'replica', provider: 'pg' },
  ],
  stacks: ['site', 'pg', 'api', 'mail'],
};
const listTargets = (input: RecoverInput) => orderRecovery(input).map((layer) => layer.map((node) => node.target));

describe('recovery order', () => {
  for (const [title, change, expected] of [
    ['puts providers before consumers and sorts each layer by name', {}, [['mail', 'pg'], ['api'], ['site']]],
    ['omits stacks that were not requested', { stacks: ['site', 'api'] }, [['api'], ['site']]],
    ['drops the edges of a skipped plug', { skipIntegration: ['backend'] }, [['mail', 'pg', 'site'], ['api']]],
    ['keeps a provider while any plug still uses it', { skipIntegration: ['db'] }, [['mail', 'pg'], ['api'], ['site']]],
    ['sorts by the new names', { rename: { pg: 'a', mail: 'z' } }, [['a', 'z'], ['api'], ['site']]],
  ] as const)
    it(title, () => expect(listTargets({ ...GROUP, ...change })).toEqual(expected));

  it('points consumers at a renamed provider and leaves other plugs unchanged', () => {
    const nodes = orderRecovery({ ...GROUP, rename: { pg: 'pg2' } }).flat();
    expect(nodes.find((node) => node.stack === 'api')).toEqual({
      stack: 'api',
      target: 'api',
      archive: 'b',
      integrate: { db: 'pg2', replica: 'pg2' },
      needs: ['pg2'],
    });
    expect(nodes.find((node) => node.stack === 'site')).toMatchObject({
      integrate: { backend: 'api' },
      needs: ['api'],
    });
  });

  it('swaps two names without confusing them', () => {
    const nodes = orderRecovery({ ...GROUP, rename: { pg: 'mail', mail: 'pg' } }).flat();
    expect(nodes.find((node) => node.stack === 'api')?.needs).toEqual(['mail']);
    expect(nodes.find((node) => node.target === 'mail')?.archive).toBe('a');
  });

  const cycle = [...GROUP.edges, { consumer: 'pg', plug: 'ui', provider: 'site' }];
  for (const [title, change, code, pattern] of [
    ['a cycle', { edges: cycle }, 'ARCHIVE_INVALID', /api → pg → site → api/],
    ['a stack that is not in the archive', { stacks: ['pg', 'blog'] }, 'NOT_FOUND', /stack blog/],
    ['renaming a stack that is not recovered', { stacks: ['pg'], rename: { api: 'b' } }, 'USAGE', /stack api/],
    ['two stacks with the same target', { rename: { pg: 'api' } }, 'USAGE', /pg and api/],
  ] as const)
    it(`refuses ${title}`, () => {
      let thrown: unknown;
      try {
        orderRecovery({ ...GROUP, ...change });
      } catch (error) {
        thrown = error;
      }
      expect(thrown).toMatchObject({ code });
      expect(String(thrown)).toMatch(pattern);
    });

  it('accepts a cycle that a skipped plug breaks', () => {
    expect(listTargets({ ...GROUP, edges: cycle, skipIntegration: ['ui'] })).toEqual([
      ['mail', 'pg'],
      ['api'],
      ['site'],
    ]);
  });
});
