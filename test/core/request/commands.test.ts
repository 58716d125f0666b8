// The offered commands must reach the CLI word for word after a shell has read them.
import { execFileSync } from 'node:child_process';
import { expect, it } from 'vitest';
import { formatRestoreCommand } from '../../../src/core/request/commands.ts';

const readWords = (command: string): string[] =>
  execFileSync('sh', ['-c', `printf '%s\\0' ${command}`], { encoding: 'utf8' })
    .split('\0')
    .slice(0, -1);

it.each(['two words', "it's", '$HOME `echo x` $(echo y) \\', '*', '~', '#1', 'a\nb', ''])(
  'keeps the reason %j',
  (reason) => {
    const command = formatRestoreCommand({ archive: 'ab', target: { stack: 'shop@attic' }, reason, publish: '--pr' });
    expect(readWords(command).slice(2)).toEqual([
      'restore',
      'shop@attic',
      '--archive',
      'ab',
      '--reason',
      reason,
      '--pr',
    ]);
  },
);

it('recovers the members of a group, and keeps a leading dash from becoming a flag', () => {
  const command = formatRestoreCommand({
    archive: 'ab',
    target: { stacks: ['a', 'b'] },
    reason: '--yes',
    publish: '--push',
  });
  expect(readWords(command).slice(2)).toEqual([
    'recover',
    '--stacks',
    'a,b',
    '--archive',
    'ab',
    '--reason=--yes',
    '--push',
  ]);
});
