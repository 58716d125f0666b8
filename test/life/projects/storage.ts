// Projects with each kind of mount.
import { app, type Batch, compose, db, server, simple } from '../project.ts';

export const STORAGE: Batch = {
  livesOnFrom: 'takeover',
  isProtected: true,
  projects: [
    {
      name: 'two-keys',
      files: ({ name }) => ({
        'compose.yaml': compose(
          { app: app({ volumes: ['inbox:/data'] }), db: db({ volumes: ['db:/data', 'outbox:/data-out'] }) },
          { volumes: { inbox: { name: `${name}-mail` }, outbox: { name: `${name}-mail` } } },
        ),
      }),
    },
    {
      name: 'folder-in-mount',
      files: (_, version) => ({
        'compose.yaml': compose({
          app: app({ volumes: ['./site:/site', ...(version > 1 ? ['./site/uploads:/data'] : [])] }),
        }),
        'site/index.html': 'welcome',
      }),
      untracked: (version) => (version > 1 ? { 'site/uploads/photo': 'a photo' } : {}),
    },
    {
      name: 'external-data',
      files: ({ name, hostFolder }) => ({
        'compose.yaml': compose(
          { app: app({ volumes: ['outside:/data', 'legacy:/data-legacy', `${hostFolder}:/data-host`] }) },
          {
            volumes: {
              outside: { external: true, name: `${name}-outside` },
              legacy: { external: { name: `${name}-legacy` } },
            },
          },
        ),
      }),
      externals: ({ name }) => [
        ['volume', 'create', `${name}-outside`],
        ['volume', 'create', `${name}-legacy`],
      ],
    },
  ],
};

export const MOUNT_OPTIONS: Batch = {
  livesOnFrom: 'install',
  isProtected: false,
  projects: [
    {
      name: 'volume-options',
      files: ({ hostFolder }) => ({
        'compose.yaml': compose(
          {
            app: app({
              volumes: [
                { type: 'volume', source: 'bound', target: '/data', volume: { nocopy: true } },
                { type: 'volume', target: '/data-anonymous', volume: { labels: { kind: 'anonymous' } } },
                { type: 'volume', source: 'db', target: '/data-db', read_only: true },
                { type: 'tmpfs', target: '/scratch', tmpfs: { size: '1m', mode: 0o1770 } },
              ],
              tmpfs: ['/cache:size=1m'],
            }),
          },
          {
            volumes: {
              bound: {
                driver: 'local',
                driver_opts: { type: 'none', o: 'bind', device: hostFolder },
                labels: { kind: 'bound' },
              },
            },
          },
        ),
      }),
    },
    simple(
      'nested-mounts',
      {
        app: app({ volumes: ['./files:/data', 'inner:/data/inner', './files/deep:/data-deep'] }),
        reader: server({ volumes: ['./files:/data:ro'] }),
      },
      { volumes: { inner: {} } },
    ),
  ],
};

export const MOUNTED_FILES: Batch = {
  livesOnFrom: 'install',
  isProtected: false,
  projects: [
    {
      name: 'moved-file',
      files: (_, version) => ({
        'compose.yaml': compose({
          app: app({ volumes: ['./conf:/in/conf', ...(version < 3 ? ['./extra.cfg:/in/conf/extra.cfg:ro'] : [])] }),
        }),
        'conf/main.cfg': 'main',
        [version < 3 ? 'extra.cfg' : 'conf/extra.cfg']: 'extra',
      }),
    },
    {
      name: 'bind-options',
      files: (_, version) => ({
        'compose.yaml': compose({
          app: app({
            volumes: [
              {
                type: 'bind',
                source: './conf',
                target: '/in/conf',
                read_only: true,
                consistency: 'cached',
                bind: { propagation: 'rprivate', recursive: 'disabled' },
              },
              { type: 'bind', source: './uploads', target: '/data', bind: { create_host_path: true, selinux: 'z' } },
            ],
          }),
        }),
        [`conf/version-${version}.cfg`]: 'only in this version',
      }),
    },
    {
      name: 'secret-files',
      files: ({ name }, version) => ({
        'compose.yaml': compose(
          { app: app({ secrets: ['key'], configs: [{ source: 'site', target: '/in/site.cfg' }] }) },
          {
            secrets: { key: { file: './key.txt', name: `${name}-key`, labels: { kind: 'key' } } },
            configs: { site: { file: './site.cfg', name: `${name}-site`, labels: { kind: 'site' } } },
          },
        ),
        'key.txt': `key number ${version}`,
        'site.cfg': `site number ${version}`,
      }),
    },
    {
      name: 'env-files',
      files: ({ name }, version) => ({
        'compose.yaml': compose(
          {
            app: app({
              env_file: ['app.env', { path: 'raw.env', format: 'raw' }, { path: 'missing.env', required: false }],
              environment: { EMPTY: '', UNSET: null, PRICE: '$$5', LINES: 'one\ntwo' },
              label_file: ['app.labels'],
              labels: { 'example.rule': 'Host(`$$name`)' },
              annotations: { 'example.note': 'kept' },
            }),
          },
          { name },
        ),
        'app.env': `QUOTED="a b"\nRELEASE=${version}\n`,
        'raw.env': 'RAW="$kept"\n',
        'app.labels': `example.release=${version}\n`,
      }),
    },
    simple('subpath', {
      app: app({ volumes: [{ type: 'volume', source: 'db', target: '/part', volume: { subpath: 'part' } }] }),
      db: db({ entrypoint: ['sh', '-c', 'mkdir -p /data/part; exec "$$@"', 'sh'] }),
    }),
    {
      ...simple('image-mount', {
        app: app({
          volumes: [
            { type: 'image', source: 'windlass-test/busybox:2', target: '/in/other', image: { subpath: 'etc' } },
          ],
        }),
      }),
      needsNewest: true,
    },
  ],
};
