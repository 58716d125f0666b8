// Tests what restic's errors are taken to mean, and that a full disk of the state is not called a full store.
import { expect, it } from 'vitest';
import { asRecordFault } from '../../../src/adapters/archive/archive-fault.ts';
import { classifyFailure, findNoSpaceFault } from '../../../src/adapters/restic/output.ts';

const CACHE = '/state/restic-cache';

it.each([
  ['write /repository/data/dd/x: no space left on device', 'ARCHIVE_NO_SPACE', undefined],
  ['client.PutObject: Forbidden: Bucket size quota is reached', 'ARCHIVE_NO_SPACE', undefined],
  [`write ${CACHE}/ab/index/tmp-1: no space left on device`, 'FILES_FAILED', CACHE],
  ['write /tmp/restic-temp-pack-12: no space left on device', 'FILES_FAILED', '/tmp'],
  ['client.PutObject: Access Denied', undefined, undefined],
])('finds the disk that is full in "%s"', (stderr, code, directory) => {
  const fault = findNoSpaceFault(stderr, CACHE, stderr);
  expect(fault?.code).toBe(code);
  expect(fault?.data['directory']).toBe(directory);
});

it.each([
  ['pack ID does not match, want 12, got 34', 'ARCHIVE_DAMAGED'],
  ['Load(<data/12>): unexpected EOF: connection reset by peer', 'ARCHIVE_UNREACHABLE'],
  ['The request signature we calculated does not match the signature you provided', 'ARCHIVE_FAILED'],
])('takes "%s" for %s', (stderr, code) => {
  expect(classifyFailure(stderr)).toBe(code);
});

it.each([{ code: 'ENOSPC' }, { errcode: 13 }])('blames the folder of a record that meets %o', (cause) => {
  const fault = asRecordFault(Object.assign(new Error('full'), cause), 'cannot write', '/state/records');
  expect(fault.code).toBe('FILES_FAILED');
  expect(fault.data).toEqual({ directory: '/state/records', reason: 'disk-full' });
});
