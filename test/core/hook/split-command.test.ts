import { expect, it } from 'vitest';
import { splitCommand } from '../../../src/core/hook/split-command.ts';

it.each([
  ['a b  c', ['a', 'b', 'c']],
  ['sh -c "echo $HOME; ls"', ['sh', '-c', 'echo $HOME; ls']],
  [`say 'it "is"' ""`, ['say', 'it "is"', '']],
  ['a\\ b "c\\"d"', ['a b', 'c"d']],
  [`pre'fix'ed`, ['prefixed']],
  ['', []],
])('splits %j into arguments', (text, words) => expect(splitCommand(text)).toEqual(words));

it('rejects an unclosed quote', () => expect(() => splitCommand('a "b')).toThrow('not closed'));
