// Crosses each key that refers to another service with the places where that service can be.
import {
  app,
  type Batch,
  checkHealth,
  compose,
  type Definition,
  oneShot,
  type Project,
  reach,
  server,
} from '../project.ts';

/** How `app` refers to the service `other`, and what `other` needs for that. */
interface Reference {
  readonly app: Definition;
  readonly other?: Definition;
}

const DEPENDS_ON: Reference = {
  app: { depends_on: { other: { condition: 'service_healthy', restart: true } }, ...reach('other') },
  other: checkHealth('true'),
};
const LINKS: Reference = { app: { links: ['other:alias'], ...reach('alias') } };
const VOLUMES_FROM: Reference = { app: { volumes_from: ['other'] }, other: { volumes: ['shared:/data-shared'] } };
const NETWORK_MODE: Reference = { app: { network_mode: 'service:other' } };
const IPC_AND_PID: Reference = { app: { ipc: 'service:other', pid: 'service:other' }, other: { ipc: 'shareable' } };

const declareVolumes = ({ other }: Reference): Definition => (other?.volumes ? { volumes: { shared: {} } } : {});

/** `other` is in a profile that `.env` turns on, beside a service of a profile that stays off. */
const inProfile = (name: string, reference: Reference): Project => ({
  name: `${name}-profile`,
  files: () => ({
    'compose.yaml': compose(
      {
        app: app(reference.app),
        other: server({ ...reference.other, profiles: ['on'] }),
        debug: server({ ...reference.app, profiles: ['off'] }),
      },
      declareVolumes(reference),
    ),
    '.env': 'COMPOSE_PROFILES=on\n',
  }),
});

const inInclude = (name: string, reference: Reference): Project => ({
  name: `${name}-include`,
  files: () => ({
    'compose.yaml': compose({ app: app(reference.app) }, { include: ['part/compose.yaml'] }),
    'part/compose.yaml': { services: { other: server(reference.other) }, ...declareVolumes(reference) },
  }),
});

/** A one-shot has no namespaces or address to share once it has ended, so here the one-shot is the one that refers. */
const fromOneShot = (name: string, reference: Reference): Project => ({
  name: `${name}-one-shot`,
  files: () => ({
    'compose.yaml': compose(
      {
        app: app({ depends_on: { migrate: { condition: 'service_completed_successfully' } } }),
        migrate: oneShot(reference.app),
        other: server(reference.other),
      },
      declareVolumes(reference),
    ),
  }),
});

const cross = (name: string, reference: Reference): Project[] =>
  [inProfile, inInclude, fromOneShot].map((place) => place(name, reference));

export const DEPENDENCIES: Batch = {
  livesOnFrom: 'install',
  isProtected: false,
  projects: [...cross('depends', DEPENDS_ON), ...cross('links', LINKS)],
};

export const NAMESPACES: Batch = {
  livesOnFrom: 'takeover',
  isProtected: false,
  projects: [...cross('network-mode', NETWORK_MODE), ...cross('ipc-pid', IPC_AND_PID)],
};

const dataContainer = (name: string, mount: string, more: Definition, top: Definition): Project => ({
  name,
  files: () => ({
    'compose.yaml': compose(
      { app: app({ volumes_from: ['store'], ...more }), store: oneShot({ volumes: [mount] }) },
      top,
    ),
  }),
});

export const SHARED_VOLUMES: Batch = {
  livesOnFrom: 'install',
  isProtected: true,
  projects: cross('volumes-from', VOLUMES_FROM),
};

export const DATA_CONTAINERS: Batch = {
  livesOnFrom: 'install',
  isProtected: true,
  projects: [
    dataContainer('data-container', 'shared:/data-shared', {}, { volumes: { shared: {} } }),
    dataContainer(
      'anonymous-migration',
      '/data-anonymous',
      { depends_on: { store: { condition: 'service_completed_successfully' } } },
      {},
    ),
  ],
};
