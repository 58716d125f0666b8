// Which deploys the hold of a new major version stops, and which it lets through.
import { expect, it } from 'vitest';
import { indexObserved } from '../../../src/core/diff/observed-index.ts';
import { notPreviewed } from '../../../src/core/preview/not-previewed.ts';
import { findUpgradeHold, listUsesToUpgrade } from '../../../src/operations/databases/version-change.ts';

/** The server runs `postgres:15`, and git names `image`. */
function findHold({
  image = 'postgres:16',
  database = 'postgres',
  files = '15\n',
  isRemoved = false,
  swarm = undefined,
  engine = {},
  judge = findUpgradeHold,
  ...rest
}) {
  const service = { name: 'db', image, build: null };
  const images = ['postgres:15', image].map((tag) => ({ id: tag, tags: [tag], digests: [], labels: {} }));
  const container = {
    id: 'c',
    name: 'db',
    project: 'shop',
    service: 'db',
    imageId: 'postgres:15',
    configHash: 'h',
    labels: {},
    mounts: [],
    ports: [],
    networks: [],
  };
  const deps = {
    settings: { stateDir: '/state' },
    source: { spec: { url: '/fleet' }, variant: () => null },
    state: { request: { restores: { list: () => [] } } },
    engine: {
      readSettings: async () => ({ container: {}, image: {} }),
      readFile: async () => files,
      readImageDefaults: async (id) => ({ environment: { PG_MAJOR: id.slice(9, 11) } }),
      listImageVolumes: async () => [],
      ...engine,
    },
  };
  return judge(deps, {
    name: 'shop',
    stack: { layout: { kind: 'compose' }, databases: database && { db: database } },
    snapshot: { revision: { commit: 'new' } },
    diff: { changes: [{ service: 'db', repair: swarm ? 'update' : isRemoved ? 'create' : 'recreate' }] },
    images: { pins: {} },
    index: indexObserved({ containers: isRemoved ? [] : [container], networks: [], volumes: [], images }),
    applied: { desired: { services: [{ ...service, image: 'postgres:15' }] }, images: { db: { id: 'postgres:15' } } },
    resolved: {
      desired: { project: 'shop', services: [service], swarm },
      project: async () => ({ services: { db: {} } }),
    },
    ...rest,
  });
}

const IN_PREVIEW = { readSettings: () => Promise.reject(notPreviewed('no')) };

it.each(
  Object.entries({
    'a later version': {},
    'an earlier version': { image: 'postgres:14' },
    'a server whose container was removed': { isRemoved: true },
    'a Swarm service': { swarm: {} },
    'a preview': { engine: IN_PREVIEW },
  }),
)('holds %s', async (_, change) => {
  expect(await findHold(change)).toMatchObject({ code: 'UPGRADE_REQUIRED', data: { service: 'db', from: 15 } });
});

it.each(
  Object.entries({
    'a minor version': { image: 'postgres:15.9' },
    'a minor version on Swarm': { image: 'postgres:15.9', swarm: {} },
    'a minor version in a preview': { image: 'postgres:15.9', engine: IN_PREVIEW },
    'a heal': { image: 'postgres:15', isRemoved: true },
    'the version that the files have': { files: '16\n' },
    'a server without files': { files: null },
    'an image that upgrades itself': { database: { kind: 'postgres', upgrade: 'image' } },
    'an undeclared database': { database: null },
    'a start without data': { allowedLoss: 'any' },
    'a restore': { attempt: { operation: 'restore' } },
  }),
)('lets %s through', async (_, change) => {
  expect(await findHold(change)).toBeNull();
});

it.each([
  ['runs', {}, ['/var/lib/postgresql/data']],
  ['has lost its container', { isRemoved: true }, ['/var/lib/postgresql/data', '/dumps']],
  ['has lost its container, and keeps its version', { isRemoved: true, image: 'postgres:15.9' }, []],
])('leaves to the upgrade the mounts of a server that %s', async (_, change, expected) => {
  const uses = [
    { service: 'db', container: 'c', target: '/var/lib/postgresql/data' },
    { service: 'db', container: 'c', target: '/dumps' },
    { service: 'app', container: 'a', target: '/uploads' },
  ];
  const selected = await findHold({ ...change, judge: (deps, stack) => listUsesToUpgrade(deps, stack, uses) });
  expect(selected.map(({ target }) => target)).toEqual(expected);
});

it('does not take unreadable files for missing ones', async () => {
  await expect(findHold({ engine: { readFile: () => Promise.reject(new Error('EIO')) } })).rejects.toThrow('EIO');
});
