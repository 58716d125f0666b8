import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import {
  type BackupDataSource,
  findUnmatchedGlobs,
  isForRestic,
  isIncludedInBackup,
  listExcludedPaths,
} from '../../../../src/core/spec/backup-selection.ts';
import { type Backup, checkBackupReferences, mergeBackupSettings } from '../../../../src/core/spec/kinds/backup.ts';
import { chooseBootMode } from '../../../../src/core/spec/restore-boot.ts';
import { checkText } from '../../../../src/core/spec/validate/check-document.ts';

const HEAD = 'apiVersion: windlass/v1\nkind: Backup\n';
const read = (body: string) => checkText('Backup', 'backup.yaml', HEAD + body);
const backup = (body: string): Backup => {
  const { value, diagnostics } = read(body);
  expect(diagnostics).toEqual([]);
  return value!;
};

const volume = (name: string): BackupDataSource => ({ kind: 'volume', name });
/** Builds a bind mount of the app `shop`. */
const folder = (written: string): BackupDataSource => ({
  kind: 'bind',
  name: written.startsWith('../') ? `apps/${written.slice(3)}` : `apps/shop/${written}`,
  written,
});
const parseSource = (text: string): BackupDataSource =>
  /^\.\.?\//.test(text) ? folder(text.replace(/^\.\//, '')) : volume(text);

const FULL_CONFIG = `
quiesce: { db: stop, web: pause, cache: none }
volumes: { include: ["*data", "./uploads"], exclude: [cachedata] }
dump: [dump-db]
restore: [replay-db]
keep: { last: 3, daily: 7, weekly: 4, monthly: 12 }
schedule: "0 3 * * *"
drill: { schedule: "0 5 * * 0" }
`;

describe('backup.yaml', () => {
  it('is valid in the example of apps/README.md', () => {
    const text = readFileSync(join(import.meta.dirname, '../../../../apps/README.md'), 'utf8');
    const [, example] = /```yaml\n(apiVersion: windlass\/v1\nkind: Backup\n[^`]*)```/.exec(text) ?? [];
    expect(checkText('Backup', 'README.md', example ?? '').diagnostics).toEqual([]);
  });

  it.each([
    ['schedule: never', { drill: undefined, schedule: undefined }],
    ['schedule: never\ndrill: { schedule: "0 6 * * 0" }', { drill: { schedule: '0 6 * * 0' }, schedule: undefined }],
    ['drill: { schedule: never }', { drill: undefined, schedule: '0 3 * * *' }],
  ])('loses its schedules to a stack with %j', (own, expected) => {
    const { drill, schedule } = mergeBackupSettings(backup(FULL_CONFIG), backup(own));
    expect({ drill, schedule }).toEqual(expected);
  });

  it("keeps its own services' modes under a stack's `quiesce: auto`", () => {
    const { quiesce } = mergeBackupSettings(backup('quiesce: { db: none }'), backup('quiesce: auto'));
    expect(quiesce).toEqual({ db: 'none', '*': 'auto' });
  });

  it('is parsed with all its keys', () => {
    expect(backup(FULL_CONFIG)).toMatchObject({
      quiesce: { web: 'pause' },
      restore: ['replay-db'],
      keep: { monthly: 12 },
    });
  });

  it.each([
    ['quiesce: { db: halt }', 'expected one of stop, pause, none, auto'],
    ['quiesce: { "*": none }', 'auto'],
    ['quiesce: stop', '`auto`'],
    ['dump: [dump-db, dump-db]', 'duplicate'],
    ['restore: []', 'number of entries'],
    ['keep: {}', 'number of entries'],
    ['keep: { last: 0 }', 'wrong value'],
    ['volumes: { includes: [a] }', 'unknown key'],
    ['x-windlass-restore: { singleBoot: maybe }', 'wrong type'],
    ['x-windlass-restore: {}', 'singleBoot'],
    ['schedule: nightly', 'cron expression'],
    ['exclude: { data: [] }', 'number of entries'],
    ['exclude: { data: ["/etc"] }', 'wrong value'],
    ['exclude: { data: ["a/../b"] }', 'wrong value'],
  ])('refuses %s', (body, phrase) => {
    const { value, diagnostics } = read(body);
    expect(value).toBeNull();
    expect(diagnostics).toMatchObject([{ code: 'SPEC_INVALID', place: { line: 3 } }]);
    expect(diagnostics.map((diagnostic) => `${diagnostic.summary} ${diagnostic.detail}`).join('\n')).toContain(phrase);
  });

  it('excludes paths by volume and folder', () => {
    const read = backup('exclude: { data: ["cache/*", dev], "./up*": [tmp] }\n');
    expect(['data', './uploads', 'other'].map((name) => listExcludedPaths(read, parseSource(name)))).toEqual([
      ['cache/*', 'dev'],
      ['tmp'],
      [],
    ]);
    expect(listExcludedPaths(null, volume('data'))).toEqual([]);
  });

  it('rejects unknown jobs and services, with suggestions', () => {
    const checked = read(FULL_CONFIG);
    const found = checkBackupReferences(
      checked.value!,
      { jobs: ['dump-db', 'replay-dbs'], services: ['db', 'web'] },
      checked.place,
    );
    expect(
      found.map((diagnostic) => [diagnostic.code, diagnostic.summary, diagnostic.help, diagnostic.place?.line]),
    ).toEqual([
      ['JOB_UNKNOWN', expect.stringContaining('`replay-db`'), expect.stringContaining('`replay-dbs`'), 7],
      ['SERVICE_UNKNOWN', expect.stringContaining('`cache`'), undefined, 4],
    ]);
  });

  it.each([
    ['schedule: "0 0 30 2 *"', '`schedule`', /never.*0 0 30 2/],
    ['drill: { schedule: "0 25 * * *" }', '`drill.schedule`', /0 25/],
  ])('rejects an impossible schedule: %s', (body, key, detail) => {
    const checked = read(body);
    const found = checkBackupReferences(checked.value!, { jobs: [], services: null }, checked.place);
    expect(found).toMatchObject([
      {
        code: 'SPEC_INVALID',
        summary: expect.stringContaining(key),
        detail: expect.stringMatching(detail),
        place: { line: 3 },
      },
    ]);
  });

  it('is not checked for services until they are known', () => {
    const checked = read('quiesce: { db: stop }');
    expect(checkBackupReferences(checked.value!, { jobs: [], services: null }, checked.place)).toEqual([]);
  });
});

describe('volume selection', () => {
  it.each([
    [null, 'anything', true],
    ['', 'anything', true],
    ['volumes: { exclude: [cache] }', 'cache', false],
    ['volumes: { exclude: [cache] }', 'data', true],
    ['volumes: { include: ["*data"] }', 'pgdata', true],
    ['volumes: { include: ["*data"] }', 'media', false],
    ['volumes: { include: ["*data"], exclude: [tmpdata] }', 'tmpdata', false],
    ['volumes: { include: ["./uploads"] }', './uploads', true],
    ['volumes: { include: ["./uploads"] }', './uploads/deep', false],
    ['volumes: { include: ["./uploads"] }', '../uploads', false],
    ['volumes: { include: ["../uploads"] }', '../uploads', true],
    ['volumes: { include: ["./files/*"] }', './files/up', true],
    ['volumes: { include: ["./**"] }', './files/up', true],
    ['volumes: { include: ["apps/shop/uploads"] }', './uploads', true],
    ['volumes: { include: ["./apps/shop/uploads"] }', './uploads', true],
    ['volumes: { exclude: ["apps/*/uploads"] }', './uploads', false],
    // A volume and a folder can have the same name.
    ['volumes: { include: ["./uploads"] }', 'uploads', false],
    ['volumes: { include: [uploads] }', './uploads', false],
  ])('%s captures %s: %s', (body, name, expected) => {
    expect(isIncludedInBackup(body === null ? null : backup(body), parseSource(name))).toBe(expected);
  });

  it('reports globs that match nothing', () => {
    const body = `volumes: { include: [data, dat, "./up", "./upp", "apps/shop/up", "**"], exclude: ["tmp*"] }
exclude: { data: [a], "./gone": [b] }
restic: ["./**", media]
`;
    const unmatched = findUnmatchedGlobs(backup(body), [volume('data'), folder('up')]);
    expect(unmatched).toEqual([
      { glob: 'dat', path: ['volumes', 'include', 1] },
      { glob: './upp', path: ['volumes', 'include', 3] },
      { glob: 'tmp*', path: ['volumes', 'exclude', 0] },
      { glob: './gone', path: ['exclude', './gone'] },
      { glob: 'media', path: ['restic', 1] },
    ]);
    expect(findUnmatchedGlobs({ restic: ['**'] }, [])).toEqual([]);
  });
});

describe('boots after a restore', () => {
  it.each([
    [null, false, 'single', 'files in volumes'],
    ['quiesce: { db: stop }', false, 'single', 'files in volumes'],
    ['restore: [replay]', false, 'double', 'rebuild data'],
    [null, true, 'double', 'pre_restore'],
    ['dump: [dump]', false, 'double', 'not known'],
    ['restore: [replay]\nx-windlass-restore: { singleBoot: true }', true, 'single', 'singleBoot: true'],
    ['x-windlass-restore: { singleBoot: false }', false, 'double', 'singleBoot: false'],
  ])('%s with a pre_restore hook %s: %s', (body, hasRestoreHook, kind, why) => {
    const boot = chooseBootMode({ backup: body === null ? null : backup(body), hasRestoreHook });
    expect(boot.kind).toBe(kind);
    expect(boot.why).toContain(why);
  });
});

describe('restic selection', () => {
  it.each([
    ['', 'data', false],
    ['restic: []', 'data', false],
    ['restic: ["**"]', 'data', true],
    ['restic: ["**"]', './uploads/deep', true],
    ['restic: ["*"]', 'data', true],
    ['restic: [media, ./uploads]', 'data', false],
    ['restic: [media, ./uploads]', './uploads', true],
    ['restic: [media, ./uploads]', 'uploads', false],
  ])('%s: %s %s', (body, name, expected) => {
    expect(isForRestic(mergeBackupSettings(backup(body), null), parseSource(name))).toBe(expected);
  });

  it('of the stack overrides that of its app', () => {
    expect(mergeBackupSettings(backup('restic: ["**"]'), { restic: [] })).toEqual({ restic: [] });
  });
});

describe('settings', () => {
  it('of the stack win over those of its app, key by key', () => {
    expect(mergeBackupSettings(backup(FULL_CONFIG), { keep: { last: 1 } })).toEqual({
      keep: { last: 1 },
      quiesce: { db: 'stop', web: 'pause', cache: 'none' },
      volumes: { include: ['*data', './uploads'], exclude: ['cachedata'] },
      schedule: '0 3 * * *',
      drill: { schedule: '0 5 * * 0' },
      dump: ['dump-db'],
      restore: ['replay-db'],
    });
    expect(mergeBackupSettings(null, null)).toEqual({});
  });
});
