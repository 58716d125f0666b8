// Tests which writers leave an archive partial, and the names by which a setting accepts them.
import { expect, it } from 'vitest';
import type { PayloadRecord } from '../../../src/core/archive/payload.ts';
import { listArchiveGaps, toWriterName } from '../../../src/core/archive/wholeness.ts';

it.each([
  ['another stack changed files', 'mail-worker-1', 2, ['changed']],
  ['another stack changed nothing', 'mail-worker-1', 0, []],
  ['a service with `quiesce: none` changed files', 'web', 2, []],
  ['a container with the name of a stopped service changed files', 'db', 2, ['changed']],
])('judges an archive during which %s', (_name, writer, changedFiles, kinds) => {
  const payload = {
    kind: 'volume',
    name: 'data',
    live: { services: [writer], changedFiles },
  } as unknown as PayloadRecord;
  const quiesced = [
    { service: 'web', how: 'none' as const },
    { service: 'db', how: 'stop' as const },
  ];
  const gaps = listArchiveGaps({ mounts: [], notCaptured: [], payloads: [payload], quiesced });
  expect(gaps.map(({ kind }) => kind)).toEqual(kinds);
});

it.each([
  ['mail-worker-12', 'mail-worker'],
  ['mail-worker-run-0a1b2c3d4e5f', 'mail-worker'],
  ['0a1b2c3d4e5f_mail-worker-1', 'mail-worker'],
  [`mail_worker.2.${'a'.repeat(25)}`, 'mail_worker'],
  [`mail_worker.${'b'.repeat(25)}.${'a'.repeat(25)}`, 'mail_worker'],
  ['filebrowser', 'filebrowser'],
])('knows the container %s as %s', (container, name) => {
  expect(toWriterName(container)).toBe(name);
});
