import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { editYaml } from '../../../src/core/spec/edit-yaml.ts';

const set = (text: string, path: string, value: unknown): string =>
  editYaml('file.yaml', text, [{ path: path.split('.'), value }]);

describe('editYaml', () => {
  it.each([
    ['a file of comments', '# mine', '# mine\na:\n  b:\n    - x\n    - y\n'],
    [
      'a block map',
      'a:\n    c: 1   # one\n\n# next\nd: 2',
      'a:\n    c: 1   # one\n    b:\n      - x\n      - y\n\n# next\nd: 2',
    ],
    ['a flow map', 'a: { c: 1 }   # one\n', 'a: { c: 1, b: [ x, y ] }   # one\n'],
    ['an empty map', 'a: {}\n', 'a: { b: [ x, y ] }\n'],
    ['a key without a value', 'a: # later\nd: 2\n', 'a: { b: [ x, y ] } # later\nd: 2\n'],
    ['a block list', 'a:\n  b:\n  - "x"  # one\nd: 2\n', 'a:\n  b:\n  - "x"  # one\n  - y\nd: 2\n'],
    ['a flow list', 'a:\n  b: [\n    x, # one\n  ]\n', 'a:\n  b: [\n    x, y, # one\n  ]\n'],
    ['an alias', 'd: &d [x]\na:\n  b: *d\n', 'd: &d [x]\na:\n  b: [ x, y ]\n'],
    ['CRLF line ends', 'a:\r\n  b:\r\n    - x\r\n', 'a:\r\n  b:\r\n    - x\r\n    - y\r\n'],
    ['a value that is already set', 'a:  {b: ["x",y]}', 'a:  {b: ["x",y]}'],
  ])('changes nothing else around %s', (_name, before, after) => {
    expect(set(before, 'a.b', ['x', 'y'])).toBe(after);
  });

  it.each(['a: &shared { c: 1 }\nd: *shared\n', 'a: [\n'])('refuses to edit %j', (text) => {
    expect(() => set(text, 'a.b', 1)).toThrow(expect.objectContaining({ code: 'EDIT_REFUSED' }));
  });

  it('sets any value in any layout', async () => {
    const key = fc.constantFrom('a', 'b', 'c');
    const scalar = fc.oneof(fc.string(), fc.nat(), fc.constantFrom(null, 'one\ntwo\n'));
    const mapOf = <T>(item: fc.Arbitrary<T>) => fc.dictionary(key, item, { noNullPrototype: true });
    const anyValue = fc.oneof(scalar, fc.array(scalar), mapOf(scalar));
    const layout = fc.record({
      indent: fc.constantFrom(2, 4),
      indentSeq: fc.boolean(),
      collectionStyle: fc.constantFrom('any', 'flow'),
    });
    await fc.assert(
      fc.property(mapOf(mapOf(anyValue)), anyValue, layout, (document, value, options) => {
        const edited = set(stringify(document, options), 'a.b', value);
        expect(parse(edited)).toEqual({ ...document, a: { ...document['a'], b: value } });
      }),
      { seed: 1, numRuns: 60 },
    );
  });
});
