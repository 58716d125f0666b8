// A document whose lines end with CR alone is read and edited like any other.
import { expect, it } from 'vitest';
import { editYaml } from '../../../src/core/spec/edit-yaml.ts';
import { parseDocument } from '../../../src/core/spec/yaml.ts';
import { loadFiles } from './load-files.ts';

const STACK = '# The shop\rapiVersion: windlass/v1\rkind: Stack\rname: shop';

it.each(['', '\r', '\n', '\r\n'])('reads a stack.yaml with CR line ends that ends with %j', (end) => {
  const { fleet } = loadFiles({ 'a/compose.yaml': 'services: { web: { image: web } }', 'a/stack.yaml': STACK + end });
  expect([...fleet.stacks.keys()]).toEqual(['shop']);
});

it('counts its lines', () => {
  expect(parseDocument('stack.yaml', STACK).parsed?.place(['name'], 'key')).toMatchObject({ line: 4, column: 1 });
});

it('keeps its line ends in an edit', () => {
  expect(editYaml('stack.yaml', `${STACK}\r`, [{ path: ['group'], value: 'all' }])).toBe(`${STACK}\rgroup: all\r`);
});

it('does not end a comment at a CR in a file with other line ends', () => {
  expect(parseDocument('stack.yaml', 'a: 1\n# note\rb: 2\nc: 3\n').parsed?.value).toEqual({ a: 1, c: 3 });
});
