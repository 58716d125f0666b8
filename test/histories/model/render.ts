// Writes a project as the files of a repository.
import { stringify } from 'yaml';
import { findHostFolder, getJobService, type Input, listServers, type Project, type Service } from './project.ts';
import { getJobScript, getServiceScript } from './scripts.ts';

export type Files = Record<string, string | { readonly linkTo: string }>;

/** What stays the same in a history. Plain Compose overrides `subnet` and `hostData` to run beside the subject. */
export interface Site {
  /** The stack's folder in the repository. */
  readonly folder: string;
  /** The first three parts of an IPv4 address. */
  readonly subnet: string;
  readonly hostData: string;
  readonly jobLog: string;
}

export const PROFILE = 'extra';
export const SECOND_FILE = 'compose.live.yaml';
export const IMAGES = ['windlass-test/busybox:1', 'windlass-test/busybox:2'];

const OPERATIONS = ['install', 'update', 'rollback', 'scale', 'backup', 'restore', 'move'];
const PHASES = OPERATIONS.flatMap((operation) => [`pre_${operation}`, `post_${operation}`]);

const getImage = (version: number): string => IMAGES[(version + 1) % 2]!;
const toYaml = (value: unknown): string => stringify(value, { aliasDuplicateObjects: false, lineWidth: 0 });

/** Returns the files that plain Compose reads, by their path from the stack's folder. */
export function renderCompose(project: Project, site: Site): Files {
  const { services } = project;
  const inputs = services.flatMap((service) => service.inputs);
  const dotenv = inputs.filter(({ kind }) => kind === '.env value');
  const hasBase = services.some(({ image }) => image === 'built on the base');
  const network = {
    internal: true,
    ipam: { config: [{ subnet: `${getSubnet(site)}.0/24`, ip_range: `${getSubnet(site)}.128/25` }] },
  };
  const compose = {
    services: {
      ...(hasBase && { base: { build: './base', scale: 0, network_mode: 'none' } }),
      ...Object.fromEntries(services.map((service) => [service.name, renderService(project, service, site)])),
    },
    volumes: Object.fromEntries(
      services.flatMap(({ storage }) => (storage?.kind === 'volume' ? [[storage.name, {}]] : [])),
    ),
    configs: Object.fromEntries(
      inputs.flatMap(({ kind, name }) => (kind === 'config' ? [[name, { file: `./${name}.conf` }]] : [])),
    ),
    ...(services.some(({ address }) => address !== 'none') && { networks: { inner: network } }),
  };
  const overrides = listServers(project).map(({ name }) => [name, { environment: { STAGE: 'live' } }]);
  return Object.assign(
    {
      'compose.yaml': toYaml(compose) + (project.defect?.kind === 'invalid YAML' ? '  ]: [\n' : ''),
      [SECOND_FILE]: toYaml({ services: Object.fromEntries(overrides) }),
      'README.md': `Version ${project.readmeVersion}\n`,
      '../shared/README.md': 'Files that several stacks use.\n',
      '.gitignore': 'data*/\nlive.env\n',
    },
    dotenv.length > 0 && { '.env': dotenv.map(({ name, version }) => `${name}=${version}\n`).join('') },
    hasBase && {
      'base/Dockerfile': `FROM ${IMAGES[0]}\nCOPY base.txt /image/\n`,
      'base/base.txt': `base ${project.baseVersion}\n`,
    },
    ...services.map((service) => renderBuildFiles(project, service)),
    ...inputs.map(renderInputFiles),
  );
}

/** Returns stack.yaml and the jobs. `declared` holds the settings that a takeover needed. */
export function renderSettings(project: Project, site: Site, declared: object): Files {
  const storages = project.services.flatMap(({ storage }) => storage ?? []);
  const volumes = storages.filter(({ kind }) => kind === 'volume');
  const hostPaths = storages
    .flatMap((storage) => findHostFolder(storage) ?? [])
    .map((name) => `${site.hostData}/${name}`);
  const stack = {
    apiVersion: 'windlass/v1',
    kind: 'Stack',
    ...declared,
    node: project.node === 'local' ? undefined : project.node,
    profiles: project.isProfileOn && project.services.some(({ isInProfile }) => isInProfile) ? [PROFILE] : undefined,
    onFailure: project.rollsBack ? 'rollback' : undefined,
    backup: {
      hostPaths,
      exclude: Object.fromEntries(project.excludesCache ? volumes.map(({ name }) => [name, ['cache/*']]) : []),
    },
  };
  if (project.hooks === 'none') return { 'stack.yaml': toYaml(stack) };

  // The retry is for a job that a crash of the controller interrupts.
  const hooks: Record<string, object[]> = Object.fromEntries(
    PHASES.map((phase) => [phase, [{ job: phase, retries: 1 }]]),
  );
  const { defect } = project;
  const failingPhase = { 'failing pre hook': 'pre_update', 'failing post hook': 'post_update' }[defect?.kind as string];
  if (failingPhase) hooks[failingPhase]!.push({ job: 'failing' });
  // A service that a commit adds or renames is not deployed yet in the pre phase, where scaling it does nothing.
  if (project.hooks === 'jobs and scaling')
    hooks.pre_update!.unshift({ scale: { [listServers(project).at(-1)!.name]: 0 } });
  const renderJob = (script: string): string =>
    toYaml({
      apiVersion: 'windlass/v1',
      kind: 'Job',
      service: getJobService(project).name,
      volumes: [`${site.jobLog}:/log`],
      script: `${script} # version ${project.jobVersion}`,
    });
  return {
    'stack.yaml': toYaml({ ...stack, hooks }),
    ...Object.fromEntries(PHASES.map((phase) => [`${phase}.job.yaml`, renderJob(getJobScript(phase))])),
    ...(failingPhase && { 'failing.job.yaml': renderJob('exit 1') }),
  };
}

const getSubnet = (site: Site): string => `\${SUBNET:-${site.subnet}}`;

const getDefect = ({ defect }: Project, { id }: Service) => (defect?.service === id ? defect.kind : null);

function renderService(project: Project, service: Service, site: Site): object {
  const { inputs, address } = service;
  const defect = getDefect(project, service);
  const dependency = project.services.find(({ id }) => id === service.dependsOn);
  const select = (kind: Input['kind']): Input[] => inputs.filter((input) => input.kind === kind);
  const script = defect === 'crash' ? 'exit 1' : getServiceScript(service).replaceAll('$', '$$$$');
  return {
    ...renderImage(service, defect === 'missing image'),
    command: ['sh', '-c', script, `argument-${service.argument}`],
    stdin_open: !service.isOneShot,
    stop_grace_period: '2s',
    environment: {
      SETTING: `${service.setting}`,
      TOKEN: `\${TOKEN:-unset}`,
      ...Object.fromEntries(select('.env value').map(({ name }) => [name, `\${${name}:-unset}`])),
    },
    env_file: select('env file').map(({ name }) => `${name}.env`),
    configs: select('config').map((input) => ({ source: input.name, target: `/in/${inputs.indexOf(input)}` })),
    volumes: [...inputs.flatMap(renderInputMount), ...renderDataMount(service, site)],
    ...(address === 'none'
      ? { network_mode: 'none' }
      : {
          networks: {
            inner: {
              aliases: [`alias-${service.id}`],
              ipv4_address: address === 'dynamic' ? undefined : `${getSubnet(site)}.${address}`,
            },
          },
        }),
    ...(service.hasHealthcheck && { healthcheck: renderHealthcheck(defect) }),
    ...(dependency && { depends_on: { [dependency.name]: { condition: getCondition(dependency) } } }),
    ...(service.isInProfile && { profiles: [PROFILE] }),
    ...(service.restarts && { restart: 'unless-stopped' }),
    ...(service.replicas > 1 && { scale: service.replicas }),
    ...(service.isStartFirst && { deploy: { update_config: { order: 'start-first' } } }),
    ...(service.isOneShot && { 'x-windlass': { oneShot: true } }),
  };
}

function getCondition({ isOneShot, hasHealthcheck }: Service): string {
  if (isOneShot) return 'service_completed_successfully';
  return hasHealthcheck ? 'service_healthy' : 'service_started';
}

/** Each check starts a process in the container, so a healthy one is checked rarely. */
function renderHealthcheck(defect: string | null): object {
  if (defect === 'failing healthcheck') return { test: ['CMD', 'false'], interval: '1s', retries: 1 };
  const test = ['CMD', defect === 'endless start' ? 'false' : 'true'];
  return { test, interval: '10s', start_period: '1h', start_interval: defect === 'endless start' ? '2s' : '200ms' };
}

function renderImage({ id, image, imageVersion }: Service, isMissing: boolean): object {
  if (isMissing) return { image: 'windlass-test/busybox:missing', pull_policy: 'never' };
  if (image === 'pulled') return { image: getImage(imageVersion) };
  if (image === 'built') return { build: `./src${id}` };
  if (image === 'built from the root') return { build: { context: '.', dockerfile: `src${id}.Dockerfile` } };
  return { build: { context: `./src${id}`, additional_contexts: { base: 'service:base' } } };
}

function renderBuildFiles(project: Project, service: Service): Files {
  if (service.image === 'pulled') return {};
  const folder = `src${service.id}`;
  const defect = getDefect(project, service) === 'failing build' ? 'COPY missing /\n' : '';
  const dockerfile = `FROM ${service.image === 'built on the base' ? 'base' : IMAGES[0]}\nCOPY . /image/\n${defect}`;
  return {
    [`${folder}/program`]: `program ${service.imageVersion}\n`,
    [`${folder}/notes.md`]: `notes ${service.notesVersion}\n`,
    ...(service.image === 'built from the root'
      ? { [`${folder}.Dockerfile`]: dockerfile, [`${folder}.Dockerfile.dockerignore`]: `*\n!${folder}\n**/*.md\n` }
      : { [`${folder}/Dockerfile`]: dockerfile, [`${folder}/.dockerignore`]: '*.md\n' }),
  };
}

function renderInputFiles({ kind, name, version }: Input): Files {
  const text = `version ${version}\n`;
  switch (kind) {
    case 'folder':
      return { [`${name}/main.conf`]: text, [`${name}/parts/${version}.conf`]: text };
    case 'link':
      return { [`${name}.conf`]: { linkTo: `../shared/${name}.conf` }, [`../shared/${name}.conf`]: text };
    case 'env file':
      return { [`${name}.env`]: `FROM_FILE=${version}\n` };
    case '.env value':
      return {};
    default:
      return { [`${name}.conf`]: text };
  }
}

function renderInputMount({ kind, name }: Input, index: number): string[] {
  if (kind === 'folder') return [`./${name}:/in/${index}:ro`];
  if (kind === 'writable file') return [`./${name}.conf:/in/${index}`];
  return kind === 'file' || kind === 'link' ? [`./${name}.conf:/in/${index}:ro`] : [];
}

function renderDataMount({ storage }: Service, site: Site): string[] {
  if (!storage) return [];
  const source = {
    volume: `${storage.name}:`,
    folder: `./${storage.name}:`,
    'anonymous volume': '',
    'host folder': `\${HOST_DATA:-${site.hostData}}/${storage.name}:`,
  }[storage.kind];
  return [`${source}/data`];
}
