import { describe, expect, it } from 'vitest';
import type { DiffInput } from '../../../src/core/diff/context.ts';
import { diffStack } from '../../../src/core/diff/diff.ts';
import { formatChange } from '../../../src/core/plan/format.ts';
import type { ContainerDetail, ObservedContainer } from '../../../src/core/state/observed.ts';
import { applied, container, desired, NO_LIMITS, observed, service } from './builders.ts';

const COVERED = { path: '/mnt/disk', coveredAt: '/mnt/disk', beneath: '/', target: '/data', files: [] };
const SHARED_VOLUME = { kind: 'volume', name: 'disk', source: '', destination: '/data', isReadOnly: false } as const;

const diff = (overrides: Partial<DiffInput> = {}) =>
  diffStack({
    desired: desired(),
    index: observed(),
    applied: applied(),
    adopt: false,
    attempted: false,
    edited: [],
    ...overrides,
  });
const summarize = (overrides: Partial<DiffInput> = {}) =>
  diff(overrides).changes.map((change) => `${change.repair} ${change.service || change.name}: ${change.cause}`);

const ownNetwork = observed().observed.networks[0]!;
const detailed = (detail: object) => container({ detail: { ...container().detail!, ...detail } });

describe('the drift matrix', () => {
  const rows: readonly [string, Partial<DiffInput>, readonly string[]][] = [
    ['nothing differs', {}, []],
    [
      'a stopped container is started',
      { index: observed([container({ state: 'exited', exitCode: 137 })]) },
      ['start web: stopped'],
    ],
    [
      'a manually stopped container with exit code 0 is started',
      { index: observed([container({ state: 'exited', exitCode: 0, stoppedByHand: true })]) },
      ['start web: stopped'],
    ],
    [
      'a server that exited with 0 unobserved is started',
      { index: observed([container({ state: 'exited', exitCode: 0 })]) },
      ['start web: stopped'],
    ],
    [
      'a container that was only created is started',
      { index: observed([container({ state: 'created' })]) },
      ['start web: never-started'],
    ],
    ['a removed container is created', { index: observed([]) }, ['create web: container-missing']],
    ['a paused container is unpaused', { index: observed([container({ state: 'paused' })]) }, ['unpause web: paused']],
    ['an unhealthy container is not touched', { index: observed([container({ health: 'unhealthy' })]) }, []],
    ['a crash loop is not touched', { index: observed([container({ state: 'restarting' })]) }, []],
    [
      'a renamed container gets its name back',
      { index: observed([container({ name: 'mine' })]) },
      ['rename web: renamed'],
    ],
    [
      'an extra network is disconnected',
      {
        index: observed([
          container({
            networks: [
              { name: 'shop_default', id: 'net1' },
              { name: 'other', id: 'net9' },
            ],
          }),
        ]),
      },
      ['disconnect web: connected'],
    ],
    [
      'a detached network is joined again',
      { index: observed([container({ networks: [] })]) },
      ['connect web: disconnected'],
    ],
    [
      'a deleted network recreates its services',
      { index: observed([container()], { networks: [] }) },
      ['recreate web: network-missing'],
    ],
    [
      'a lost alias is restored',
      { index: observed([detailed({ aliases: { shop_default: ['abc'] } })]) },
      ['connect web: alias-lost'],
    ],
    ...[
      { have: ['10.0.0.5'], changes: [] },
      { have: ['10.0.0.6'], changes: ['connect web: address-lost'] },
      { have: [], changes: ['connect web: address-lost'] },
    ].map(
      ({ have, changes }) =>
        [
          `a container that should have 10.0.0.5 has the fixed addresses [${have}]`,
          {
            desired: desired([service({ fields: { 'networks.default.ipv4_address': '10.0.0.5' } })]),
            index: observed([detailed({ addresses: { shop_default: have } })]),
          },
          changes,
        ] as [string, object, string[]],
    ),
    ...[
      { have: 259_999_984, changes: [] },
      { have: 260_000_000, changes: [] },
      { have: 261_000_000, changes: ['update web: resources-changed'] },
    ].map(
      ({ have, changes }) =>
        [
          `a container with \`cpus: 0.26\` has ${have} nanoseconds`,
          {
            desired: desired([service({ resources: { ...NO_LIMITS, nanoCpus: 260_000_000 } })]),
            index: observed([detailed({ resources: { ...NO_LIMITS, nanoCpus: have } })]),
          },
          changes,
        ] as [string, object, string[]],
    ),
    [
      'a detached container with a fixed MAC address is recreated',
      {
        desired: desired([service({ fields: { 'networks.default.mac_address': '02:00:00:00:00:01' } })]),
        index: observed([container({ networks: [] })]),
      },
      ['recreate web: disconnected'],
    ],
    [
      'a raised limit is reset',
      {
        desired: desired([service({ resources: { ...NO_LIMITS, memoryBytes: 64 } })]),
        index: observed([detailed({ resources: { ...NO_LIMITS, memoryBytes: 128 } })]),
      },
      ['update web: resources-changed'],
    ],
    [
      'a limit that the engine cannot unset recreates the container',
      { index: observed([detailed({ resources: { ...NO_LIMITS, memoryBytes: 128 } })]) },
      ['recreate web: resources-changed'],
    ],
    [
      'a manually changed restart policy is reset',
      { index: observed([detailed({ resources: { ...NO_LIMITS, restart: 'always' } })]) },
      ['update web: resources-changed'],
    ],
    [
      'a moved tag recreates the container',
      { index: observed([container()], { images: [{ id: 'sha256:two', tags: ['site:1'], digests: [], labels: {} }] }) },
      ['recreate web: image-moved'],
    ],
    ['a deleted tag changes nothing while the container runs', { index: observed([container()], { images: [] }) }, []],
    [
      'a manually added replica is removed',
      { index: observed([container(), container({ id: 'c2', name: 'shop-web-2', number: 2 })]) },
      ['remove web: scaled-down'],
    ],
    [
      'a service that is no longer declared is removed',
      { index: observed([container(), container({ id: 'c2', name: 'shop-old-1', service: 'old' })]) },
      ['remove old: service-removed'],
    ],
    [
      'a container with project labels that Compose did not create is left alone',
      { index: observed([container(), container({ id: 'c2', name: 'x', service: 'web', configHash: '' })]) },
      [],
    ],
    [
      'the leftover of an interrupted recreate is removed',
      { index: observed([container(), container({ id: 'c2', name: 'abcdefabcdef_shop-web-1', state: 'created' })]) },
      ['remove web: leftover'],
    ],
    [
      'a one-off run is not drift',
      { index: observed([container(), container({ id: 'c2', name: 'run', oneOff: true })]) },
      [],
    ],
    [
      'a changed network definition recreates its services',
      {
        desired: desired([service()], {
          networks: [{ key: 'default', name: 'shop_default', external: false, hash: 'n2', internal: false }],
        }),
      },
      ['recreate web: network-changed'],
    ],
    [
      'a network with the expected labels but different options is removed, and its services are recreated',
      { index: observed([container()], { networks: [{ ...ownNetwork, internal: true }] }) },
      ['remove-network shop_default: network-altered', 'recreate web: network-altered'],
    ],
    [
      'an altered network is kept while another project uses it',
      {
        index: observed([container(), container({ id: 'c9', name: 'guest', project: 'other' })], {
          networks: [{ ...ownNetwork, internal: true }],
        }),
      },
      [],
    ],
    [
      'a published port without a listener restarts its container',
      { index: observed([container({ deafPorts: [8080] })]) },
      ['restart web: port-deaf'],
    ],
    [
      'a disk that was mounted over a folder restarts its container',
      { index: observed([container({ coveredMounts: [COVERED] })]) },
      ['restart web: mount-covered'],
    ],
    [
      'a covered volume that another container keeps mounted restarts nothing',
      {
        index: observed([
          container({ mounts: [SHARED_VOLUME], coveredMounts: [COVERED] }),
          container({ id: 'other', name: 'other', project: 'other', mounts: [SHARED_VOLUME] }),
        ]),
      },
      [],
    ],
    [
      'a manually created network is refused',
      {
        index: observed([], {
          networks: [{ id: 'net1', name: 'shop_default', project: '', key: '', configHash: '', internal: false }],
        }),
        applied: null,
      },
      ['refuse shop_default: network-unlabelled', 'create web: new-service'],
    ],
    [
      'a duplicate network is removed',
      {
        index: observed([container()], {
          networks: [
            ...observed().observed.networks,
            { id: 'net2', name: 'shop_default', project: 'shop', key: 'default', configHash: 'n1', internal: false },
          ],
        }),
      },
      ['remove-network shop_default: network-duplicate'],
    ],
    [
      'a network that is no longer declared is removed',
      {
        index: observed([container()], {
          networks: [
            ...observed().observed.networks,
            { id: 'net2', name: 'shop_back', project: 'shop', key: 'back', configHash: 'n1', internal: false },
          ],
        }),
      },
      ['remove-network shop_back: network-removed'],
    ],
    [
      'a changed volume is refused',
      {
        desired: desired([service({ volumes: ['shop_data'] })], {
          volumes: [{ key: 'data', name: 'shop_data', external: false, hash: 'v2' }],
        }),
        index: observed(
          [container({ mounts: [{ kind: 'volume', name: 'shop_data', source: '', destination: '/d' }] })],
          { volumes: [{ name: 'shop_data', project: 'shop', key: 'data', configHash: 'v1' }] },
        ),
      },
      ['refuse shop_data: volume-changed'],
    ],
    [
      'a manually created volume is used unchanged',
      {
        desired: desired([service({ volumes: ['shop_data'] })], {
          volumes: [{ key: 'data', name: 'shop_data', external: false, hash: 'v2' }],
        }),
        index: observed(
          [container({ mounts: [{ kind: 'volume', name: 'shop_data', source: '', destination: '/d' }] })],
          { volumes: [{ name: 'shop_data', project: '', key: '', configHash: '' }] },
        ),
      },
      [],
    ],
    [
      'a manually edited mounted file recreates its service',
      {
        desired: desired([
          service({
            mounts: [{ kind: 'bind', source: '/f', target: '/etc/f', digest: 'd', onChange: { kind: 'recreate' } }],
          }),
        ]),
        edited: ['/f'],
      },
      ['recreate web: file-edited'],
    ],
    [
      'a foreign project is refused',
      { applied: null, index: observed([container({ workingDir: '/home/me' })]) },
      ['refuse shop: foreign-project'],
    ],
    [
      'a foreign project with the same definition is adopted as it is',
      { applied: null, adopt: true, index: observed([container({ workingDir: '/home/me' })]) },
      [],
    ],
    [
      'a changed definition recreates the container',
      { desired: desired([service({ hash: 'h2', fields: { image: 'site:2' } })]) },
      ['recreate web: definition-changed'],
    ],
    [
      'more replicas are created beside the old ones',
      { desired: desired([service({ replicas: 2 })]) },
      ['create web: scaled-up'],
    ],
    [
      'two containers with swapped names are both renamed',
      {
        desired: desired([service(), service({ name: 'db' })]),
        index: observed([container({ name: 'shop-db-1' }), container({ id: 'c2', service: 'db', name: 'shop-web-1' })]),
      },
      ['rename web: renamed', 'rename db: renamed'],
    ],
    [
      'zero replicas remove the container',
      { desired: desired([service({ replicas: 0 })]) },
      ['remove web: scaled-down'],
    ],
  ];
  it.each(rows)('%s', (_name, overrides, expected) => {
    expect(summarize(overrides)).toEqual(expected);
  });
});

describe('a service in the namespace of another one', () => {
  const child = service({ name: 'app', hash: 'x', definition: 'd1', parents: ['web'], networks: [] });
  const both = (overrides: Partial<typeof child> = {}) => desired([{ ...child, ...overrides }, service()]);
  const inside = (overrides: Partial<ObservedContainer> = {}, detail: Partial<ContainerDetail> = {}) =>
    container({
      id: 'c2',
      name: 'shop-app-1',
      service: 'app',
      labels: { 'dev.windlass.definition': 'd1' },
      networks: [],
      ...overrides,
      detail: {
        ...container().detail!,
        aliases: {},
        shares: [{ what: 'network', id: 'c1' }],
        startedAt: '2026-01-01T00:00:02.5Z',
        ...detail,
      },
    });
  const parent = (startedAt: string, overrides: Partial<ObservedContainer> = {}) =>
    container({ ...overrides, detail: { ...container().detail!, startedAt } });
  const early = '2026-01-01T00:00:02.123456789Z';
  const late = '2026-01-01T00:00:02.51Z';
  const rows: readonly [string, Partial<DiffInput>, readonly string[]][] = [
    ['is unchanged while its parent keeps running', { index: observed([parent(early), inside()]) }, []],
    [
      'is recreated with its parent',
      {
        desired: desired([child, service({ hash: 'h2', fields: { image: 'site:2' } })]),
        index: observed([parent(early), inside()]),
      },
      ['recreate web: definition-changed', 'recreate app: parent-recreated'],
    ],
    [
      'is recreated when its parent is missing',
      { index: observed([inside()]) },
      ['create web: container-missing', 'recreate app: parent-recreated'],
    ],
    [
      'is recreated when it refers to a removed container, even only for volumes',
      { index: observed([parent(early), inside({}, { shares: [{ what: 'volumes', id: 'c0' }] })]) },
      ['recreate app: parent-gone'],
    ],
    [
      'is unchanged until it has been inspected',
      { index: observed([parent(early), { ...inside(), detail: null }]) },
      [],
    ],
    [
      'is restarted when its parent is started',
      { index: observed([parent(early, { state: 'exited', exitCode: 137 }), inside()]) },
      ['start web: stopped', 'restart app: namespace-lost'],
    ],
    [
      'is restarted when it started before its parent',
      { index: observed([parent(late), inside()]) },
      ['restart app: namespace-lost'],
    ],
    [
      'is not restarted for shared volumes, which survive a restart',
      { index: observed([parent(late), inside({}, { shares: [{ what: 'volumes', id: 'c1' }] })]) },
      [],
    ],
    [
      'is only started when it is stopped itself',
      { index: observed([parent(late), inside({ state: 'exited', exitCode: 137 })]) },
      ['start app: stopped'],
    ],
    [
      'is not run again after it has completed',
      {
        desired: both({ oneShot: true }),
        index: observed([
          parent(late),
          inside({ state: 'exited', exitCode: 0 }, { shares: [{ what: 'network', id: 'c0' }] }),
        ]),
      },
      [],
    ],
  ];
  it.each(rows)('%s', (_name, overrides, expected) => {
    expect(
      summarize({ desired: both(), applied: applied(both(), { roles: { web: 'running' } }), ...overrides }),
    ).toEqual(expected);
  });
});

describe('a service with `depends_on.restart`', () => {
  const web = service({ dependsOn: [{ service: 'db', condition: 'service_started', restart: true }] });
  const db = service({ name: 'db' });
  const all = desired([db, web]);
  const existing = (overrides: Partial<ObservedContainer> = {}) =>
    observed([container(), container({ id: 'c2', name: 'shop-db-1', service: 'db', ...overrides })]);
  const changed = desired([service({ name: 'db', hash: 'h2', fields: { image: 'site:2' } }), web]);
  it('is restarted when its dependency is recreated', () =>
    expect(summarize({ desired: changed, applied: applied(all), index: existing() })).toEqual([
      'recreate db: definition-changed',
      'restart web: dependency-anew',
    ]));
  it('is restarted when its dependency is restarted', () =>
    expect(summarize({ desired: all, applied: applied(all), index: existing({ deafPorts: [80] }) })).toEqual([
      'restart db: port-deaf',
      'restart web: dependency-anew',
    ]));
  it('is unchanged when a crashed dependency is started', () =>
    expect(
      summarize({ desired: all, applied: applied(all), index: existing({ state: 'exited', exitCode: 1 }) }),
    ).toEqual(['start db: stopped']));
  it('is unchanged if `restart` is not set', () =>
    expect(
      summarize({
        desired: { ...changed, services: [changed.services[0]!, service()] },
        applied: applied(all),
        index: existing(),
      }),
    ).toEqual(['recreate db: definition-changed']));
  it('has the dependency as the detail of its change', () =>
    expect(diff({ desired: changed, applied: applied(all), index: existing() }).changes.at(-1)).toMatchObject({
      repair: 'restart',
      service: 'web',
      name: 'shop-web-1',
      cause: 'dependency-anew',
      detail: 'db',
    }));
});

describe('a service that has exited', () => {
  const oneShot = service({ name: 'web', oneShot: true });
  it('is not run again when some service waits for its completion', () => {
    expect(
      summarize({ desired: desired([oneShot]), index: observed([container({ state: 'exited', exitCode: 0 })]) }),
    ).toEqual([]);
  });
  it('is run again when it failed', () => {
    expect(
      summarize({ desired: desired([oneShot]), index: observed([container({ state: 'exited', exitCode: 7 })]) }),
    ).toEqual(['start web: one-shot-failed']);
  });
  it('is not drift for a sidecar with `restart: no`', () => {
    const sidecar = service({ fields: { image: 'site:1', restart: 'no' } });
    expect(
      summarize({ desired: desired([sidecar]), index: observed([container({ state: 'exited', exitCode: 0 })]) }),
    ).toEqual([]);
  });
  it('is not drift when it had completed when the deploy settled', () => {
    expect(
      summarize({
        applied: applied(desired(), { roles: { web: 'completed' } }),
        index: observed([container({ state: 'exited', exitCode: 0 })]),
      }),
    ).toEqual([]);
  });
  it('is not recreated when its network is missing', () => {
    expect(
      summarize({
        desired: desired([oneShot]),
        index: observed([container({ state: 'exited', exitCode: 0 })], { networks: [] }),
      }),
    ).toEqual([]);
  });
});

describe('the situation', () => {
  it('is install when the stack has no containers', () =>
    expect(diff({ applied: null, index: observed([]) }).situation).toBe('install'));
  it('is drift when only the engine differs', () => expect(diff({ index: observed([]) }).situation).toBe('drift'));
  it('is update when the desired state changed', () =>
    expect(diff({ desired: desired([service({ hash: 'h2' })]) }).situation).toBe('update'));
  it('is scale when only replica counts changed', () =>
    expect(diff({ desired: desired([service({ replicas: 3 })]) }).situation).toBe('scale'));
  it('is same when nothing differs', () => expect(diff().situation).toBe('same'));
});

describe('formatChange', () => {
  it('shows the old and new value of each changed key, and masks secrets', () => {
    const before = desired([service({ fields: { image: 'site:1', 'environment.DB_PASSWORD': '~aa' } })]);
    const after = desired([service({ hash: 'h2', fields: { image: 'site:2', 'environment.DB_PASSWORD': '~bb' } })]);
    const [change] = diff({ desired: after, applied: applied(before) }).changes;
    expect(formatChange(change!)).toBe(
      'recreate web (shop-web-1): its definition changed (environment.DB_PASSWORD: (secret) → (secret), image: site:1 → site:2)',
    );
  });
  it('names the mounted file that changed', () => {
    const mount = (digest: string) =>
      ({ kind: 'bind', source: '/f', target: '/etc/f', digest, onChange: { kind: 'recreate' } }) as const;
    const before = desired([service({ mounts: [mount('1')] })]);
    const after = desired([service({ hash: 'h2', mounts: [mount('2')] })]);
    const [change] = diff({ desired: after, applied: applied(before) }).changes;
    expect(formatChange(change!)).toBe('recreate web (shop-web-1): a mounted file changed (/etc/f)');
  });
});

describe('a service in the namespace of a container of another stack', () => {
  const web = service({ strangers: ['vpn'], networks: [] });
  const vpn = (overrides: Partial<ObservedContainer> = {}, startedAt = '2026-01-01T00:00:01Z') =>
    container({
      ...{ id: 'v1', name: 'vpn', project: 'edge', service: 'vpn' },
      ...overrides,
      detail: { ...container().detail!, startedAt },
    });
  const inside = (overrides: Partial<ObservedContainer> = {}, id = 'v1') =>
    container({
      networks: [],
      ...overrides,
      detail: {
        ...container().detail!,
        ...{ aliases: {}, shares: [{ what: 'network', id }], startedAt: '2026-01-01T00:00:02Z' },
      },
    });
  const ABSENT = expect.stringMatching(/\bweb\b.*\bvpn\b/);
  const rows: readonly [string, readonly ObservedContainer[], readonly string[], readonly string[]][] = [
    ['is unchanged while that container runs', [vpn(), inside()], [], []],
    [
      'is recreated when that container was replaced',
      [vpn({ id: 'v2' }), inside()],
      ['recreate web: stranger-replaced'],
      [],
    ],
    [
      'is recreated, not started, when it is stopped and that container was replaced',
      [vpn({ id: 'v2' }), inside({ state: 'exited', exitCode: 137 })],
      ['recreate web: stranger-replaced'],
      [],
    ],
    [
      'is restarted after that container restarted',
      [vpn({}, '2026-01-01T00:00:03Z'), inside()],
      ['restart web: namespace-lost'],
      [],
    ],
    ['gets a warning while that container is missing', [inside()], [], [ABSENT]],
    ['stays stopped while that container is missing', [inside({ state: 'exited', exitCode: 137 })], [], [ABSENT]],
    ['is not started for the first time while that container is missing', [inside({ state: 'created' })], [], [ABSENT]],
    [
      'is started once that container exists again',
      [vpn(), inside({ state: 'exited', exitCode: 137 })],
      ['start web: stopped'],
      [],
    ],
  ];
  it.each(rows)('%s', (_name, containers, changes, warnings) => {
    const overrides = { desired: desired([web]), applied: applied(desired([web])), index: observed(containers) };
    expect(summarize(overrides)).toEqual(changes);
    expect(diff({ ...overrides }).warnings).toEqual(warnings);
  });

  it('may refer to that container by ID', () => {
    const id = 'v1'.repeat(32);
    const overrides = (shared: string) => {
      const declared = desired([{ ...web, strangers: [id.slice(0, 12)] }]);
      return { desired: declared, applied: applied(declared), index: observed([vpn({ id }), inside({}, shared)]) };
    };
    expect([summarize(overrides(id)), summarize(overrides('v0'))]).toEqual([[], ['recreate web: stranger-replaced']]);
  });
});

describe('external networks and volumes', () => {
  const missingWarning = (kind: string, name: string) => expect.stringContaining(`docker ${kind} create ${name}`);
  const wanted = (networks: readonly string[], volumes: readonly string[]) =>
    desired([service({ networks: networks.map((name) => ({ name, aliases: [] })), volumes })], {
      networks: [{ key: 'edge', name: 'edge', external: true, hash: '', internal: false }],
      volumes: [{ key: 'data', name: 'media', external: true, hash: '' }],
    });
  const existing = {
    networks: [{ id: 'n', name: 'edge', project: '', key: '', configHash: '', internal: false }],
    volumes: [{ name: 'media', project: '', key: '', configHash: '' }],
  };
  it.each([
    [
      'both are missing',
      wanted(['edge'], ['media']),
      { networks: [] },
      [missingWarning('volume', 'media'), missingWarning('network', 'edge')],
    ],
    ['both exist', wanted(['edge'], ['media']), existing, []],
    ['both are missing but unused', wanted([], []), { networks: [] }, []],
  ])('cause at most a warning when %s', (_, declared, world, warnings) => {
    const result = diff({ desired: declared, index: observed([], world), applied: null });
    expect(result.warnings).toEqual(warnings);
    expect(result.changes.map((change) => change.repair)).toEqual(['create']);
  });
});
