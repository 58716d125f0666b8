import { expect, it } from 'vitest';
import { parseProgressLine } from '../../../../src/adapters/docker/compose/output.ts';

it.each([
  [{ status: 'Started' }, 'Started'],
  [{ status: 'Error' }, 'Error'],
  [{ status: 'Working', text: 'Starting' }, 'Starting'],
  [{ status: 'Done', text: 'Started' }, 'Started'],
  [{ status: 'Warning', text: 'Skipped', details: 'not running' }, 'Skipped not running'],
])('the progress event %j names the action', (event, action) => {
  expect(parseProgressLine(JSON.stringify({ id: 'Container a', ...event }))).toEqual({
    text: `Container a ${action}`,
    isError: false,
  });
});

it('passes on a warning, but no advice to remove a volume', () => {
  const parseWarning = (msg: string) => parseProgressLine(JSON.stringify({ level: 'warning', msg }));
  expect(parseWarning('the attribute is obsolete')).toEqual({ text: 'the attribute is obsolete', isError: false });
  expect(
    parseWarning('volume "shop_data_g1" is left untouched; remove it manually if it is no longer needed'),
  ).toBeNull();
});
