// Builds the desired, observed and applied state of an in-sync stack `shop` with a service `web`. Tests override parts.
import { indexObserved } from '../../../src/core/diff/observed-index.ts';
import type { Applied } from '../../../src/core/state/applied.ts';
import type { Desired, DesiredService } from '../../../src/core/state/desired.ts';
import type { Observed, ObservedContainer } from '../../../src/core/state/observed.ts';

export const NO_LIMITS = {
  memoryBytes: 0,
  memoryReservationBytes: 0,
  nanoCpus: 0,
  cpuShares: 0,
  cpuset: '',
  pidsLimit: 0,
  restart: 'no',
} as const;

export const service = (overrides: Partial<DesiredService> = {}): DesiredService => ({
  name: 'web',
  hash: 'h1',
  definition: null,
  parents: [],
  image: 'site:1',
  pullPolicy: 'missing',
  build: null,
  replicas: 1,
  containerName: null,
  resources: { ...NO_LIMITS },
  hasHealthcheck: false,
  oneShot: null,
  networks: [{ name: 'shop_default', aliases: ['web'] }],
  volumes: [],
  mounts: [],
  ports: [],
  dependsOn: [],
  fields: { image: 'site:1' },
  ...overrides,
});

export const desired = (
  services: readonly DesiredService[] = [service()],
  overrides: Partial<Desired> = {},
): Desired => ({
  stack: 'shop',
  project: 'shop',
  projectDir: '/state/stacks/shop/tree',
  revision: 'r1',
  inputDigest: 'i1',
  digest: JSON.stringify(services.map((entry) => [entry.hash, entry.replicas])),
  digestUnscaled: JSON.stringify(services.map((entry) => entry.hash)),
  composeVersion: '2.40.3',
  recipe: 1,
  services,
  networks: [{ key: 'default', name: 'shop_default', external: false, hash: 'n1', internal: false }],
  volumes: [],
  owners: [],
  ...overrides,
});

export const container = (overrides: Partial<ObservedContainer> = {}): ObservedContainer => ({
  id: 'c1',
  name: 'shop-web-1',
  project: 'shop',
  service: 'web',
  number: 1,
  oneOff: false,
  configHash: 'h1',
  state: 'running',
  health: 'none',
  exitCode: null,
  image: 'site:1',
  imageId: 'sha256:one',
  workingDir: '/state/stacks/shop/tree',
  labels: {},
  networks: [{ name: 'shop_default', id: 'net1' }],
  mounts: [],
  createdAtMs: 0,
  ports: [],
  deafPorts: [],
  stoppedByHand: false,
  detail: {
    resources: { ...NO_LIMITS },
    aliases: { shop_default: ['web', 'shop-web-1'] },
    shares: [],
    startedAt: '',
    finishedAt: '',
    restartCount: 0,
    oomKilled: false,
    error: '',
  },
  ...overrides,
});

export const observed = (containers: readonly ObservedContainer[] = [container()], overrides: Partial<Observed> = {}) =>
  indexObserved({
    atMs: 0,
    containers,
    networks: [
      { id: 'net1', name: 'shop_default', project: 'shop', key: 'default', configHash: 'n1', internal: false },
    ],
    volumes: [],
    images: [{ id: 'sha256:one', tags: ['site:1'], digests: [], labels: {} }],
    ...overrides,
  });

export const applied = (state: Desired = desired(), overrides: Partial<Applied> = {}): Applied => ({
  stack: 'shop',
  project: 'shop',
  desired: state,
  source: 'main',
  revision: 'r1',
  atMs: 0,
  imageIds: {},
  roles: { web: 'running' },
  prune: true,
  ...overrides,
});
