import { describe, expect, it } from 'vitest';
import { chooseDiscoverGlobs } from '../../../src/core/init/discover-globs.ts';
import { matchGlobs } from '../../../src/core/spec/glob.ts';
import { loadFiles } from '../spec/load-files.ts';
import { init, planFiles, WEB } from './plan-files.ts';

describe('discovery', () => {
  it('finds nested, hidden and unusually named projects', () => {
    const { names, written } = init({
      'compose.yaml': WEB,
      'hosts/a/one/compose.yaml': WEB,
      'hosts/a/two/docker-compose.yml': WEB,
      '.deploy/docker-compose.prod.yml': WEB,
      'swarm/stack.yml': WEB,
    });
    expect(names).toEqual(['deploy', 'homelab', 'one@a', 'swarm', 'two@a']);
    expect(written).toMatchObject({
      'fleet.yaml': {
        name: 'homelab',
        discover: ['.', '.deploy/', 'hosts/a/*/'],
        defaults: { adopt: true },
      },
      '.deploy/stack.yaml': { files: ['docker-compose.prod.yml'] },
      'stacks/swarm.yaml': { files: ['../swarm/stack.yml'] },
    });
  });

  it('gives a reason for each file that it leaves out', () => {
    const { names, reasons } = init({
      'app/compose.yaml':
        'include: [../$PART/compose.yaml]\nservices:\n  web: { extends: { file: ../common/compose.yaml, service: web } }',
      'app/.env': 'PART=db',
      'app/compose.prod.yaml': WEB,
      'db/compose.yaml': WEB,
      'common/compose.yaml': WEB,
      'examples/all/compose.yaml': 'include: [../../app/compose.yaml]',
    });
    expect(names).toEqual(['app']);
    expect(reasons).toEqual({
      'app/compose.prod.yaml': 'override',
      'db/compose.yaml': 'included',
      'common/compose.yaml': 'extended',
      'examples/all/compose.yaml': 'example',
    });
  });

  it('leaves out the add-ons of a project, in any folder', () => {
    const service = (fields: string): string => `services:\n  extra: { image: nginx, ${fields} }\n`;
    const addOns = {
      'a/needs-service.yaml': service('depends_on: { web: { condition: service_started } }'),
      'b/compose.yaml': service('networks: [inner]'),
      'c/compose.yaml': service('network_mode: "service:web", profiles: [c]'),
      'd/compose.yaml': service('volumes: ["data:/data"]'),
      'e/compose.yaml': service('volumes: ["./e/conf:/conf"]'),
      'f/compose.yaml': service('tty: true'),
      'g/extra.yaml': service('tty: true'),
      'compose.extra.yaml': service('tty: true'),
    };
    const { names, reasons } = init({
      ...addOns,
      'compose.yaml': `${WEB}networks: { inner: {} }\nvolumes: { data: {} }\n`,
      'e/conf': '',
      '.env.example': 'COMPOSE_FILE=compose.yaml:f/compose.yaml',
      'README.md': 'Run `docker compose -f compose.yaml -f g/extra.yaml up -d`.',
      'optional/compose.yaml': service('depends_on: { web: { required: false } }'),
      'typo/compose.yaml': service('networks: [iner]'),
    });
    expect(names).toEqual(['homelab', 'optional', 'typo']);
    expect(reasons).toEqual(Object.fromEntries(Object.keys(addOns).map((file) => [file, 'add-on'])));
  });

  it('leaves out retired services, and the parts that a variable selects', () => {
    const retired = ['_archive/a', 'archive/b', 'stacks/inactive/c', 'd.old', 'apps/e-disabled', 'off'].map(
      (folder) => `${folder}/compose.yaml`,
    );
    const { names, reasons } = init({
      ...Object.fromEntries([...retired, 'archive/compose.yaml', 'gold/compose.yaml'].map((file) => [file, WEB])),
      'compose.yaml': 'include:\n  - parts/$HOST/web.yaml\n  # - off/compose.yaml\n',
      'parts/attic/web.yaml': WEB,
    });
    expect(names).toEqual(['archive', 'gold', 'homelab']);
    expect(reasons).toEqual({
      ...Object.fromEntries(retired.map((file) => [file, 'retired'])),
      'parts/attic/web.yaml': 'included',
    });
  });

  it('warns of other managers, and suspends a project that runs nothing else', () => {
    const { managers, suspended } = init({
      'komodo/compose.yaml': 'services: { core: { image: "ghcr.io/moghtech/komodo-core:$TAG" }, db: { image: mongo } }',
      'media/compose.yaml': `${WEB}  updater: { image: containrrr/watchtower:1 }`,
      'watch/compose.yaml': 'services: { watch: { image: containrrr/watchtower, command: --monitor-only } }',
    });
    expect(managers).toEqual([
      { tool: 'Komodo', kind: 'deployer', stack: 'komodo', name: 'core' },
      { tool: 'Watchtower', kind: 'updater', stack: 'media', name: 'updater' },
    ]);
    expect(suspended).toEqual(['komodo']);
  });

  it('ignores the `services` of other tools', () => {
    expect(planFiles({ '.woodpecker.yml': `${WEB}steps: {}`, 'homer.yml': 'services: [a]' })).toBeNull();
  });

  it('keeps a project with a syntax error, for validate to report', () => {
    expect(init({ 'app/compose.yaml': 'services: [' }).names).toEqual(['app']);
  });

  it('suspends projects whose name is ambiguous or had to change', () => {
    const { stacks, duplicates } = init({
      'a/db/compose.yaml': WEB,
      'b/db/compose.yaml': WEB,
      '写真/compose.yaml': WEB,
    });
    expect(stacks).toMatchObject(['b-db', 'db', 'project'].map((name) => ({ name, suspended: expect.any(String) })));
    expect(duplicates).toMatchObject([{ name: 'db', projects: [{ stack: 'db' }, { stack: 'b-db' }] }]);
  });

  it('stays exact within the limit on discover entries', () => {
    const wanted = ['!a', 'b\\c', 'd*', ...Array.from({ length: 150 }, (_, index) => `apps/${index}/docker`)];
    const unwanted = ['apps/example/docker', 'db'];
    const globs = chooseDiscoverGlobs(wanted, unwanted);
    expect(globs.length).toBeLessThanOrEqual(100);
    expect([...wanted, ...unwanted].filter((folder) => matchGlobs(globs, folder))).toEqual(wanted);
  });

  it('declares a project in stacks/ when no glob is exact', () => {
    const { written } = init({ 'exampl?/compose.yaml': WEB, 'example/compose.yaml': WEB });
    expect(written).toMatchObject({
      'fleet.yaml': { discover: [] },
      'stacks/exampl.yaml': { files: ['../exampl?/compose.yaml'] },
    });
  });
});

it('tells missing values from those that the checkout supplies', () => {
  const result = init(
    {
      'app/compose.yaml': `# $COMMENT
services:
  web:
    image: nginx:\${TAG:-1}
    command: $$ESCAPED $PASSWORD \${TOKEN:?}
    env_file: [web.env, { path: optional.env, required: false }]
    volumes: [./data:/data, ./new:/new]`,
    },
    { 'app/.env': 'PASSWORD=hunter2', 'app/data/row': '', 'app/compose.override.yaml': WEB },
  );
  expect(Object.fromEntries(result.missing.map(({ name, inOverlay }) => [name, inOverlay]))).toEqual({
    'app/.env': true,
    'app/data': true,
    'app/compose.override.yaml': true,
    PASSWORD: true,
    TOKEN: false,
    'app/web.env': false,
  });
  expect(JSON.stringify(result)).not.toContain('hunter2');
});

it('asks for the key to a SOPS file and takes no name from its ciphertext', () => {
  const { missing } = init({ 'app/compose.yaml': WEB, 'app/.env': 'COMPOSE_PROJECT_NAME=ENC[AES256_GCM,data:eA==]' });
  expect(missing).toEqual([{ stack: 'app', kind: 'key', name: 'app/.env', inOverlay: false }]);
});

describe('folders per host', () => {
  const files = {
    'hosts/attic/shop/compose.yaml': WEB,
    'hosts/cellar/shop/compose.yaml': WEB,
    'hosts/NAS.lan/compose.yaml': WEB,
    'hosts/local/wiki/compose.yaml': WEB,
    'hosts/common/logs/compose.yaml': WEB,
    'servers/minecraft/compose.yaml': WEB,
  };
  const ids = ['logs', 'minecraft', 'naslan@nas-lan', 'shop@attic', 'shop@cellar', 'wiki'];

  it('become nodes, on which equal names are no duplicates', () => {
    const { names, nodes, duplicates, written } = init(files);
    expect([names, duplicates]).toEqual([ids, []]);
    expect(nodes.map(({ name }) => name)).toEqual(['attic', 'cellar', 'nas-lan']);
    expect(Object.keys(written)).toEqual(['fleet.yaml']);
    const { fleet } = loadFiles({ ...files, ...Object.fromEntries(planFiles(files)!.files) });
    expect([...fleet.stacks.keys()]).toEqual(ids);
  });

  it('stay local in an existing fleet that names no node', () => {
    const plan = planFiles({ 'hosts/attic/shop/compose.yaml': WEB, 'fleet.yaml': 'discover: [hosts/*/*/]' });
    expect(plan?.report).toMatchObject({ stacks: [{ name: 'shop' }], nodes: [] });
  });
});

describe('doco-cd', () => {
  it('turns contexts and targets into nodes', () => {
    const files = {
      '.doco-cd.yaml': '{ name: shop, working_dir: app }\n---\n{ name: shop, working_dir: app, context: Edge.1 }',
      '.doco-cd.prod.yaml': '{ name: shop, working_dir: app }',
      'app/compose.yaml': WEB,
    };
    const { nodes, stacks } = init(files);
    expect(nodes).toEqual([
      { name: 'edge-1', context: 'Edge.1' },
      { name: 'prod', context: null },
    ]);
    expect(stacks.map(({ suspended }) => suspended)).toEqual([null, null, null]);
    const { fleet } = loadFiles({ ...files, ...Object.fromEntries(planFiles(files)!.files) });
    expect([...fleet.stacks.keys()]).toEqual(['shop', 'shop@edge-1', 'shop@prod']);
  });

  it('imports deployments and reports what it cannot carry over', () => {
    const { written, unsupported, reasons } = init({
      '.doco-cd.yml': `name: shop
working_dir: app
repository_url: https://example.org/team/infra
compose_files: [compose.yaml, absent.yaml, prod.yaml]
profiles: [web]
env_files: [prod.env]
environment: { VERSION: 1.10, UMASK: 0022 }
timeout: 60
force_recreate: true
---
{ name: staging, working_dir: app }
---
{ name: removed, working_dir: removed, destroy: { enabled: true } }
---
{ name: other, repository_url: "https://example.org/team/other.git" }`,
      'app/compose.yaml': WEB,
      'app/prod.yaml': WEB,
      'app/prod.env': '',
      'removed/compose.yaml': WEB,
      'bootstrap/compose.yaml': WEB,
    });
    expect(written).toMatchObject({
      'app/stack.yaml': {
        name: 'shop',
        files: ['compose.yaml', 'prod.yaml'],
        profiles: ['web'],
        envFiles: ['prod.env'],
        vars: { VERSION: '1.10', UMASK: '0022' },
        timeout: '60s',
      },
      'stacks/staging.yaml': { files: ['../app/compose.yaml'] },
      'bootstrap/stack.yaml': { suspend: { reason: expect.any(String) } },
    });
    expect(unsupported.map(({ field }) => field)).toEqual(['force_recreate', 'repository_url']);
    expect(reasons).toEqual({ 'removed/compose.yaml': 'destroyed' });
  });

  it('merges nested files into discovered deployments', () => {
    const { written } = init({
      '.doco-cd.yaml': 'working_dir: apps\nauto_discover: true\nprofiles: [a]\nenvironment: { A: a }',
      'apps/one/.doco-cd.yaml': 'profiles: []\nenvironment: { B: b }',
      'apps/one/compose.yaml': WEB,
    });
    expect(written['apps/one/stack.yaml']).toMatchObject({ name: 'one', profiles: ['a'], vars: { A: 'a', B: 'b' } });
  });

  it('reports a wrong field with its position', () => {
    expect(init({ '.doco-cd.yaml': 'name: a\nprofiles: web' }).errors).toMatchObject([
      { code: 'SPEC_INVALID', place: { line: 2 } },
    ]);
  });
});
