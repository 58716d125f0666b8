// Tests the choices of `backups open` that need no engine: ports, times and client commands.
import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { guessClientKind } from '../../src/core/databases/products.ts';
import { RECIPES } from '../../src/core/databases/recipes.ts';
import { findBackupBefore, findClosestBackup, parseBackupTime } from '../../src/core/opened-backup/archive-times.ts';
import {
  assignService,
  listOtherPorts,
  listPublishedPorts,
  parsePortRequest,
} from '../../src/core/opened-backup/ports.ts';
import { UsageError } from '../../src/core/usage-error.ts';

describe('ports', () => {
  it.each([
    ['80', { service: null, port: 80, localPort: 0 }],
    ['web:80', { service: 'web', port: 80, localPort: 0 }],
    ['8081:80', { service: null, port: 80, localPort: 8081 }],
    ['127.0.0.1:8081:80', { service: null, port: 80, localPort: 8081 }],
    ['8081:web:80', { service: 'web', port: 80, localPort: 8081 }],
    ['127.0.0.1:8081:web:80', { service: 'web', port: 80, localPort: 8081 }],
  ])('reads %s', (text, request) => expect(parsePortRequest(text)).toEqual(request));

  it.each(['', 'web', 'web:0', 'web:65536', '0:web:80', '0.0.0.0:8081:web:80', 'web:53/udp'])('refuses %j', (text) =>
    expect(() => parsePortRequest(text)).toThrow(UsageError),
  );

  it('gives a bare number to the only service that is no database', () => {
    expect(assignService(parsePortRequest('80'), ['db', 'web'], ['db']).service).toBe('web');
    expect(assignService(parsePortRequest('5432'), ['db'], ['db']).service).toBe('db');
  });

  it.each(['80', 'wbe:80'])('refuses %s among several services', (text) => {
    const assign = () => assignService(parsePortRequest(text), ['api', 'web'], []);
    expect(assign).toThrow(expect.objectContaining({ code: 'USAGE' }));
  });

  it('lists each published TCP port once, unless it was named', () => {
    const ports = [{ target: 80 }, { target: 80, host_ip: '::1' }, { target: 443 }, { target: 53, protocol: 'udp' }];
    const published = listPublishedPorts({ services: { web: { ports }, db: {} } });
    expect(listOtherPorts(published, [{ service: 'web', port: 443 }])).toEqual([
      { service: 'web', port: 80, localPort: 0 },
    ]);
  });
});

describe('the backup of a time', () => {
  const backups = [30, 10, 20].map((madeAtMs) => ({ id: `at ${madeAtMs}`, madeAtMs }));

  it('is never a later one', () => {
    expect(findBackupBefore(backups, 29)?.id).toBe('at 20');
    expect(findBackupBefore(backups, 30)?.id).toBe('at 30');
    expect(findBackupBefore(backups, 9)).toBeUndefined();
  });

  it('may be a later one for another stack', () => expect(findClosestBackup(backups, 29)?.id).toBe('at 30'));
});

describe('the value of --at', () => {
  const nowMs = Date.parse('2026-12-29T12:00:00Z');

  it.each([
    ['1d', '2026-12-28T12:00:00.000Z'],
    ['2026-12-28', '2026-12-28T00:00:00.000Z'],
    ['2026-12-28T15:00:30Z', '2026-12-28T15:00:30.999Z'],
    ['2026-12-28T15:00:30.250Z', '2026-12-28T15:00:30.250Z'],
    ['2026-12-28 15:00 UTC', '2026-12-28T15:00:59.999Z'],
    ['2026-12-28T15:00+01:00', '2026-12-28T14:00:59.999Z'],
  ])('%s reaches up to %s', (text, end) => expect(new Date(parseBackupTime(text, nowMs)).toISOString()).toBe(end));

  it.each(['2026-02-30', '2026-11-31T10:00Z', '2026-28-12', '12/28/2026', 'yesterday'])('may not be %s', (text) =>
    expect(() => parseBackupTime(text, nowMs)).toThrow(UsageError),
  );
});

describe('client commands', () => {
  const isSecret = (value: string): boolean => value.startsWith('hidden');

  it.each([
    ['postgres:17-alpine', 'postgres'],
    ['lscr.io/linuxserver/mariadb@sha256:00', 'mariadb'],
    ['prometheuscommunity/postgres-exporter', undefined],
  ])('take %s for %s', (image, kind) => expect(guessClientKind(image)).toBe(kind));

  it('start with plain psql', () => {
    const environment = { POSTGRES_USER: 'app', POSTGRES_DB: 'shop', POSTGRES_PASSWORD: 'word' };
    expect(RECIPES.postgres.listClientCommands({ environment, isSecret })[0]).toEqual({
      command: ['psql', '-U', 'app', '-d', 'shop'],
    });
  });

  it.each(['postgres', 'mariadb', 'mysql'] as const)('for %s hold no password and no secret name', (kind) => {
    const environment = {
      POSTGRES_USER: 'hidden',
      POSTGRES_DB: 'hidden',
      POSTGRES_PASSWORD: 'plain',
      MYSQL_USER: 'hidden',
      MYSQL_DATABASE: 'hidden',
      MYSQL_PASSWORD: 'plain',
      MYSQL_ROOT_PASSWORD: 'plain',
    };
    expect(JSON.stringify(RECIPES[kind].listClientCommands({ environment, isSecret }))).not.toMatch(/hidden|plain/);
  });

  it('read a password from its file and a name from its variable, both as text', () => {
    const environment = { MARIADB_USER: 'a "b" $(c)', MARIADB_PASSWORD_FILE: '/proc/self/comm' };
    const { command } = RECIPES.mariadb.listClientCommands({ environment, isSecret })[1]!;
    // This takes the place of the client. The file gives the name of the program that reads it.
    const client = ['sh', '-c', 'printf "%s|" "$MYSQL_PWD" "$@"', 'client'];
    const args = command.slice(1).flatMap((word) => (word === 'mariadb' ? client : word));
    const env = { ...environment, PATH: process.env['PATH'] };
    expect(execFileSync(command[0]!, args, { env, encoding: 'utf8' })).toBe('cat|-u|a "b" $(c)|');
  });
});
