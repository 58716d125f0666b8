// Projects with optional services, and projects that are made of several files.
import { app, type Batch, compose, IMAGE, oneShot, server, simple, variable } from '../project.ts';

const optional = (condition: string) => ({ condition, required: false });

export const OPTIONAL_SERVICES: Batch = {
  livesOnFrom: 'takeover',
  isProtected: true,
  projects: [
    simple('optional-disabled', {
      app: app({
        depends_on: { cache: optional('service_started'), seed: optional('service_completed_successfully') },
      }),
      cache: server({ profiles: ['off'] }),
      seed: oneShot({ profiles: ['off'] }),
    }),
    simple(
      'optional-include',
      { app: app({ depends_on: { cache: optional('service_healthy') } }) },
      { include: ['part/compose.yaml'] },
      {
        'part/compose.yaml': {
          services: { cache: server({ profiles: ['off'], volumes: ['cache:/data'] }) },
          volumes: { cache: {} },
        },
      },
    ),
    simple('optional-failed', {
      app: app({ depends_on: { warm: optional('service_completed_successfully') } }),
      warm: oneShot({}, 'exit 3'),
    }),
  ],
};

export const PROFILES: Batch = {
  livesOnFrom: 'takeover',
  isProtected: false,
  projects: [
    simple(
      'migration-include',
      { app: app({ depends_on: { migrate: { condition: 'service_completed_successfully' } } }) },
      { include: ['part/compose.yaml'] },
      {
        '.env': 'COMPOSE_PROFILES=on\n',
        'part/compose.yaml': { services: { migrate: oneShot({ profiles: ['on'], volumes: ['./sql:/in/sql:ro'] }) } },
        'part/sql/schema.sql': 'create table orders',
      },
    ),
    {
      name: 'profile-switch',
      files: (_, version) => ({
        'compose.yaml': compose({
          app: app({ depends_on: { cache: optional('service_started') } }),
          cache: server({ profiles: ['cache'] }),
        }),
        '.env': version === 1 ? '' : 'COMPOSE_PROFILES=cache\n',
      }),
    },
  ],
};

export const SEVERAL_FILES: Batch = {
  livesOnFrom: 'install',
  isProtected: false,
  projects: [
    simple(
      'inline-files',
      {
        app: app({
          configs: [
            { source: 'inline', target: '/in/inline', uid: '7', gid: '8', mode: 0o440 },
            { source: 'variable', target: '/in/variable' },
          ],
          secrets: ['password', { source: 'password', target: 'copy', uid: '7', gid: '8', mode: 0o400 }],
        }),
      },
      {
        configs: { inline: { content: `price=$$5 release=${variable('MAJOR')}` }, variable: { environment: 'MINOR' } },
        secrets: { password: { environment: 'PASSWORD' } },
      },
      { '.env': 'PASSWORD=correct-horse\n' },
    ),
    simple(
      'included-variables',
      {},
      { include: ['part/compose.yaml'] },
      {
        'part/compose.yaml': {
          services: {
            app: app({
              environment: { COLOUR: variable('COLOUR') },
              secrets: ['password'],
              configs: [{ source: 'colour', target: '/in/colour' }],
            }),
          },
          secrets: { password: { environment: 'PASSWORD' } },
          configs: { colour: { content: `colour=${variable('COLOUR')}` } },
        },
        'part/.env': 'PASSWORD=correct-horse\nCOLOUR=green\n',
      },
    ),
    simple(
      'include-options',
      {},
      {
        include: [
          { path: ['parts/app.yaml', 'parts/live.yaml'], project_directory: 'home', env_file: ['parts/live.env'] },
        ],
      },
      {
        'parts/app.yaml': { services: { app: app({ volumes: ['./page:/in/page:ro', './uploads:/data'] }) } },
        'parts/live.yaml': { services: { app: { environment: { STAGE: variable('STAGE') } } } },
        'parts/live.env': 'STAGE=live\n',
        'home/page': 'welcome',
      },
    ),
    {
      name: 'dropped-include',
      files: ({ name }, version) => ({
        'compose.yaml': compose({ app: app() }, version < 3 ? { include: [`../${name}-wiki/compose.yaml`] } : {}),
        [`../${name}-wiki/compose.yaml`]: { services: { wiki: server() } },
      }),
    },
    simple(
      'extends-profile',
      {
        app: app({ extends: { service: 'template' } }),
        template: {
          image: IMAGE,
          extends: { file: 'base/common.yaml', service: 'common' },
          profiles: ['on'],
          ...oneShot(),
        },
      },
      {},
      {
        '.env': 'COMPOSE_PROFILES=on\n',
        'base/common.yaml': { services: { common: { env_file: 'common.env', volumes: ['./conf:/in/conf:ro'] } } },
        'base/common.env': 'FROM_BASE=yes\n',
        'base/conf/main.cfg': 'main',
      },
    ),
    simple(
      'extends-include',
      { app: app() },
      { include: ['part/compose.yaml'], version: '3.8' },
      {
        'compose.override.yaml': { services: { app: { environment: { OVERRIDDEN: 'yes' } } } },
        'part/compose.yaml': { services: { worker: server({ extends: { file: '../base.yaml', service: 'base' } }) } },
        'base.yaml': { services: { base: { volumes: ['./queue:/data'], labels: { tier: 'back' } } } },
      },
    ),
  ],
};
