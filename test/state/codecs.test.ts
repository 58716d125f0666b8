// Pins the sentences that are stored as data.
import { expect, it } from 'vitest';
import { type ArchivePin, formatArchivePin, parseArchivePin } from '../../src/state/codecs/archive-pin.ts';
import { indexBackupRuns } from '../../src/state/codecs/backup-run-message.ts';

it.each<[string, ArchivePin]>([
  ['the stack shop is restored from it', { kind: 'restored', stack: 'shop' }],
  ['safety archive of the restore r1-shop', { kind: 'safety', restore: 'r1-shop' }],
])('writes and reads the pin "%s"', (text, pin) => {
  expect(formatArchivePin(pin)).toBe(text);
  expect(parseArchivePin(text)).toEqual(pin);
});

it('does not interpret an unknown pin', () => {
  expect(parseArchivePin('kept for an audit')).toBeNull();
});

it('finds the stack of an archive among the backup runs', () => {
  const findStack = indexBackupRuns([
    { operation: 'backup', stack: 'shop', message: 'archive aaaaaaaaaaaa' },
    { operation: 'deploy', stack: 'blog', message: 'archive bbbbbbbbbbbb' },
  ]);
  expect([findStack('a'.repeat(64)), findStack('b'.repeat(64))]).toEqual(['shop', null]);
});
