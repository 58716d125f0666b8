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
