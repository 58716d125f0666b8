// The edge cases of path containment, which guards deletions and mounts.
import { expect, it } from 'vitest';
import { isStrictlyWithin, isWithin } from '../../src/core/paths.ts';

it.each([
  ['/srv/data/a', '/srv/data', true, true],
  ['/srv/data', '/srv/data', true, false],
  ['/srv/data2', '/srv/data', false, false],
  ['/srv', '/srv/data', false, false],
  ['web/a', 'web', true, true],
  ['web/a', '', true, false],
  ['/srv', '', true, true],
  ['', '', true, false],
  ['/srv', '/', false, false],
  ['/srv/data/a', '/srv/data/', false, false],
])('%j in %j: within %s, strictly %s', (path, folder, within, strictly) => {
  expect([isWithin(path, folder), isStrictlyWithin(path, folder)]).toEqual([within, strictly]);
});
