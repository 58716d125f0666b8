// Tests the names of new log segments, and how a first boot is kept from archiving its log.
import { describe, expect, it } from 'vitest';
import {
  nameNextSegment,
  withoutArchiveSettings,
  withoutLogArchiving,
} from '../../../src/core/databases/write-ahead-log.ts';

it('names a later segment each second, far beyond those of a new server', () => {
  const nowMs = Date.UTC(2026, 0, 1);
  expect(nameNextSegment(nowMs)).toBe('0000000101E1338000000001');
  expect(nameNextSegment(nowMs + 1_000)).toBe('0000000101E1338100000001');
});

describe('the command of a first boot', () => {
  function edit(db: object, isDeclared = true): unknown {
    const databases = isDeclared ? [{ service: 'db', kind: 'postgres' as const }] : [];
    const text = withoutLogArchiving(JSON.stringify({ services: { db } }), databases);
    return text && JSON.parse(text).services.db;
  }

  it.each([[['postgres', '-c', 'archive_mode=on']], [['-c', 'config_file=/etc/postgresql.conf']]])(
    'gets a last argument after %j',
    (command) => expect(edit({ command })).toEqual({ command: [...command, '-c', 'archive_mode=off'] }),
  );

  it('is edited inside a shell command', () => {
    const entrypoint = (mode: string) => ['sh', '-c', `exec postgres -c 'archive_mode=${mode}' -p $$PORT`];
    expect(edit({ entrypoint: entrypoint('always'), command: null })).toEqual({
      entrypoint: entrypoint('off'),
      command: null,
    });
  });

  it('gets no argument if the service is not declared as PostgreSQL', () => {
    const command = ['--config-file=/etc/server.xml'];
    expect(edit({ command }, false)).toEqual({ command });
  });

  it('stays as it is without such a setting', () => expect(edit({ command: ['postgres'] })).toBeNull());
});

describe('the settings files of a first boot', () => {
  const file = (path: string, text: string) => ({ path, base64: btoa(text) });

  it('end with archiving turned off', () => {
    const main = file('postgresql.conf', 'archive_mode = on\n');
    expect(withoutArchiveSettings([file('postgresql.auto.conf', "work_mem = '9MB'"), main])).toEqual([
      main,
      file('postgresql.auto.conf', "work_mem = '9MB'\narchive_mode = off\n"),
    ]);
  });

  it('stay as they are if only a comment names it', () => {
    expect(withoutArchiveSettings([file('postgresql.conf', '#archive_mode = off\n')])).toBeNull();
  });
});
