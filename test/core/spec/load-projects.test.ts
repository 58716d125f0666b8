import { describe, expect, it } from 'vitest';
import type { DeployedStack, LoadedFleet, LoadInput } from '../../../src/core/spec/loaded.ts';
import { type Content, type Files, loadFiles } from './load-files.ts';

const compose = 'services:\n  web:\n    image: web\n';
const stack = (body: string): string => `apiVersion: windlass/v1\nkind: Stack\n${body}`;
const fleetFile = (body: string): string => `apiVersion: windlass/v1\nkind: Fleet\n${body}`;
const load = (files: Files, input: Partial<LoadInput> = {}): LoadedFleet => loadFiles(files, input).fleet;
const names = (fleet: LoadedFleet): string[] => [...fleet.stacks.keys()];
const deployedAt = (name: string, directory: string, isFromArchive = false): DeployedStack => ({
  name,
  directory,
  isFromArchive,
});

describe('a stack.yaml outside stacks/', () => {
  it.each<[string, Content]>([
    ['a tab', stack('suspend:\n\treason: x\n')],
    ['a duplicate key', stack('vars: {}\nvars: {}\n')],
    ['a second document', stack('---\nvars: {}\n')],
    ['a syntax error and no header', 'vars: ['],
    ['a misspelled apiVersion', 'apiversion: windlass/v1\nkind: Stack\n'],
    ['another encoding', { refused: 'not-utf8' }],
    ['a link to a Stack document', { link: '../settings.yaml' }],
  ])('stops its stack when it has %s', (_, content) => {
    const fleet = load({
      'a/compose.yaml': compose,
      'a/stack.yaml': content,
      'b/compose.yaml': compose,
      'settings.yaml': stack(''),
    });
    expect([names(fleet), [...fleet.broken.keys()]]).toEqual([['b'], ['a']]);
  });

  it.each([
    'Resources: { Id: !Ref Bucket }',
    'kind: Pod\n---\nkind: Service',
    'apiVersion: pulumi.com/v1\nkind: Stack',
    compose,
  ])('is ignored when it belongs to another tool: %j', (text) =>
    expect(names(load({ 'a/compose.yaml': compose, 'a/stack.yaml': text }))).toEqual(['a']),
  );
});

describe('vars', () => {
  it("keep their spelling, and the stack's win over the fleet's", () => {
    const fleet = load({
      'fleet.yaml': fleetFile('vars: { UMASK: 0022, TAG: old }'),
      'a/compose.yaml': compose,
      'a/stack.yaml': stack(
        'vars: { TAG: &tag 1.10, SAME: *tag, SHA: 12e3, ID: 12345678901234567891, ON: True, PORT: 80 }',
      ),
    });
    expect(fleet.stacks.get('a')?.vars).toEqual({
      UMASK: '0022',
      TAG: '1.10',
      SAME: '1.10',
      SHA: '12e3',
      ID: '12345678901234567891',
      ON: 'True',
      PORT: 80,
    });
  });

  it('of the fleet reach an app only if it declares them', () => {
    const fleet = load({
      'fleet.yaml': fleetFile('vars: { tag: 16, OTHER: x }'),
      'apps/db/app.yaml': 'apiVersion: windlass/v1\nkind: App\nversion: "1"\nvars: { tag: { default: "15" } }',
      'apps/db/compose.yaml': compose,
      'stacks/pg.yaml': stack('app: db'),
    });
    expect(fleet.stacks.get('pg')?.vars).toEqual({ tag: '16' });
  });

  it('select the name, files and profiles ahead of .env', () => {
    const fleet = load({
      'a/prod.yaml': compose,
      'a/.env': 'COMPOSE_PROFILES=dev',
      'a/stack.yaml': stack('vars: { COMPOSE_PROJECT_NAME: shop, COMPOSE_FILE: prod.yaml, COMPOSE_PROFILES: "x,y" }'),
    });
    expect(fleet.stacks.get('shop')?.layout).toMatchObject({ files: ['a/prod.yaml'], profiles: ['x', 'y'] });
  });

  it.each(['site.conf', '/srv/site.conf'])('stand in for a .env that links to %s', (link) =>
    expect(names(load({ 'a/compose.yaml': compose, 'a/.env': { link } }))).toEqual(['a']),
  );
});

describe('files, profiles, envFiles and dependsOn', () => {
  const shop = { 'shop/compose.yaml': compose, 'shop/test.env': 'COMPOSE_PROFILES=debug', 'db/compose.yaml': compose };
  const listed = (body: string): string => stack(`files: [../shop/compose.yaml]\n${body}`);

  it('declare several stacks over one folder', () => {
    const fleet = load({
      ...shop,
      'stacks/live.yaml': listed('dependsOn: [db]'),
      'stacks/test.yaml': listed('envFiles: [../shop/test.env]'),
    });
    expect(fleet.layers).toEqual([['db', 'test'], ['live']]);
    expect(fleet.stacks.get('test')?.layout).toEqual({
      kind: 'compose',
      directory: 'shop',
      files: ['shop/compose.yaml'],
      profiles: ['debug'],
      envFiles: ['shop/test.env'],
    });
  });

  it.each(['wiki.yml', 'wiki/stack.yml'])('deploy the Compose file stacks/%s', (file) => {
    const files = { [`stacks/${file}`]: compose, 'stacks/wiki.stack.yaml': stack(`name: wiki\nfiles: [${file}]`) };
    expect(load(files, { deployed: [deployedAt('wiki', 'stacks')] })).toMatchObject({
      layers: [['wiki']],
      diagnostics: [],
    });
  });

  it('keep the stack that is already deployed from that folder', () =>
    expect(
      names(load({ ...shop, 'stacks/test.yaml': listed('') }, { deployed: [deployedAt('shop', 'shop')] })),
    ).toEqual(['db', 'shop', 'test']));

  it.each([
    ['vars: [', 'YAML_INVALID'],
    ['envFiles: [missing.env]', 'REFERENCE_MISSING'],
    ['envFiles: [../../x.env]', 'PATH_OUTSIDE'],
    ['dependsOn: [bd]', 'PROVIDER_UNKNOWN'],
    ['dependsOn: [live]', 'DEPENDENCY_CYCLE'],
    ['vars: { COMPOSE_PROFILES: "ref+env://X" }', 'VAR_INVALID'],
  ])('reject %s without deploying the folder instead', (body, code) => {
    const fleet = load({ ...shop, 'stacks/live.yaml': listed(body) });
    expect(fleet.broken.get('live')).toMatchObject([{ code, place: { file: 'stacks/live.yaml' } }]);
    expect(names(fleet)).toEqual(['db']);
  });

  // The deploy gate compares stacks without their layout, so the digest has to cover it.
  it.each<Files>([
    { 'stacks/live.yaml': listed('profiles: [debug]') },
    { 'stacks/live.yaml': listed('envFiles: [../shop/test.env]') },
    { 'stacks/live.yaml': stack('files: [../shop/compose.yaml, ../db/compose.yaml]') },
    { 'fleet.yaml': fleetFile('vars: { TAG: new }') },
  ])('change the source digest: %j', (change) => {
    const digest = (files: Files): string | undefined =>
      load({ ...shop, 'stacks/live.yaml': listed(''), ...files }).stacks.get('live')?.sourceDigest;
    expect(digest(change)).toHaveLength(64);
    expect(digest(change)).not.toBe(digest({}));
  });
});

describe('projects that are not deployed', () => {
  it('are named, unless a stack uses them', () => {
    const skipped = ['hosts/a/wiki/compose.yaml', 'mail/docker-compose.prod.yml', 'stacks/media.yml'];
    const fleet = load({
      ...Object.fromEntries(skipped.map((path) => [path, compose])),
      'a/compose.yaml': 'include: [parts/db/compose.yaml]',
      'a/parts/db/compose.yaml': compose,
      theme: { submodule: true },
    });
    expect(fleet.diagnostics).toMatchObject(
      [...skipped, 'theme'].map((file) => ({ code: 'PROJECT_SKIPPED', severity: 'warning', place: { file } })),
    );
  });

  it.each<[string, Content, string]>([
    ['shop', { submodule: true }, 'shop'],
    ['hosts', { submodule: true }, 'hosts/a/store'],
    ['services', { link: 'elsewhere' }, 'services/shop'],
    ['stacks', { submodule: true }, 'apps/postgres'],
  ])('are not pruned when %s becomes %j', (path, content, directory) =>
    expect(load({ [path]: content }, { deployed: [deployedAt('shop', directory)] }).broken.get('shop')).toMatchObject([
      { code: 'TREE_REFUSED', place: { file: path } },
    ]),
  );
});

describe('an unnamed root project', () => {
  const files = { 'compose.yaml': compose };

  it('is named after the repository and answers to `root`', () => {
    const fleet = load(
      { ...files, 'a/compose.yaml': compose, 'a/stack.yaml': stack('dependsOn: [root]') },
      { repositoryName: 'Home.Lab' },
    );
    expect(fleet).toMatchObject({ rootStack: 'homelab', layers: [['homelab'], ['a']] });
  });

  it('stays `root` once deployed as that, also beside a clone', () =>
    expect(
      names(load(files, { repositoryName: 'lab', deployed: [deployedAt('lab', '', true), deployedAt('root', '')] })),
    ).toEqual(['root']));

  it('is `root` on a new host when a request restores `root`', () => {
    const request = `apiVersion: windlass/v1\nkind: Restore\nstack: root\narchive: ${'a'.repeat(64)}\nreason: new host\nexpires: 2026-01-02T00:00:00Z`;
    expect(names(load({ ...files, 'requests/restore.yaml': request }, { repositoryName: 'lab' }))).toEqual(['root']);
  });

  it('is `root` when a folder has the name of the repository', () =>
    expect(names(load({ ...files, 'lab/compose.yaml': compose }, { repositoryName: 'lab' }))).toEqual(['lab', 'root']));

  it('keeps its name when the source URL changes, until git names it', () => {
    const nameRecords = load(files, { repositoryName: 'lab' }).changedNameRecords ?? new Map();
    const input = { repositoryName: 'mirror', nameRecords, deployed: [deployedAt('lab', '')] };
    expect(load(files, input)).toMatchObject({ rootStack: 'lab', diagnostics: [{ code: 'NAME_KEPT' }] });
    expect(names(load({ 'compose.yaml': `name: shop\n${compose}` }, input))).toEqual(['shop']);
  });
});
