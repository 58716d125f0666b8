// Tests how requests and policy rules name the node of a stack.
import { describe, expect, it } from 'vitest';
import { pinStackIds } from '../../../../src/app/clone/pin-stack-ids.ts';
import type { Policy } from '../../../../src/core/spec/kinds/policy.ts';
import { listAffectedStacks } from '../../../../src/core/spec/kinds/request.ts';
import { findPolicyRule } from '../../../../src/core/trust/policy/policy-rule.ts';
import { readRequest } from '../../../../src/core/trust/request/request-file.ts';
import { UsageError } from '../../../../src/core/usage-error.ts';

const archive = 'a'.repeat(64);
const read = (fields: object) =>
  readRequest(
    'requests/r.yaml',
    Buffer.from(JSON.stringify({ apiVersion: 'windlass/v1', reason: 'r', expires: '2100-01-01T00:00:00Z', ...fields })),
  );

describe('a request file', () => {
  it.each([
    [{ kind: 'Move', stack: 'shop', node: 'b' }, ['shop', 'shop@b']],
    [{ kind: 'Move', stack: 'shop@a', node: 'local' }, ['shop', 'shop@a']],
    [{ kind: 'Clone', stack: 'shop@local', target: 'shop', node: 'b' }, ['shop', 'shop@b']],
    [{ kind: 'Restore', stack: 'shop@a', target: 'copy', archive }, ['copy', 'shop@a']],
    [{ kind: 'Recover', stacks: ['pg@a'], rename: { 'pg@a': 'db' }, node: 'b', archive }, ['db@b', 'pg@a']],
  ])('%j needs the rules of %j', (fields, stacks) => {
    expect(listAffectedStacks(read(fields).file!.request)).toEqual(stacks);
  });

  it.each([
    { kind: 'Move', stack: 'shop', target: 'shop@a', node: 'b' },
    { kind: 'Clone', stack: 'shop@a', target: 'shop', node: 'a' },
    { kind: 'Recover', stacks: ['pg@a', 'pg@c'], node: 'b', archive },
  ])('%j is invalid', (fields) => {
    expect(read(fields)).toMatchObject({ file: null, diagnostics: [{ code: 'REQUEST_INVALID' }] });
  });
});

describe('a policy rule', () => {
  it.each([
    [['shop'], ['shop', 'shop@prod', 'shop@lab']],
    [['shop@local'], ['shop']],
    [['*@prod'], ['shop@prod', 'pg@prod']],
    [['*', '!shop'], ['pg@prod']],
    [
      ['*', '!*@prod'],
      ['shop', 'shop@lab'],
    ],
  ])('for %j covers %j', (stacks, covered) => {
    const policy = { rules: [{ operation: 'move', stacks, requesters: ['anna'] }] } as Policy;
    const all = ['shop', 'shop@prod', 'shop@lab', 'pg@prod'];
    expect(all.filter((stack) => findPolicyRule(policy, 'move', stack))).toEqual(covered);
  });
});

describe('the request commands', () => {
  it('write the ID of a bare name, and keep a new name on the same node', () => {
    const pinned = pinStackIds({ kind: 'Clone', stack: 'shop', target: 'test' }, [[], ['shop@a']]);
    expect(pinned).toEqual({ kind: 'Clone', stack: 'shop@a', target: 'test@a' });
  });

  it('refuse an ambiguous name, unless the other stack is the destination', () => {
    const known = [['shop@a', 'shop@b']];
    expect(() => pinStackIds({ kind: 'Purge', stack: 'shop' }, known)).toThrow(UsageError);
    expect(pinStackIds({ kind: 'Move', stack: 'shop', node: 'b' }, known)).toMatchObject({ stack: 'shop@a' });
  });

  it('expand all stacks of a node', () => {
    const pinned = pinStackIds({ kind: 'Recover', stacks: ['*@a'], node: 'b' }, [['shop@a', 'pg@a', 'wiki']]);
    expect(pinned).toMatchObject({ stacks: ['pg@a', 'shop@a'] });
  });
});
