// What `windlass init` makes of the projects on the engines. The checkout is /srv/lab.
import { expect, it } from 'vitest';
import type { Workload } from '../../../src/core/init/engine-projects.ts';
import { type Files, init, WEB } from './plan-files.ts';

interface Started {
  service?: string;
  image?: string;
  envFiles?: string;
  isRunning?: boolean;
  createdAtMs?: number;
}

function container(project: string, files: string, started: Started = {}): Workload {
  const { service = 'web', envFiles = '', ...fields } = started;
  const labels = {
    'com.docker.compose.project': project,
    'com.docker.compose.service': service,
    'com.docker.compose.project.working_dir': files.split(',')[0]!.replace(/\/[^/]*$/, ''),
    'com.docker.compose.project.config_files': files,
    'com.docker.compose.project.environment_file': envFiles,
  };
  return { kind: 'container', name: service, image: 'nginx:1', isRunning: true, createdAtMs: 0, labels, ...fields };
}

function initWith(tracked: Files, nodes: Record<string, Workload[] | null>, ignored: Files = {}) {
  const engines = Object.entries(nodes).map(([node, workloads]) => ({
    node,
    problem: workloads ? null : 'no answer',
    workloads: workloads ?? [],
  }));
  return init(tracked, ignored, { engines });
}

it('writes down the name, files, env files and profiles with which a project was started', () => {
  const { written, reasons, notes } = initWith(
    {
      'shop/compose.yaml': `${WEB}  admin: { image: a, profiles: [all, tools] }\n  debug: { image: d, profiles: [all] }`,
      'shop/compose.override.yaml': WEB,
      'shop/front.yaml': 'services: { front: { image: nginx } }',
      'shop/gone.yaml': 'services: { gone: { image: nginx } }',
    },
    {
      local: [
        container('live', '/srv/lab/shop/compose.yaml,/srv/lab/shop/front.yaml', { service: 'front' }),
        container('live', '/srv/lab/shop/compose.yaml,/srv/lab/shop/gone.yaml', { service: 'gone', isRunning: false }),
        container('live', '/srv/lab/shop/compose.yaml', {
          service: 'admin',
          createdAtMs: 1,
          envFiles: '/srv/lab/live.env,/etc/shop.env,/dev/fd/63',
        }),
      ],
    },
    { 'live.env': 'PASSWORD=hunter2' },
  );
  expect(written['shop/stack.yaml']).toEqual({
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    name: 'live',
    files: ['compose.yaml', 'front.yaml'],
    envFiles: ['../live.env', '/etc/shop.env'],
    profiles: ['tools'],
  });
  expect(Object.keys(reasons).sort()).toEqual(['shop/compose.override.yaml', 'shop/gone.yaml']);
  expect(notes).toHaveLength(2);
});

it('reports what runs without being in git, and suspends what does not run', () => {
  const files = { 'a/compose.yaml': WEB, 'b/compose.yaml': WEB, 'c/compose.yaml': WEB, 'compose.yaml': WEB };
  const other = container('other', '/opt/other/compose.yaml');
  const updater = { ...other, image: 'containrrr/watchtower', labels: {} };
  const stopped = container('c', '/srv/lab/c/compose.yaml', { isRunning: false });
  const report = initWith(files, { local: [container('a', '/srv/lab/a/compose.yaml'), stopped, other, updater] });
  expect(report).toMatchObject({
    notInGit: [{ name: 'other', node: 'local', folder: '/opt/other' }],
    notRunning: ['b', 'homelab'],
    suspended: ['b', 'c', 'homelab'],
    managers: [{ tool: 'Watchtower', stack: null }],
  });
  expect(initWith(files, { local: [other] }).written).toEqual(init(files).written);
  expect(initWith(files, { local: null })).toMatchObject({ written: init(files).written, notRunning: [] });
});

it('lets what runs overrule each guess from the files', () => {
  const { stacks } = initWith(
    {
      'archived/blog/compose.yaml': WEB,
      'a/db/compose.yaml': WEB,
      'b/db/compose.yaml': WEB,
      'agent/compose.yaml': 'services: { web: { image: nginx, deploy: { mode: global } } }',
    },
    {
      local: ['archived/blog', 'b/db', 'agent'].map((path) =>
        container(path.split('/').at(-1)!, `/srv/lab/${path}/compose.yaml`),
      ),
    },
  );
  expect(stacks.map(({ name, files, suspended, swarm }) => [name, files[0], suspended !== null, swarm])).toEqual([
    ['a-db', 'a/db/compose.yaml', true, undefined],
    ['agent', 'agent/compose.yaml', false, undefined],
    ['blog', 'archived/blog/compose.yaml', false, undefined],
    ['db', 'b/db/compose.yaml', false, undefined],
  ]);
});

it('declares each copy of a folder, but not that of a second clone or a file that is only named alike', () => {
  const { names, notInGit } = initWith(
    { 'shop/compose.yaml': WEB, 'wiki/compose.yaml': WEB },
    {
      local: [
        container('one', '/srv/lab/shop/compose.yaml'),
        container('two', '/srv/lab/shop/compose.yaml'),
        container('trial', '/home/me/lab/shop/compose.yaml'),
        container('notes', '/opt/wiki/compose.yaml', { image: 'dokuwiki' }),
      ],
    },
  );
  expect([names, notInGit.map(({ name }) => name)]).toEqual([
    ['one', 'two', 'wiki'],
    ['notes', 'trial'],
  ]);
});

it('places projects on the nodes that run them, and finds the checkouts there', () => {
  const { names, checkouts, nodes, suspended, written } = initWith(
    {
      'db/compose.yaml': WEB,
      'hosts/main/a/compose.yaml': WEB,
      'hosts/main/b/compose.yaml': WEB,
      'hosts/far/c/compose.yaml': WEB,
    },
    {
      local: [container('a', '/srv/lab/hosts/main/a/compose.yaml')],
      attic: [container('db', '/home/me/lab/db/compose.yaml,/home/me/lab/db/compose.override.yaml')],
      cellar: [container('db', '/srv/lab/db/compose.yaml')],
      far: null,
    },
  );
  expect([names, suspended, nodes]).toEqual([['a', 'b', 'c@far', 'db@attic', 'db@cellar'], ['b'], []]);
  expect(written['fleet.yaml'].nodes).toEqual({ local: { folders: ['hosts/main/'] } });
  expect(written['db/stack.yaml']).toMatchObject({ node: 'attic', files: ['compose.yaml', 'compose.override.yaml'] });
  expect(checkouts).toEqual([
    { node: 'attic', folder: '/home/me/lab', stacks: ['db@attic'] },
    { node: 'cellar', folder: '/srv/lab', stacks: ['db@cellar'] },
  ]);
});

it('recognises the projects of Portainer and Komodo, without the env files that those generate', () => {
  const { written, suspended } = initWith(
    {
      'komodo.toml': '[[stack]]\nname = "shop"\n[stack.config]\nrun_directory = "app"\nenvironment = "A=b"',
      'app/compose.yaml': WEB,
      'compose.yaml': WEB,
      'pasted/compose.yaml': 'services: { db: { image: db } }',
    },
    {
      local: [
        container('shop', '/etc/komodo/stacks/shop/app/compose.yaml', {
          envFiles: '/etc/komodo/stacks/shop/app/.env.x',
        }),
        container('site', '/data/compose/7/compose.yaml', { envFiles: '/data/compose/7/stack.env' }),
        container('pasted', '/data/compose/8/docker-compose.yml', { service: 'db' }),
      ],
    },
  );
  const header = { apiVersion: 'windlass/v1', kind: 'Stack' };
  expect(written['app/stack.yaml']).toEqual({ ...header, name: 'shop', vars: { A: 'b' } });
  expect(written['stack.yaml']).toEqual({ ...header, name: 'site' });
  expect(suspended).toEqual([]);
});

it('suspends a project that was started with a file from outside the repository', () => {
  const local = [container('a', '/srv/lab/a/compose.yaml,/root/extra.yaml')];
  expect(initWith({ 'a/compose.yaml': WEB }, { local }).suspended).toEqual(['a']);
});

it('finds the file of a Swarm stack by its services', () => {
  const labels = { 'com.docker.stack.namespace': 'prod' };
  const service = {
    kind: 'service',
    name: 'prod_web',
    image: 'nginx:1@sha256:0',
    isRunning: true,
    createdAtMs: 0,
    labels,
  } as const;
  const { written } = initWith(
    { 'a/compose.yaml': WEB, 'b/compose.yaml': 'services: { web: { image: httpd } }' },
    { local: [service] },
  );
  expect(written['a/stack.yaml']).toMatchObject({ name: 'prod', runtime: 'swarm' });
});

it('adds no second stack for a project that an existing document declares under another name', () => {
  const { names, notes } = initWith(
    { 'a/compose.yaml': WEB, 'a/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nname: a' },
    { local: [container('live', '/srv/lab/a/compose.yaml')] },
  );
  expect([names, notes]).toMatchObject([['a'], [{ stack: 'live' }]]);
});

it.each([
  ['containrrr/watchtower', false, { manager: 0 }],
  ['containrrr/watchtower', true, { manager: 0 }],
  ['portainer/portainer-ce', false, { manager: 0 }],
  ['portainer/portainer-ce', true, undefined],
])('gives %s beside other services, if running is %s, the replicas %j', (image, isRunning, replicas) => {
  const file = '/srv/lab/a/compose.yaml';
  const { written, managers, suspended } = initWith(
    { 'a/compose.yaml': `${WEB}  manager: { image: ${image} }` },
    { local: [container('a', file), container('a', file, { service: 'manager', image, isRunning })] },
  );
  expect(written['a/stack.yaml']?.replicas).toEqual(replicas);
  expect(suspended).toEqual([]);
  expect(managers).toHaveLength(isRunning ? 1 : 0);
});

it('names the tracked env files that were edited in the checkout', () => {
  const { notes } = init(
    {
      'a/compose.yaml': 'services: { web: { image: nginx, env_file: [b.env, c.env] } }',
      'a/.env': '',
      'a/b.env': '',
      'a/c.env': '',
    },
    { 'a/.env': 'A=1', 'a/b.env': 'B=1' },
  );
  expect(notes.map(({ text }) => text.split(' ')[0])).toEqual(['a/.env', 'a/b.env']);
});
