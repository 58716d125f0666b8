// Making a value secret changes what is shown, and never what is decided.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import * as fc from 'fast-check';
import { expect, it } from 'vitest';
import { listMountProviders } from '../../src/core/diff/shared-mounts.ts';
import { listUpdateWarnings, readUpdateConfig } from '../../src/core/diff/update-config.ts';
import { findFormerStacks } from '../../src/core/plan/renames.ts';
import { buildDesired } from '../../src/core/render/desired.ts';
import { isSetting, readSetting } from '../../src/core/state/service-fields.ts';
import { listServiceMounts } from '../../src/core/state/service-mounts.ts';
import { listDefinedUses } from '../../src/core/storage/stack-uses.ts';
import { SettleWatch } from '../../src/operations/runtime/compose/settle-watch.ts';
import { deployNodes, stack } from '../operations/reconcile/node-fleet.ts';
import { forgetResultVersion } from '../operations/resolve/earlier-release.ts';
import { bySuite } from '../sweep.ts';

const SERVICE = {
  image: 'registry.invalid/nextcloud:1',
  platform: 'linux/amd64',
  restart: 'unless-stopped',
  memswap_limit: '2147483648',
  networks: { default: { ipv4_address: '192.0.2.17' } },
  deploy: { replicas: 2, update_config: { order: 'start-first', monitor: '1m30s', failure_action: 'rollback' } },
  volumes_from: ['container:nextcloud-files:ro'],
  volumes: [
    { type: 'bind', source: '/srv/nextcloud/data', target: '/var/www/nextcloud' },
    { type: 'bind', source: `/srv/${'deep/'.repeat(90)}photos`, target: '/photos', read_only: true },
    { type: 'bind', source: '/run/nextcloud.sock', target: '/run/app.sock' },
    { type: 'volume', source: 'database', target: '/var/lib/database$$', volume: { subpath: 'nextcloud' } },
    { type: 'volume', target: '/cache' },
    { type: 'tmpfs', target: '/scratch' },
  ],
};

function resolve(secretValues: string[], service: object = SERVICE) {
  const context = { stack: 'app', project: 'app', treeDir: '/tree', projectDir: '/tree', salt: 'salt', secretValues };
  return buildDesired(
    { ...context, files: [], extensions: {}, owners: [], environment: {} },
    JSON.stringify({ name: 'app', services: { app: service }, volumes: { database: { name: 'app_database' } } }),
  );
}

it('reads the same definition, whichever part of a value is secret', async () => {
  const read = (desired) => {
    const [service] = desired.services;
    const paths = Object.keys(service.fields);
    return {
      desired: { ...desired, services: [{ ...service, fields: paths, exact: null }] },
      settings: paths.filter(isSetting).map((path) => readSetting(service, path)),
      mounts: listServiceMounts(service),
      uses: listDefinedUses(desired),
      providers: listMountProviders(service),
      update: readUpdateConfig(service),
      warnings: listUpdateWarnings(desired, service),
    };
  };
  const plain = resolve([]);
  expect(read(plain).mounts[1]).toMatchObject({ path: SERVICE.volumes[1].source });
  expect(read(plain).mounts[3]).toMatchObject({ name: 'app_database', target: '/var/lib/database$' });
  const part = fc
    .tuple(
      fc.constantFrom(...Object.values(plain.services[0].fields).filter(({ length }) => length >= 4)),
      fc.nat(),
      fc.nat(20),
    )
    .map(([value, start, extra]) => value.slice(start % (value.length - 3)).slice(0, 4 + extra));
  await fc.assert(
    fc.property(fc.array(part, { minLength: 1 }), (secrets) => {
      const masked = resolve(secrets);
      expect(masked.services[0].fields).not.toEqual(plain.services[0].fields);
      expect(read(masked)).toEqual(read(plain));
    }),
    { seed: 43, numRuns: 200 },
  );
});

it('waits for the next health check of a failing service, although its interval is a secret value', () => {
  const desired = resolve(['10m0s'], { image: 'web', healthcheck: { test: ['CMD', 'true'], interval: '10m0s' } });
  expect(desired.services[0].fields['healthcheck.interval']).toMatch(/^~/);
  const container = { id: 'a', service: 'app', number: 1, name: 'app-app-1', state: 'running', detail: null };
  const index = { containers: new Map([['app', [{ ...container, health: 'unhealthy', labels: {} }]]]) };
  let nowMs = 0;
  const watch = new SettleWatch({ nowMs: () => nowMs }, ['app']);
  const assessAfter = (minutes: number) => {
    nowMs = minutes * 60_000;
    return watch.assess({ resolved: { desired }, index, applied: null }).state;
  };
  expect(assessAfter(0)).toBe('waiting');
  expect(assessAfter(10)).toBe('waiting');
  expect(assessAfter(11)).toBe('failed');
});

it.each([
  ['a path', (name) => ({ volumes: [{ type: 'bind', source: `/srv/${name}`, target: '/data' }] })],
  ['a variable', (name) => ({ environment: { SITE: name } })],
])('tells a renamed stack from its twin by %s, whichever stack keeps that value secret', (_what, declare) => {
  const define = (name: string, secrets: string[] = []) => resolve(secrets, { image: 'web', ...declare(name) });
  const twin = { stack: 'twin', desired: define('photos') };
  const secretTwin = { stack: 'secret-twin', desired: define('photos', ['photos']) };
  const findFormer = (before: string[], after: string[], other: object) =>
    findFormerStacks(define('nextcloud', after), [
      other,
      { stack: 'former', desired: define('nextcloud', before) },
    ]).map(({ stack }) => stack);
  expect(findFormer(['nextcloud'], [], twin)).toEqual(['former']);
  expect(findFormer([], ['nextcloud'], secretTwin)).toEqual(['former']);
  expect(findFormer([], [], secretTwin)).toEqual(['former']);
  expect(findFormer(['nextcloud'], ['nextcloud'], secretTwin)).toEqual(['former']);
});

/** Deploys a stack whose password is `secret`, commits a change, and returns what Windlass plans and does. */
async function decide({ change, mount, hasData, isDown, isOldRecord }, secret: string) {
  const { sim, run, plan, converge, attic, cellar } = await deployNodes(stack('blog', ''));
  const folder = join(sim.dir, 'nextcloud-files');
  mkdirSync(folder);
  if (hasData) writeFileSync(join(folder, 'photo'), '1');
  const declare = ({ name = 'shop', node = 'attic', service = 'db', suffix = '' }) => {
    const volumes = [mount.replace('FOLDER', folder + suffix)];
    const definition = { image: 'windlass-test/web:1', environment: { DB_PASSWORD: secret }, volumes };
    const project = { services: { [service]: definition }, volumes: { 'nextcloud-files': {} } };
    return stack(name, `node: ${node}\nonDataLeft: refuse`, JSON.stringify(project));
  };
  sim.source.push(declare({}));
  await converge();
  const applied = sim.deps.store.applied('shop@attic');
  expect(applied.desired.services[0].exact !== undefined).toBe(secret !== 'unrelated-value');
  expect(JSON.parse((await run('get shop@attic -o json')).out).applied.desired.services[0]).not.toHaveProperty('exact');
  if (isOldRecord) {
    const services = applied.desired.services.map(({ exact: _exact, ...service }) => service);
    sim.deps.store.putApplied({ ...applied, desired: { ...applied.desired, services } });
    sim.deps.store.putResolved({ ...applied.desired, services });
    forgetResultVersion(sim.deps, 'shop@attic');
    sim.deps.state.stack.storage.delete('shop@attic');
  }
  attic.setReachable(!(isDown && change.node));
  sim.source.push({ shop: null, ...declare(change) });
  const planned = (await plan()).stacks.map(({ stack, state, code }) => ({ stack, state, code }));
  for (const world of [attic, cellar]) world.clearCalls();
  const { code } = await run('apply --yes');
  return { planned, code, calls: [attic, cellar].map((world) => world.mutatingCalls().map(({ method }) => method)) };
}

const CHANGES = [
  { node: 'cellar' },
  { name: 'store', suffix: '2' },
  { name: 'store' },
  { service: 'postgres' },
  { suffix: '2' },
];

it.each(CHANGES)(
  'plans and does the same for the change %j, whichever path is secret',
  { tags: 'release-too' },
  (change) => {
    const situation = fc.record({
      mount: fc.constantFrom(
        'FOLDER:/var/mount-point',
        'nextcloud-files:/var/mount-point',
        'FOLDER:/var/mount-point:ro',
      ),
      hasData: fc.boolean(),
      isDown: fc.boolean(),
      isOldRecord: fc.boolean(),
    });
    const known = { mount: 'FOLDER:/var/mount-point', hasData: true, isDown: false, isOldRecord: true };
    return fc.assert(
      fc.property(situation, fc.constantFrom('nextcloud-files', 'mount-point'), async (facts, secret) => {
        expect(await decide({ ...facts, change }, secret)).toEqual(
          await decide({ ...facts, change }, 'unrelated-value'),
        );
      }),
      {
        seed: 43 + CHANGES.indexOf(change),
        numRuns: bySuite({ ci: 2, release: 4 }),
        examples: [[known, 'nextcloud-files']],
        endOnFailure: true,
      },
    );
  },
);
