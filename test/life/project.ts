// What a project of the life test is, and the services from which the projects are put together.

export type Definition = Readonly<Record<string, unknown>>;

/** Contents by their path from the project's folder. A file that is given as an object is written as YAML. */
export type Files = Readonly<Record<string, string | Definition>>;

/** Version 2 changes every service, and its first deploy fails. Version 3 changes every service but `app`. */
export type Version = 1 | 2 | 3;

/** What a project must not share with another one on the same engine. */
export interface Site {
  /** The name of the project and of its folder. The names of all its containers, volumes and networks contain it. */
  readonly name: string;
  /** The first three parts of a subnet. Addresses from 128 on count as dynamic. */
  readonly subnet: string;
  readonly port: number;
  /** An empty folder of the host. */
  readonly hostFolder: string;
  /** A block device of the host, which limits can name. No container gets it. */
  readonly disk: string;
}

export interface Project {
  readonly name: string;
  files(site: Site, version: Version): Files;
  /** The files that a checkout has, and git does not. */
  untracked?(version: Version): Files;
  /** The arguments of the `docker` commands that create what the project calls external. */
  externals?(site: Site): readonly (readonly string[])[];
  /** Uses keys that Engine 26 or Compose 2.40 does not know. */
  readonly needsNewest?: true;
}

/** Projects that share a repository and a controller, and take each step together. */
export interface Batch {
  /** Each project is both installed and taken over. The rest of its life follows this start. */
  readonly livesOnFrom: 'install' | 'takeover';
  /** Whether `protect` runs before the update, which then has to pass a rehearsal. */
  readonly isProtected: boolean;
  readonly projects: readonly Project[];
}

export const IMAGE = 'windlass-test/busybox:1';

/** The service `db` crashes at the start of version 2 while its data has this file. */
export const OBSTACLE = 'refuse-2.1';

const SEE = `see() {
  echo "image $(cat /etc/version), $0, $(id), in $PWD"
  files=$(find -L /in /image /run/secrets -type f 2>/dev/null)
  [ -z "$files" ] || { grep -H '' $files; stat -Lc '%n %a %u:%g' $files; } 2>&1
  env
}`;

const SERVE = `trap 'exit 0' TERM USR1
${SEE}
loaded=$(see)
while :; do if read -r question; then eval "$question"; else sleep 1; fi; done`;

const toCommand = (script: string): string[] => ['sh', '-c', script.replaceAll('$', () => '$$')];

/** Compose replaces the variable, which the test sets in `.env`. */
export const variable = (name: string): string => `\${${name}}`;

function define(base: Definition, version: string, more: Definition): Definition {
  const environment = { VERSION: version, ...(more.environment as Definition) };
  return { image: IMAGE, ...base, ...more, environment };
}

const FULL_VERSION = `${variable('MAJOR')}.${variable('MINOR')}`;

/** A server answers the test's questions on its standard input. The test writes to each mount below `/data*`. */
export const server = (more: Definition = {}): Definition =>
  define({ command: toCommand(SERVE), stdin_open: true }, FULL_VERSION, more);

/** A one-shot logs what it sees, and ends with `script`. */
export const oneShot = (more: Definition = {}, script = 'true'): Definition =>
  define({ command: toCommand(`${SEE}\necho RUN; see; ${script}`) }, FULL_VERSION, more);

/** Every healthcheck starts runc, so only the first ones come quickly. */
export const checkHealth = (test: string): Definition => ({
  healthcheck: { test: ['CMD', ...toCommand(test)], ...HEALTH_TIMES },
});
const HEALTH_TIMES = { start_period: '5m', start_interval: '300ms', interval: '1h', timeout: '1m', retries: 1 };

const HAS_NO_OBSTACLE = 'test ! -e /data/refuse-$VERSION';

/** The service that every project has. It holds data, and makes the first deploy of version 2 fail. */
export const db = (more: Definition = {}): Definition =>
  server({
    command: toCommand(`${HAS_NO_OBSTACLE} || exit 1\n${SERVE}`),
    volumes: ['db:/data'],
    ...checkHealth(HAS_NO_OBSTACLE),
    ...more,
  });

/** The service that has the keys under test. It waits for `db`, so the failed deploy creates it and does not start it. */
export function app(more: Definition = {}): Definition {
  const depends_on = { db: { condition: 'service_healthy' }, ...(more.depends_on as Definition) };
  return define(server(), variable('MAJOR'), { ...more, depends_on });
}

/** Has a server look for these hosts. A name that Docker does not know is not passed on to a real name server. */
export const reach = (...hosts: readonly string[]): Definition => ({
  environment: { PEERS: hosts.join(' ') },
  dns: ['127.0.0.1'],
});

/** A Compose file with these services beside `db`. */
export const compose = (services: Definition, more: Definition = {}): Definition => ({
  ...more,
  services: { db: db(), ...services },
  volumes: { db: {}, ...(more.volumes as Definition) },
});

/** A project that is one Compose file, and is the same in each version but for its variables. */
export const simple = (name: string, services: Definition, more: Definition = {}, files: Files = {}): Project => ({
  name,
  files: () => ({ 'compose.yaml': compose(services, more), ...files }),
});

export function renderFiles(project: Project, site: Site, version: Version): Files {
  const files = project.files(site, version);
  const versions = `MAJOR=${version === 1 ? 1 : 2}\nMINOR=${version === 3 ? 2 : 1}\n`;
  return { ...files, '.env': `${versions}${files['.env'] ?? ''}` };
}
