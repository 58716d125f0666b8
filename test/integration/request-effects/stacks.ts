// The stacks of the table of request effects: a PostgreSQL, and small applications that differ in what they write.
import { stringify } from 'yaml';

export const PREFIX = 'wlt-fx';
export const DATABASE = `${PREFIX}-db`;
export const BUSYBOX = 'windlass-test/busybox:1';
const POSTGRES = 'windlass-test/postgres:15';

const format = (kind: string, keys: object): string => stringify({ apiVersion: 'windlass/v1', kind, ...keys });

export const DATABASE_FILES = {
  [`stacks/${DATABASE}.yaml`]: format('Stack', { app: 'postgres', vars: { image: POSTGRES } }),
};

export interface Application {
  readonly isPlugged?: boolean;
  /** A script that the service runs at each start. */
  readonly start?: string;
  /** The script of the one job, and the phases that run it. */
  readonly hook?: { readonly phases: readonly string[]; readonly script: string };
}

const PLUG_VARIABLES = {
  PGHOST: '{{ plugs.db.host }}',
  PGUSER: '{{ plugs.db.user }}',
  PGPASSWORD: '{{ plugs.db.password }}',
};
const CLIENT = {
  // This image has psql too. With the server's image, the client's own volumes would count as databases.
  image: 'windlass-test/keycloak:1',
  tmpfs: ['/cache'],
  healthcheck: { disable: true },
  networks: ['db'],
  restart: 'unless-stopped',
};

/** Returns the files of an app with the volumes `uploads` and `notes`, and of its stack. */
export function declareApplication(name: string, { isPlugged, start, hook }: Application, release = 1) {
  const web = {
    image: BUSYBOX,
    entrypoint: ['sh', '-c', start ?? 'exec sleep 1d'],
    user: '0',
    stop_signal: 'SIGKILL',
    environment: { RELEASE: '{{ vars.release }}', ...(isPlugged && PLUG_VARIABLES) },
    volumes: ['uploads:/uploads', 'notes:/notes'],
    ...(isPlugged && CLIENT),
  };
  return {
    [`apps/${name}/app.yaml`]: format('App', {
      version: '1',
      vars: { release: { default: '1' } },
      plugs: isPlugged ? { db: { interface: 'postgres' } } : undefined,
      hooks: hook && Object.fromEntries(hook.phases.map((phase) => [phase, [{ job: 'work' }]])),
    }),
    [`apps/${name}/work.job.yaml`]: hook ? format('Job', { service: 'web', script: hook.script }) : null,
    [`apps/${name}/compose.yaml`]: stringify({
      services: { web },
      volumes: { uploads: {}, notes: {} },
      networks: isPlugged ? { db: { name: '{{ plugs.db.network }}', external: true } } : undefined,
    }),
    // Rehearsals work on copies, and would double the time of each update.
    [`stacks/${name}.yaml`]: format('Stack', {
      app: name,
      vars: { release: String(release) },
      integrate: isPlugged ? { db: DATABASE } : undefined,
      safeUpdates: false,
    }),
  };
}
