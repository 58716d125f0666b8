import { expect, it } from 'vitest';
import { wordsOf } from '../../../src/core/hook/words.ts';

it.each([
  ['a b  c', ['a', 'b', 'c']],
  ['sh -c "echo $HOME; ls"', ['sh', '-c', 'echo $HOME; ls']],
  [`say 'it "is"' ""`, ['say', 'it "is"', '']],
  ['a\\ b "c\\"d"', ['a b', 'c"d']],
  [`pre'fix'ed`, ['prefixed']],
  ['', []],
])('splits %j into arguments', (text, words) => expect(wordsOf(text)).toEqual(words));

it('rejects an unclosed quote', () => expect(() => wordsOf('a "b')).toThrow('not closed'));
