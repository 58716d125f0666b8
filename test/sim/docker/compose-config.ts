// Simulates `docker compose config` for the subset of the Compose format that tests use. Unknown keys are rejected.
import { dirname, isAbsolute, join, resolve } from 'node:path';
import { parse } from 'yaml';
import { Fault } from '../../../src/core/fault.ts';

// biome-ignore lint/suspicious/noExplicitAny: YAML of any form, read defensively below
type Loose = any;
type Tree = Record<string, Loose>;

export interface ProjectInput {
  readonly project: string;
  readonly directory: string;
  /** The Compose files in merge order. */
  readonly texts: readonly { readonly name: string; readonly text: string }[];
  readonly profiles: readonly string[];
  readonly skipConsistency?: boolean | undefined;
  readonly variables: Readonly<Record<string, string>>;
  /** Reads an env_file, or returns null if it does not exist. */
  readonly readFile: (path: string) => string | null;
}

const serviceKeys = new Set([
  'annotations',
  'attach',
  'build',
  'cap_add',
  'cap_drop',
  'cgroup',
  'command',
  'configs',
  'container_name',
  'cpu_shares',
  'cpus',
  'cpuset',
  'depends_on',
  'deploy',
  'develop',
  'devices',
  'dns',
  'dns_opt',
  'dns_search',
  'domainname',
  'entrypoint',
  'env_file',
  'environment',
  'expose',
  'external_links',
  'extra_hosts',
  'group_add',
  'healthcheck',
  'hostname',
  'image',
  'init',
  'ipc',
  'label_file',
  'labels',
  'links',
  'logging',
  'mac_address',
  'mem_limit',
  'mem_reservation',
  'mem_swappiness',
  'memswap_limit',
  'network_mode',
  'networks',
  'oom_score_adj',
  'pid',
  'pids_limit',
  'platform',
  'ports',
  'post_start',
  'pre_start',
  'pre_stop',
  'privileged',
  'profiles',
  'provider',
  'pull_policy',
  'read_only',
  'restart',
  'scale',
  'secrets',
  'security_opt',
  'shm_size',
  'stdin_open',
  'stop_grace_period',
  'stop_signal',
  'sysctls',
  'tmpfs',
  'tty',
  'ulimits',
  'user',
  'userns_mode',
  'volumes',
  'volumes_from',
  'working_dir',
]);
const topKeys = new Set(['name', 'version', 'services', 'networks', 'volumes', 'configs', 'secrets']);
const replacedKeys = new Set(['command', 'entrypoint']);

/** Follows the short form of `include`. An included file gets the variables of the project, but not those of its `.env`. */
function loadFile(name: string, text: string, input: ProjectInput): Tree {
  const { include = [], ...own } = interpolate(readYaml(name, text), input.variables, '');
  let included: Tree = {};
  for (const written of include as unknown[]) {
    const path = typeof written === 'string' ? absolute(written, input.directory) : null;
    const part = path === null ? null : input.readFile(path);
    if (path === null || part === null) throw invalidProjectFault(`${name}: cannot include ${JSON.stringify(written)}`);
    included = mergeFile(included, loadFile(path, part, { ...input, directory: dirname(path) }));
  }
  const file = normalizeFile(own, name, input);
  return include.length === 0 ? file : mergeFile(included, file);
}

/** Returns the resolved model as JSON. Throws COMPOSE_INVALID if the project is invalid. */
export function resolveProject(input: ProjectInput): string {
  let merged: Tree = {};
  for (const { name, text } of input.texts) merged = mergeFile(merged, loadFile(name, text, input));
  const everyService: Tree = merged['services'] ?? {};
  const services: Tree = {};
  for (const name of Object.keys(everyService).sort()) {
    const profiles: readonly string[] = everyService[name].profiles ?? [];
    const isActive =
      profiles.length === 0 ||
      profiles.some((profile) => input.profiles.includes(profile) || input.profiles.includes('*'));
    if (isActive) services[name] = finishService(everyService[name], name, input.directory);
  }
  if (!input.skipConsistency)
    for (const [name, service] of Object.entries(services)) checkService(service, name, services, merged);

  const used = usedKeys(services);
  const resources = (kind: string, finish: (value: Tree, key: string) => Tree): Tree =>
    Object.fromEntries(
      Object.entries<Tree>({ ...(kind === 'networks' ? { default: null } : {}), ...(merged[kind] ?? {}) })
        .filter(([key]) => used[kind]?.has(key))
        .sort(([left], [right]) => (left < right ? -1 : 1))
        .map(([key, value]) => [key, finish(value ?? {}, key)]),
    );
  const named = (value: Tree, key: string) => value['name'] ?? (value['external'] ? key : `${input.project}_${key}`);
  const fileObject = (value: Tree, key: string): Tree => ({
    name: named(value, key),
    ...(value['file'] === undefined ? {} : { file: absolute(value['file'], input.directory) }),
    ...pick(value, ['environment', 'content', 'external', 'labels']),
  });
  const project: Tree = {
    configs: resources('configs', fileObject),
    name: input.project,
    networks: resources('networks', (value, key) => ({
      name: named(value, key),
      ...pick(value, ['driver', 'driver_opts']),
      ipam: value['ipam'] ?? {},
      ...pick(value, ['external', 'internal', 'attachable', 'labels']),
    })),
    secrets: resources('secrets', fileObject),
    services,
    volumes: resources('volumes', (value, key) => ({
      name: named(value, key),
      ...pick(value, ['driver', 'driver_opts', 'external', 'labels']),
    })),
    ...pickExtensions(merged),
  };
  for (const kind of ['configs', 'networks', 'secrets', 'volumes'])
    if (Object.keys(project[kind]).length === 0) delete project[kind];
  return serializeProject(project);
}

/** Returns the service's image name, which defaults to the name that Compose gives a built image. */
export function getServiceImage(project: string, name: string, service: Tree): string {
  return service['image'] ?? `${project}-${name}`;
}

/** Parses a `.env` file and strips the quotes around values. */
export function readEnvFile(text: string): Record<string, string> {
  const variables: Record<string, string> = {};
  for (const line of text.split('\n')) {
    const match = /^\s*(?:export\s+)?([A-Za-z_][A-Za-z0-9_.]*)\s*=\s*(.*?)\s*$/.exec(line);
    if (!match) continue;
    const value = match[2]!.replace(/^(["'])(.*)\1$/, '$2');
    variables[match[1]!] = match[2]!.startsWith('"') ? value.replace(/\\(["\\$])/g, '$1') : value;
  }
  return variables;
}

export function invalidProjectFault(message: string): Fault {
  return new Fault('COMPOSE_INVALID', message, { data: { exitCode: 1, lines: [message] } });
}

function readYaml(name: string, text: string): Tree {
  let value: unknown;
  try {
    value = parse(text, { merge: true });
  } catch (error) {
    throw invalidProjectFault(`failed to parse ${name}: yaml: ${(error as Error).message.split('\n')[0]}`);
  }
  if (value === null) throw invalidProjectFault(`empty compose file`);
  if (typeof value !== 'object' || Array.isArray(value))
    throw invalidProjectFault(`${name}: top-level object must be a mapping`);
  return value as Tree;
}

function interpolate(value: Loose, variables: Readonly<Record<string, string>>, path: string): Loose {
  if (typeof value === 'string') return interpolateText(value, variables, path);
  if (Array.isArray(value)) return value.map((item, index) => interpolate(item, variables, `${path}.${index}`));
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [
      key,
      interpolate(inner, variables, path === '' ? key : `${path}.${key}`),
    ]),
  );
}

function interpolateText(text: string, variables: Readonly<Record<string, string>>, path: string): string {
  return text.replace(
    /\$(?:\$|([A-Za-z_][A-Za-z0-9_]*)|\{([A-Za-z_][A-Za-z0-9_]*)(?:(:?[-?+])([^}]*))?\})/g,
    (
      whole,
      bare: string | undefined,
      braced: string | undefined,
      operator: string | undefined,
      rest: string | undefined,
    ) => {
      if (whole === '$$') return '$';
      const name = bare ?? braced ?? '';
      const value = variables[name];
      const isSet = value !== undefined && !(operator?.startsWith(':') && value === '');
      if (operator?.endsWith('?') && !isSet) {
        throw invalidProjectFault(
          `error while interpolating ${path}: required variable ${name} is missing a value: ${rest ?? ''}`,
        );
      }
      if (operator?.endsWith('+')) return isSet ? (rest ?? '') : '';
      if (operator?.endsWith('-') && !isSet) return rest ?? '';
      return value ?? '';
    },
  );
}

function normalizeFile(file: Tree, name: string, input: ProjectInput): Tree {
  for (const key of Object.keys(file)) {
    if (!topKeys.has(key) && !key.startsWith('x-')) {
      throw invalidProjectFault(`validating ${name}: additional properties '${key}' not allowed`);
    }
  }
  const services: Tree = {};
  for (const [service, value] of Object.entries<Tree>(file['services'] ?? {})) {
    if (typeof value !== 'object' || value === null)
      throw invalidProjectFault(`validating ${name}: services.${service} must be a mapping`);
    for (const key of Object.keys(value)) {
      if (!serviceKeys.has(key) && !key.startsWith('x-')) {
        throw invalidProjectFault(`validating ${name}: services.${service} additional properties '${key}' not allowed`);
      }
    }
    services[service] = normalizeService(value, input);
  }
  return { ...pickExtensions(file), ...pick(file, ['networks', 'volumes', 'configs', 'secrets']), services };
}

function normalizeService(raw: Tree, input: ProjectInput): Tree {
  const service: Tree = Object.fromEntries(Object.entries(raw).filter(([key]) => !key.startsWith('x-')));
  for (const key of ['command', 'entrypoint'])
    if (typeof service[key] === 'string') service[key] = splitArguments(service[key]);
  mergeEnvironment(service, input);
  if (service['labels'] !== undefined) {
    service['labels'] = sorted(
      Object.fromEntries(Object.entries(asMap(service['labels'])).map(([key, value]) => [key, String(value ?? '')])),
    );
  }
  if (service['ports'] !== undefined) service['ports'] = asList(service['ports']).flatMap(normalizePort);
  if (service['volumes'] !== undefined)
    service['volumes'] = asList(service['volumes']).map((volume) => normalizeVolume(volume, input.directory));
  if (Array.isArray(service['networks']))
    service['networks'] = Object.fromEntries(service['networks'].map((key) => [key, null]));
  if (service['depends_on'] !== undefined) {
    const rules = Array.isArray(service['depends_on'])
      ? Object.fromEntries(service['depends_on'].map((key) => [key, {}]))
      : service['depends_on'];
    service['depends_on'] = Object.fromEntries(
      Object.entries<Tree>(rules).map(([key, rule]) => [
        key,
        { condition: 'service_started', ...rule, required: rule?.['required'] ?? true },
      ]),
    );
  }
  if (typeof service['healthcheck']?.test === 'string') {
    service['healthcheck'] = { ...service['healthcheck'], test: ['CMD-SHELL', service['healthcheck'].test] };
  }
  for (const kind of ['configs', 'secrets'] as const) {
    if (service[kind] === undefined) continue;
    service[kind] = asList(service[kind]).map((use) => {
      const long = typeof use === 'string' ? { source: use } : use;
      return kind === 'secrets' && long.target === undefined
        ? { ...long, target: `/run/secrets/${long.source}` }
        : long;
    });
  }
  if (service['build'] !== undefined) {
    const build = typeof service['build'] === 'string' ? { context: service['build'] } : service['build'];
    service['build'] = {
      ...build,
      ...(build.context === undefined ? {} : { context: absolute(build.context, input.directory) }),
      ...(build.args === undefined ? {} : { args: sorted(asMap(build.args)) }),
      ...(build.labels === undefined ? {} : { labels: sorted(asMap(build.labels)) }),
    };
  }
  for (const key of ['mem_limit', 'mem_reservation', 'memswap_limit', 'shm_size']) {
    if (service[key] !== undefined) service[key] = String(parseComposeBytes(service[key]));
  }
  if (service['deploy'] !== undefined) service['deploy'] = normalizeDeploy(service['deploy']);
  return service;
}

/** Moves the variables of `env_file` into `environment`. */
function mergeEnvironment(service: Tree, input: ProjectInput): void {
  const fromFiles: Tree = {};
  for (const file of asList(service['env_file'])) {
    const { path, required } = typeof file === 'string' ? { path: file, required: true } : { required: true, ...file };
    const text = input.readFile(absolute(path, input.directory));
    if (text === null && required) throw invalidProjectFault(`env file ${absolute(path, input.directory)} not found`);
    Object.assign(fromFiles, readEnvFile(text ?? ''));
  }
  delete service['env_file'];
  if (service['environment'] !== undefined || Object.keys(fromFiles).length > 0) {
    const declared = asMap(service['environment']);
    for (const [key, value] of Object.entries(declared))
      declared[key] = value === null ? (input.variables[key] ?? null) : String(value);
    service['environment'] = sorted({ ...fromFiles, ...declared });
  }
}

function normalizeDeploy(written: Tree): Tree {
  const deploy: Tree = { ...written, resources: written.resources ?? {}, placement: written.placement ?? {} };
  if (deploy.labels !== undefined) deploy.labels = sorted(asMap(deploy.labels));
  for (const part of Object.values<Tree>(deploy.resources)) {
    if (part['memory'] !== undefined) part['memory'] = String(parseComposeBytes(part['memory']));
    if (part['cpus'] !== undefined) part['cpus'] = Number(part['cpus']);
  }
  return deploy;
}

function normalizePort(port: Loose): Tree[] {
  if (typeof port === 'object') {
    return [
      {
        mode: 'ingress',
        ...port,
        ...(port.published === undefined ? {} : { published: String(port.published) }),
        protocol: port.protocol ?? 'tcp',
      },
    ];
  }
  const [address = '', protocol = 'tcp'] = String(port).split('/');
  const parts = /^(?:(?:(\[[^\]]+\]|[^:[\]]+):)?([\d-]*):)?([\d-]+)$/.exec(address);
  if (parts === null) throw invalidProjectFault(`invalid port specification: "${port}"`);
  const [, hostIp, published = '', target = ''] = parts;
  const targets = range(target);
  const hosts = published === '' ? [] : range(published);
  if (hosts.length > 0 && hosts.length !== targets.length)
    throw invalidProjectFault(`invalid ranges specified for container and host Ports: "${port}"`);
  return targets.map((each, index) => ({
    mode: 'ingress',
    ...(hostIp === undefined ? {} : { host_ip: hostIp.replace(/^\[|\]$/g, '') }),
    target: each,
    ...(hosts[index] === undefined ? {} : { published: String(hosts[index]) }),
    protocol,
  }));
}

function normalizeVolume(volume: Loose, directory: string): Tree {
  if (typeof volume === 'object') {
    return volume.type === 'bind' && typeof volume.source === 'string'
      ? { ...volume, source: absolute(volume.source, directory) }
      : volume;
  }
  const parts = String(volume).split(':');
  if (parts.length === 1) return { type: 'volume', target: parts[0], volume: {} };
  const [source = '', target = '', mode = ''] = parts;
  const isPath = /^[./~]/.test(source);
  return {
    type: isPath ? 'bind' : 'volume',
    source: isPath ? absolute(source, directory) : source,
    target,
    ...(mode.split(',').includes('ro') ? { read_only: true } : {}),
    ...(isPath ? { bind: { create_host_path: true } } : { volume: {} }),
  };
}

/** Merges an override file: maps merge by key, lists append with one entry per target, and commands are replaced. */
function mergeFile(base: Tree, override: Tree): Tree {
  const services: Tree = { ...(base['services'] ?? {}) };
  for (const [name, service] of Object.entries<Tree>(override['services'] ?? {})) {
    services[name] = services[name] === undefined ? service : mergeService(services[name], service);
  }
  const merged: Tree = { ...pickExtensions(base), ...pickExtensions(override), services };
  for (const kind of ['networks', 'volumes', 'configs', 'secrets']) {
    const entries: Tree = { ...(base[kind] ?? {}) };
    for (const [key, value] of Object.entries<Loose>(override[kind] ?? {}))
      entries[key] = { ...(entries[key] ?? {}), ...(value ?? {}) };
    merged[kind] = entries;
  }
  return merged;
}

const pickExtensions = (file: Tree): Tree =>
  Object.fromEntries(Object.entries(file).filter(([key]) => key.startsWith('x-')));

function mergeService(base: Tree, override: Tree): Tree {
  const merged: Tree = { ...base };
  for (const [key, value] of Object.entries(override)) {
    const before = merged[key];
    if (Array.isArray(value) && Array.isArray(before) && !replacedKeys.has(key)) {
      const byTarget = new Map<string, Loose>();
      for (const item of [...before, ...value]) {
        byTarget.set(
          typeof item === 'object'
            ? `${item.target ?? item.source} ${item.published ?? ''} ${item.protocol ?? ''}`
            : String(item),
          item,
        );
      }
      merged[key] = [...byTarget.values()];
    } else if (isMap(value) && isMap(before) && key !== 'healthcheck') {
      merged[key] = key === 'deploy' || key === 'build' ? mergeService(before, value) : { ...before, ...value };
    } else {
      merged[key] = isMap(value) && isMap(before) ? { ...before, ...value } : value;
    }
  }
  for (const key of ['environment', 'labels']) if (merged[key] !== undefined) merged[key] = sorted(merged[key]);
  return merged;
}

function finishService(service: Tree, name: string, directory: string): Tree {
  const shared: Tree = {};
  for (const key of ['network_mode', 'ipc', 'pid']) {
    const parent = /^service:(.+)$/.exec(String(service[key] ?? ''))?.[1];
    if (parent !== undefined) shared[parent] = { condition: 'service_started', restart: true, required: true };
  }
  for (const from of asList(service['volumes_from'])) {
    const parent = String(from).split(':')[0]!;
    if (parent !== 'container') shared[parent] = { condition: 'service_started', required: true };
  }
  const dependsOn = sorted({ ...shared, ...(service['depends_on'] ?? {}) });
  const filled: Tree = {
    ...service,
    ...(service['build'] ? { build: { context: directory, dockerfile: 'Dockerfile', ...service['build'] } } : {}),
    command: service['command'] ?? null,
    entrypoint: service['entrypoint'] ?? null,
    ...(Object.keys(dependsOn).length === 0 ? {} : { depends_on: dependsOn }),
    ...(service['network_mode'] === undefined ? { networks: sorted(service['networks'] ?? { default: null }) } : {}),
  };
  if (filled['network_mode'] !== undefined && service['networks'] !== undefined) {
    throw invalidProjectFault(
      `service ${name} declares mutually exclusive \`network_mode\` and \`networks\`: invalid compose project`,
    );
  }
  const { profiles, ...rest } = filled;
  return { ...(profiles === undefined ? {} : { profiles }), ...sorted(rest) };
}

function checkService(service: Tree, name: string, services: Tree, merged: Tree): void {
  if (service['image'] === undefined && service['build'] === undefined) {
    throw invalidProjectFault(
      `service "${name}" has neither an image nor a build context specified: invalid compose project`,
    );
  }
  for (const [other, rule] of Object.entries<Tree>(service['depends_on'] ?? {})) {
    if (services[other] === undefined && rule['required']) {
      throw invalidProjectFault(`service "${name}" depends on undefined service "${other}": invalid compose project`);
    }
  }
  const checkReferences = (kind: string, noun: string, keys: Iterable<string>) => {
    for (const key of keys) {
      if (merged[kind]?.[key] === undefined)
        throw invalidProjectFault(`service "${name}" refers to undefined ${noun} ${key}: invalid compose project`);
    }
  };
  checkReferences(
    'networks',
    'network',
    Object.keys(service['networks'] ?? {}).filter((key) => key !== 'default'),
  );
  checkReferences(
    'volumes',
    'volume',
    (service['volumes'] ?? [])
      .filter((volume: Tree) => volume['type'] === 'volume' && volume['source'])
      .map((volume: Tree) => volume['source']),
  );
  for (const kind of ['configs', 'secrets'])
    checkReferences(
      kind,
      kind.slice(0, -1),
      (service[kind] ?? []).map((use: Tree) => use['source']),
    );
}

function usedKeys(services: Tree): Record<string, Set<string>> {
  const used = {
    networks: new Set<string>(),
    volumes: new Set<string>(),
    configs: new Set<string>(),
    secrets: new Set<string>(),
  };
  for (const service of Object.values<Tree>(services)) {
    for (const key of Object.keys(service['networks'] ?? {})) used.networks.add(key);
    for (const volume of service['volumes'] ?? [])
      if (volume.type === 'volume' && volume.source) used.volumes.add(volume.source);
    for (const use of service['configs'] ?? []) used.configs.add(use.source);
    for (const use of service['secrets'] ?? []) used.secrets.add(use.source);
  }
  return used;
}

/** Serializes as Compose does, with HTML characters escaped and `$` doubled. */
function serializeProject(project: Tree): string {
  return JSON.stringify(project, null, 2)
    .replace(/[<>&\u2028\u2029]/g, (match) => `\\u${match.charCodeAt(0).toString(16).padStart(4, '0')}`)
    .replaceAll('$', '$$$$');
}

function splitArguments(text: string): string[] {
  return [...text.matchAll(/"((?:[^"\\]|\\.)*)"|'([^']*)'|(\S+)/g)].map(
    (match) => match[1] ?? match[2] ?? match[3] ?? '',
  );
}

function range(text: string): number[] {
  const [from = '', to = from] = text.split('-');
  const count = Math.min(Math.max(Number(to) - Number(from) + 1, 1), 1000);
  return Array.from({ length: count }, (_, index) => Number(from) + index);
}

export function parseComposeBytes(value: unknown): number {
  const match = /^(\d+(?:\.\d+)?)\s*([kmgt]?)i?b?$/i.exec(String(value).trim());
  if (match === null) throw invalidProjectFault(`invalid size: '${value}'`);
  return Math.round(Number(match[1]) * 1024 ** ' kmgt'.indexOf((match[2] || ' ').toLowerCase()));
}

function asList(value: Loose): Loose[] {
  return value === undefined || value === null ? [] : Array.isArray(value) ? value : [value];
}

function asMap(value: Loose): Tree {
  if (!Array.isArray(value)) return { ...(value ?? {}) };
  return Object.fromEntries(
    value.map((item) => {
      const separator = String(item).indexOf('=');
      return separator < 0
        ? [String(item), null]
        : [String(item).slice(0, separator), String(item).slice(separator + 1)];
    }),
  );
}

function isMap(value: unknown): value is Tree {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function sorted(map: Tree): Tree {
  return Object.fromEntries(Object.entries(map).sort(([left], [right]) => (left < right ? -1 : left > right ? 1 : 0)));
}

function pick(map: Tree, keys: readonly string[]): Tree {
  return Object.fromEntries(keys.filter((key) => map[key] !== undefined).map((key) => [key, map[key]]));
}

function absolute(path: string, directory: string): string {
  return isAbsolute(path) ? path : resolve(join(directory, path));
}
