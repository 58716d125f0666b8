// Tests which omissions make an archive before version 4 partial.
import { expect, it } from 'vitest';
import { describeUncoveredData } from '../../../src/core/archive/partial.ts';

it.each([
  ['/srv/appdata of web lies outside of the project', true],
  ['/srv/app data, mounted by web, is outside the project', true],
  ['volume media is external', true],
  ['the anonymous volume at /var/lib/mysql of db', true],
  ['changes that a service made to the mounted file /state/acme.json', true],
  ['/overlay/media is shared with blog', true],
  ['/var/run/docker.sock of proxy lies outside of the project', false],
  ['/etc/localtime, mounted by web, is outside the project', false],
  ['volume cache is excluded', false],
  ['volume shop_tmp lies in memory', false],
  ['socket mysql.sock', false],
])('%s: %s', (omission, isUncovered) => {
  expect(describeUncoveredData({ payloads: [], quiesced: [], notCaptured: [omission] })).toEqual(
    isUncovered ? [omission] : [],
  );
  expect(describeUncoveredData({ payloads: [], quiesced: [], notCaptured: [omission], mounts: [] })).toEqual([]);
});
