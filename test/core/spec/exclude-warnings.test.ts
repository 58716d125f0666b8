// Tests the warnings about globs of `backup.exclude` that do not mean what they seem to.
import { expect, it } from 'vitest';
import { checkBackupReferences } from '../../../src/core/spec/kinds/backup.ts';
import { checkText } from '../../../src/core/spec/validate/check-document.ts';

function check(glob: string) {
  const text = `apiVersion: windlass/v1\nkind: Backup\nexclude:\n  data:\n    - cache\n    - ${JSON.stringify(glob)}\n`;
  const { value, place } = checkText('Backup', 'backup.yaml', text);
  return checkBackupReferences(value!, { jobs: [], services: null }, place);
}

it.each([
  ...['.', './', 'a//b', 'a/./b', '**/*.log', 'a/**/b', '$CACHE/*', 'a/$' + '{NAME}', '~/.cache'],
  ...['*.{log,tmp}', '# logs', 'logs # old', ' logs', 'logs ', 'b[äa]r'],
])('warns of %j, with its position and a next step', (glob) => {
  expect(check(glob)).toMatchObject([
    { severity: 'warning', code: 'EXCLUDE_MISLEADING', help: expect.any(String), place: { line: 6, column: 7 } },
  ]);
});

it.each([
  ...['./cache/', 'cache/**', '*/*.log', '[!a]?', '#recycle', '@eaDir', '$RECYCLE.BIN', '~$*', 'My Files', 'bär'],
  ...['./!keep', '[$]HOME', '[{]a,b}', '[#] 1', 'logs[ ]', '[[]ä]'],
])('accepts %j', (glob) => {
  expect(check(glob)).toEqual([]);
});
