// The applications that the simulated operator declares, and the files that describe them.

export const DEFECTS = ['invalid', 'missing-image', 'crash', 'unhealthy', 'migration'] as const;
/** The labels by which the invariants recognize a container without asking Windlass. */
export const APP_LABEL = 'sim.app';
export const VERSION_LABEL = 'sim.version';

export interface App {
  /** Identifies the application and its data across renames. */
  readonly id: number;
  readonly name: string;
  readonly version: number;
  readonly databaseVersion: number;
  readonly replicas: number;
  /** Only a volume with a fixed name follows a rename. */
  readonly storage: 'volume' | 'fixed-volume' | 'folder';
  readonly isStartFirst: boolean;
  readonly hasMigration: boolean;
  readonly hasPort: boolean;
  readonly rollsBack: boolean;
  readonly defect: (typeof DEFECTS)[number] | null;
}

/** Lists the containers that must run, as `service@version`, sorted. */
export const listServers = (app: App): readonly string[] => [
  `db@${app.databaseVersion}`,
  ...Array.from({ length: app.replicas }, () => `web@${app.version}`),
];

/** Each application has its own images and mount target, or a removal and an addition would look like a rename. */
export const getImages = (id: number) => ({
  database: `example/db${id}:1`,
  even: `example/web${id}:1`,
  odd: `example/web${id}:2`,
  unhealthy: `example/web${id}:unhealthy`,
});

export function renderApp(app: App): Record<string, string> {
  const labelVersion = (version: number) => ({ [APP_LABEL]: String(app.id), [VERSION_LABEL]: String(version) });
  const { database, even, odd, unhealthy } = getImages(app.id);
  const healthcheck = { test: ['CMD', 'true'] };
  const images: Partial<Record<string, string>> = { 'missing-image': `${even}-missing`, unhealthy };
  const hasMigration = app.hasMigration || app.defect === 'migration';
  const compose = {
    services: {
      db: {
        image: database,
        labels: labelVersion(app.databaseVersion),
        restart: 'unless-stopped',
        healthcheck,
        volumes: [`${app.storage === 'folder' ? './data' : 'data'}:/var/lib/db${app.id}`],
      },
      ...(hasMigration && {
        migrate: {
          image: even,
          labels: labelVersion(app.version),
          command: ['sh', '-c', `sleep 1; exit ${app.defect === 'migration' ? 1 : 0}`],
          depends_on: { db: { condition: 'service_healthy' } },
        },
      }),
      web: {
        image: images[app.defect ?? ''] ?? (app.version % 2 ? odd : even),
        labels: labelVersion(app.version),
        healthcheck,
        ...(app.defect === 'crash' && { command: ['sh', '-c', 'sleep 0.2; exit 1'] }),
        ...(app.hasPort && { ports: [`${8000 + app.id}:80`] }),
        deploy: { replicas: app.replicas, ...(app.isStartFirst && { update_config: { order: 'start-first' } }) },
        depends_on: {
          db: { condition: 'service_started' },
          ...(hasMigration && { migrate: { condition: 'service_completed_successfully' } }),
        },
      },
    },
    ...(app.storage !== 'folder' && { volumes: { data: app.storage === 'volume' ? {} : { name: `data${app.id}` } } }),
  };
  const stack = {
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    ...(app.rollsBack && { onFailure: 'rollback' }),
    ...(app.defect === 'invalid' && { nonsense: true }),
  };
  return {
    [`stacks/${app.name}/compose.yaml`]: JSON.stringify(compose),
    [`stacks/${app.name}/stack.yaml`]: JSON.stringify(stack),
  };
}
