import { expect, it } from 'vitest';
import { parseProject } from '../../../../src/core/compose/project.ts';
import { checkMountTargets } from '../../../../src/core/render/mounts/mount-targets.ts';
import { encodeToken } from '../../../../src/core/render/secrets/token.ts';

const checkMounts = (...volumes: readonly object[]) =>
  checkMountTargets(parseProject(JSON.stringify({ services: { a: { volumes }, b: {} } })));

it.each([
  // The first two rows are what Compose outputs for `d:/d` and `d:/d:ro`.
  ['a one-letter volume name', { type: 'volume', target: 'd:/d', volume: {} }, '"d:/d"', /Windows/],
  ['a read-only one-letter volume name', { type: 'bind', source: 'd:/d', target: 'ro' }, '"ro"', /Windows/],
  ['a relative target', { type: 'volume', source: 'data', target: 'data' }, '"data"', /absolute/],
])('rejects %s', (_, mount, target, help) => {
  expect(checkMounts(mount)).toEqual([
    {
      code: 'COMPOSE_MOUNT_TARGET',
      summary: expect.stringMatching(`"a".*${target}`),
      help: expect.stringMatching(help),
    },
  ]);
});

it('accepts absolute targets and targets with an unresolved secret', () => {
  expect(
    checkMounts(
      { type: 'volume', source: 'dd', target: '/e' },
      { type: 'bind', source: '/x', target: encodeToken('r') },
    ),
  ).toEqual([]);
});
