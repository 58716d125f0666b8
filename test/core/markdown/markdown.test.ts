// Untrusted text in Markdown: nothing that a forge interprets may end up outside code.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { code, codeBlock, limitSize, table, text } from '../../../src/core/markdown/markdown.ts';

/** Removes code spans as CommonMark finds them: a run of backticks ends at the next run of the same length. */
const withoutSpans = (line: string): string => line.replaceAll(/(?<!`)(`+)(?!`).*?(?<!`)\1(?!`)/g, '');

describe('Markdown', () => {
  it.each([
    ['the deploy failed: port 80 is taken.', 'the deploy failed: port 80 is taken.'],
    ['ask @alice, closes #1', 'ask `@alice`, closes `#1`'],
    ['see https://example.org or GH-12', 'see `https://example.org` or `GH-12`'],
    ['x\n/merge', 'x `/merge`'],
    ['<img src=x> [a](b)', '`<img` `src=x>` `[a](b)`'],
    ['run `windlass prune shop`.', 'run `windlass prune shop`.'],
    ['a` @b', '`` a` `` `@b`'],
  ])('formats %j', (input, expected) => {
    expect(text(input)).toBe(expected);
  });

  it('leaves no markup outside code spans', async () => {
    const unit = fc.constantFrom(...'`` \n\r\\@#!<>[]()*_~$%&|/:.-aZ1\u202e\u2028');
    await fc.assert(
      fc.property(fc.string({ unit, maxLength: 30 }), (input) => {
        expect(withoutSpans(text(input))).toMatch(/^[aZ1 ().:-]*$/);
        expect(withoutSpans(code(input))).toBe('');
      }),
      { numRuns: 1_000 },
    );
  });

  it('keeps content inside its code block', () => {
    expect(codeBlock('```\r/close')).toBe('````\n```\n /close\n````');
  });

  it('keeps a pipe inside its cell', () => {
    expect(table(['A'], [[code('a|b\\|c')]])).toBe('| A |\n|---|\n| `a\\|b\\ \\|c` |');
  });

  it('closes a code block that the size limit cuts', () => {
    const document = codeBlock('```\né @alice\n'.repeat(50));
    for (let limit = 20; limit < 120; limit++) {
      const cut = limitSize(document, limit, 'cut');
      expect(Buffer.byteLength(cut)).toBeLessThanOrEqual(limit);
      expect(cut).toMatch(/^````\n[\s\S]*````\n\ncut$/);
    }
    expect(limitSize(document, 10_000)).toBe(document);
  });
});

it('keeps a closing parenthesis out of the span of a commit ID', () => {
  expect(text('(commit 5096b4294d0e), f(x)')).toBe('(commit `5096b4294d0e`), `f(x)`');
});
