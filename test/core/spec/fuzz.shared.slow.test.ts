import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { KINDS, type Kind } from '../../../src/core/spec/kinds/registry.ts';
import { checkText } from '../../../src/core/spec/validate/check-document.ts';
import { type Content, loadFiles } from './load-files.ts';

const kinds = Object.keys(KINDS) as Kind[];
/** Keys and values that have a special meaning to the loader. */
const word = fc.constantFrom(
  ...[
    'name',
    'app',
    'services',
    'include',
    'extends',
    'file',
    'path',
    'env_file',
    'build',
    'volumes',
    'x-windlass',
    'hooks',
    'job',
    'if',
    'then',
  ],
  ...[
    'vars',
    'integrate',
    'ports',
    'replicas',
    'web',
    '../a',
    '../../x',
    './b',
    '$X/y',
    '/etc',
    'a:b:c',
    '@secret!',
    'ref+vault://x',
    '*/',
    '<<',
    '__proto__',
  ],
);
const value = fc.letrec((tie) => ({
  any: fc.oneof(
    { maxDepth: 4 },
    word,
    fc.string({ maxLength: 8 }),
    fc.integer({ min: -2, max: 99 }),
    fc.boolean(),
    fc.constant(null),
    fc.array(tie('any'), { maxLength: 3 }),
    fc.dictionary(word, tie('any'), { maxKeys: 4 }),
  ),
})).any;

it('any document yields a value or diagnostics with positions', async () => {
  await fc.assert(
    fc.property(fc.constantFrom(...kinds), fc.dictionary(word, value, { maxKeys: 5 }), (kind, body) => {
      const text = JSON.stringify({ apiVersion: 'windlass/v1', kind, ...body });
      const checked = checkText(kind, 'x.yaml', text);
      expect(checked.value !== null || checked.diagnostics.length > 0).toBe(true);
      for (const diagnostic of checked.diagnostics) expect(diagnostic.place?.line).toBeGreaterThan(0);
    }),
    { numRuns: 300 },
  );
});

it('no text makes the validator or the loader throw', async () => {
  await fc.assert(
    fc.property(fc.string({ unit: fc.constantFrom(...'ab: -\n[]{},&*!|>\'"#?%@`\t\\<'), maxLength: 80 }), (text) => {
      expect(checkText('Stack', 'x.yaml', text).diagnostics).not.toEqual([]);
      const { fleet } = loadFiles({ 'a/compose.yaml': text, 'stacks/b.yaml': text, 'a/.env': text });
      expect(fleet.broken.has('b')).toBe(true);
    }),
    { numRuns: 500 },
  );
});

it('every project of any repository is either loaded or reported', async () => {
  const folder = fc.constantFrom('a', 'b', 'stacks/c', 'services/d', 'apps/e');
  const content = fc.oneof(
    value.map((data): Content => JSON.stringify(data)),
    fc.dictionary(word, value, { maxKeys: 3 }).map((services): Content => JSON.stringify({ services })),
    fc.constantFrom<Content>(
      { link: '../b/compose.yaml' },
      { link: '.' },
      { link: 'compose.yaml' },
      { submodule: true },
      { refused: 'too-large' },
    ),
  );
  await fc.assert(
    fc.property(
      fc.uniqueArray(folder, { minLength: 1 }),
      fc.array(content, { minLength: 10, maxLength: 10 }),
      (folders, contents) => {
        const files: Record<string, Content> = {};
        for (const [index, directory] of folders.entries()) {
          files[`${directory}/compose.yaml`] = contents[index * 2] ?? '';
          if (index % 2 === 0) files[`${directory}/extra`] = contents[index * 2 + 1] ?? '';
        }
        const { fleet } = loadFiles(files);
        const known = new Set([...fleet.stacks.values()].map((stack) => stack.place.file));
        for (const diagnostic of [...fleet.broken.values()].flat().concat(fleet.diagnostics))
          if (diagnostic.place) known.add(diagnostic.place.file);
        for (const directory of folders)
          expect([...known].filter((file) => file.startsWith(`${directory}/`))).not.toEqual([]);
      },
    ),
    { numRuns: 200 },
  );
});
