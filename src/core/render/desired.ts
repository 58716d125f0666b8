// Builds a stack's desired state from the output of `docker compose config --format json`.
import { createHash } from 'node:crypto';
import type {
  Desired,
  DesiredNetwork,
  DesiredService,
  DesiredVolume,
  MountedContent,
  OnFileChange,
  PublishedPort,
  Resources,
  VolumeOwner,
} from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import type { TreeEntry } from '../state/listing.ts';
import { entriesOf, fieldOf, HASH_RECIPE, hashesOf, readRaw, toJs, writeRaw } from './config-hash.ts';
import { secretValuesOf } from './secret-values.ts';
import { findTokens, replaceTokens, spelledByGo } from './token.ts';
import { withLabels } from './variant.ts';

/** The `x-windlass` settings of a service. */
export interface ServiceExtension {
  readonly onFileChange?: OnFileChange;
  readonly oneShot?: boolean;
  readonly decrypt?: boolean;
}

/** What identifies the content of a mount from the overlay: the files that git tracks there, or the version of an untracked file. */
export type OverlayContent = { readonly trackedPath: string } | { readonly version: string };

export interface ProjectContext {
  readonly stack: string;
  readonly revision: string;
  readonly project: string;
  /** The stack's directory on the host that corresponds to the repository root. It is the same for all revisions. */
  readonly treeDir: string;
  readonly projectDir: string;
  readonly inputDigest: string;
  readonly composeVersion: string;
  readonly files: readonly TreeEntry[];
  readonly decrypted?: Desired['decrypted'];
  /** The content of overlay mounts, by absolute source path. */
  readonly overlayContent?: ReadonlyMap<string, OverlayContent>;
  readonly extensions: Readonly<Record<string, ServiceExtension>>;
  /** Owners of volumes by their key in the Compose file. */
  readonly owners: readonly VolumeOwner[];
  /**
   * The variables that configs and secrets name in `environment:`; Compose outputs only their names. The values contain
   * secret tokens whenever the project text does.
   */
  readonly environment: Readonly<Record<string, string>>;
  /** The resolved secret values. A field that contains one is masked. */
  readonly opened?: readonly string[];
  /** Salts the digests of possibly secret values, so that they cannot be guessed without the state directory. */
  readonly salt: string;
}

// biome-ignore lint/suspicious/noExplicitAny: Compose's own output, read defensively below
type ComposeJson = any;

const digestParts = (...parts: readonly string[]): string => {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part).update('\0');
  return hash.digest('hex');
};

/** Digests the file or folder at an absolute host path. Returns null if Windlass does not track its content. */
export function contentDigest(
  context: Pick<ProjectContext, 'treeDir' | 'files' | 'salt' | 'decrypted' | 'overlayContent'>,
  path: string,
): string | null {
  const decrypted = context.decrypted?.find((file) => file.path === path.replaceAll('$$', '$'));
  if (decrypted) return decrypted.digest;
  const root = `${context.treeDir}/`;
  const overlay = context.overlayContent?.get(path);
  if (overlay)
    return 'version' in overlay
      ? digestParts(context.salt, overlay.version)
      : contentDigest(context, root + overlay.trackedPath);
  if (path !== context.treeDir && !path.startsWith(root)) return null;
  const inside = path === context.treeDir ? '' : path.slice(root.length).replace(/\/+$/, '');
  const under: string[] = [];
  for (const entry of context.files) {
    if (entry.path === inside) return digestParts(entry.mode, entry.oid);
    if (inside === '' || entry.path.startsWith(`${inside}/`)) under.push(entry.path, entry.mode, entry.oid);
  }
  return under.length === 0 ? null : digestParts(...under);
}

/**
 * Returns the inline content that Compose copies into a new container. It may be secret, so digest it only with the
 * salt.
 */
function getInjectedContent(context: ProjectContext, definition: ComposeJson): readonly (string | null)[] {
  const { content = null, environment = null } = definition;
  if (environment === null) return [content, null];
  const isSet = Object.hasOwn(context.environment, environment);
  return [content, environment, isSet ? (context.environment[environment] ?? null) : null];
}

function listMountedContent(context: ProjectContext, model: ComposeJson, name: string): MountedContent[] {
  const service = model.services[name];
  const onChange = context.extensions[name]?.onFileChange ?? { kind: 'recreate' };
  const mounts: MountedContent[] = [];
  for (const volume of service.volumes ?? []) {
    if (volume.type !== 'bind') continue;
    const digest = contentDigest(context, volume.source);
    if (digest) mounts.push({ kind: 'bind', source: volume.source, target: volume.target, digest, onChange });
  }
  for (const kind of ['config', 'secret'] as const) {
    for (const use of service[`${kind}s`] ?? []) {
      const definition = model[`${kind}s`]?.[use.source];
      if (!definition || definition.external) continue;
      const target = use.target ?? (kind === 'config' ? `/${use.source}` : `/run/secrets/${use.source}`);
      const digest = definition.file
        ? contentDigest(context, definition.file)
        : digestParts(context.salt, JSON.stringify(getInjectedContent(context, definition)));
      // Content that Compose injects at creation cannot be refreshed in place, regardless of onFileChange.
      const injected = !definition.file;
      if (digest)
        mounts.push({
          kind,
          source: definition.file ?? use.source,
          target,
          digest,
          onChange: injected ? { kind: 'recreate' } : onChange,
        });
    }
  }
  return mounts;
}

function digestBuild(context: ProjectContext, service: ComposeJson): DesiredService['build'] {
  const build = service.build;
  if (!build) return null;
  const content = contentDigest(context, build.context) ?? '';
  const extra = Object.values(build.additional_contexts ?? {}).map(
    (path) => contentDigest(context, String(path)) ?? '',
  );
  const { labels: _labels, ...inputs } = build;
  return { context: build.context, digest: digestParts(content, ...extra, JSON.stringify(inputs)) };
}

const filterRecreating = (mounts: readonly MountedContent[]): readonly MountedContent[] =>
  mounts.filter((mount) => mount.onChange.kind === 'recreate');

/** Builds the Compose override, as JSON, that adds Windlass's labels. Returns null if no service needs one. */
export function overrideFor(context: ProjectContext, text: string): string | null {
  const model: ComposeJson = JSON.parse(text);
  const services: Record<string, unknown> = {};
  const { services: hashes } = hashesOf(text);
  for (const name of Object.keys(model.services ?? {})) {
    const labels: Record<string, string> = {};
    const mounts = filterRecreating(listMountedContent(context, model, name));
    if (mounts.length > 0)
      labels[LABELS.content] = digestParts(...mounts.flatMap((mount) => [mount.target, mount.digest]));
    const build = digestBuild(context, model.services[name]);
    if (build) labels[LABELS.build] = build.digest;
    const hash = hashes.get(name);
    if (hash?.needsIds) labels[LABELS.definition] = digestParts(hash.hash, JSON.stringify(labels));
    if (Object.keys(labels).length === 0) continue;
    services[name] = build ? { labels, build: { labels: { [LABELS.build]: build.digest } } } : { labels };
  }
  if (Object.keys(services).length === 0) return null;
  const variables = buildEnvironmentQuery(model);
  return JSON.stringify({ services, ...(Object.keys(variables).length > 0 ? { [ENVIRONMENT_KEY]: variables } : {}) });
}

/** Under this top-level key, the override makes Compose interpolate the variables that configs and secrets name. */
const ENVIRONMENT_KEY = 'x-windlass-environment';
const VARIABLE = /^[A-Za-z_][A-Za-z0-9_]*$/;

function buildEnvironmentQuery(model: ComposeJson): Readonly<Record<string, string>> {
  const definitions = [
    ...Object.values<ComposeJson>(model.configs ?? {}),
    ...Object.values<ComposeJson>(model.secrets ?? {}),
  ];
  const names = definitions.map((definition) => definition?.environment).filter((name) => VARIABLE.test(name ?? ''));
  return Object.fromEntries(names.map((name) => [name, `\${${name}-}`]));
}

/** Extracts the variables that the override had Compose interpolate, and removes their key from the project. */
export function takeEnvironment(text: string): { text: string; environment: Readonly<Record<string, string>> } {
  const project = readRaw(text);
  const variables = fieldOf(project, ENVIRONMENT_KEY);
  if (variables === undefined) return { text, environment: {} };
  const rest = entriesOf(project).filter(({ key }) => key !== ENVIRONMENT_KEY);
  return {
    text: writeRaw({ kind: 'object', entries: rest }),
    environment: toJs(variables) as Readonly<Record<string, string>>,
  };
}

/**
 * Replaces secret tokens with their values. The content labels were computed from names and references only, so they
 * are updated too. Otherwise Compose would not recreate a container when a value changes.
 */
export function openText(context: ProjectContext, tokenized: string, resolveSecret: (ref: string) => string): string {
  // Escape values as Compose does, with `$` doubled: the model is parsed as a Compose file again and its text is
  // hashed.
  const substitute = (text: string) =>
    replaceTokens(text, (ref) => spelledByGo(resolveSecret(ref)).replaceAll('$', '$$$$'));
  const labels = rehashLabels(context, tokenized, resolveSecret);
  return substitute(labels.size === 0 ? tokenized : withLabels(tokenized, labels));
}

/**
 * Recomputes, by service, the labels that depend on secrets or variables. They are salted because `docker inspect`
 * shows them.
 */
function rehashLabels(
  context: ProjectContext,
  tokenized: string,
  resolveSecret: (ref: string) => string,
): ReadonlyMap<string, Readonly<Record<string, string>>> {
  const model: ComposeJson = JSON.parse(tokenized);
  const byService = new Map<string, Readonly<Record<string, string>>>();
  for (const [name, service] of Object.entries<ComposeJson>(model.services ?? {})) {
    const injected = (['configs', 'secrets'] as const).flatMap((kind) =>
      (service[kind] ?? []).map((use: ComposeJson) => getInjectedContent(context, model[kind]?.[use.source] ?? {})),
    );
    const values = injected.filter(([, variable]) => variable !== null);
    const updated: Record<string, string> = {};
    const rehash = (label: string, content: string): void => {
      const before = service.labels?.[label];
      const refs = findTokens(content);
      if (before === undefined || refs.length + values.length === 0) return;
      updated[label] = digestParts(
        context.salt,
        before,
        JSON.stringify([values, refs.map((ref) => [ref, resolveSecret(ref)])]),
      );
    };
    rehash(LABELS.content, JSON.stringify(injected));
    // The definition label replaces Compose's hash in the diff, so it must cover every secret of the service.
    rehash(LABELS.definition, JSON.stringify([injected, service]));
    if (Object.keys(updated).length > 0) byService.set(name, updated);
  }
  return byService;
}

const toNumber = (value: unknown): number => Number(value ?? 0) || 0;

function readRestartPolicy(service: ComposeJson): string {
  const policy = service.deploy?.restart_policy;
  if (policy) {
    const condition = {
      'on-failure': 'on-failure',
      'unless-stopped': 'unless-stopped',
      any: 'always',
      always: 'always',
    }[policy.condition as string];
    if (condition === 'on-failure' && policy.max_attempts) return `on-failure:${policy.max_attempts}`;
    return condition ?? 'no';
  }
  return service.restart || 'no';
}

function readResources(service: ComposeJson): Resources {
  const limits = service.deploy?.resources?.limits ?? {};
  const reservations = service.deploy?.resources?.reservations ?? {};
  return {
    memoryBytes: toNumber(limits.memory) || toNumber(service.mem_limit),
    memoryReservationBytes: toNumber(reservations.memory) || toNumber(service.mem_reservation),
    nanoCpus: Math.round((Number(limits.cpus ?? 0) || Number(service.cpus ?? 0) || 0) * 1e9),
    cpuShares: toNumber(service.cpu_shares),
    cpuset: service.cpuset ?? '',
    pidsLimit: Math.max(0, toNumber(limits.pids) || toNumber(service.pids_limit)),
    restart: readRestartPolicy(service),
  };
}

const SECRET_NAME = /pass|secret|token|key|credential|auth|private|dsn|_url$|^url$/i;

/**
 * Flattens a service to `path → value`, so that a plan can show which key changed. Possible secrets become salted
 * digests.
 */
export function fieldsOf(
  service: ComposeJson,
  salt: string,
  secretValues: readonly string[] = [],
): Record<string, string> {
  const fields: Record<string, string> = {};
  const mask = (text: string) => `~${digestParts(salt, text).slice(0, 12)}`;
  const walk = (value: unknown, path: string, secret: boolean): void => {
    if (value === null || value === undefined) return;
    if (typeof value === 'object') {
      const inner = path === 'environment' || path === 'build.args';
      for (const [key, child] of Object.entries(value))
        walk(child, path === '' ? key : `${path}.${key}`, secret || (inner && SECRET_NAME.test(key)));
      return;
    }
    const text = String(value);
    fields[path] =
      secret ||
      findTokens(text).length > 0 ||
      /:\/\/[^/\s]*:[^/\s]*@/.test(text) ||
      secretValues.some((value) => text.includes(value))
        ? mask(text)
        : text.slice(0, 400);
  };
  const { depends_on: _order, profiles: _profiles, pull_policy: _pull, scale: _scale, ...rest } = service;
  walk(rest, '', false);
  for (const path of Object.keys(fields)) if (path.endsWith(`labels.${LABELS.content}`)) delete fields[path];
  return fields;
}

function readPorts(service: ComposeJson): PublishedPort[] {
  const ports: PublishedPort[] = [];
  for (const port of service.ports ?? []) {
    const [from, to] = String(port.published ?? '').split('-');
    const first = Number(from) || 0;
    const ranged = to !== undefined && Number(to) !== first;
    ports.push({
      hostIp: port.host_ip ?? '',
      published: ranged ? 0 : first,
      target: Number(port.target) || 0,
      protocol: port.protocol ?? 'tcp',
    });
  }
  return ports;
}

function detectOneShot(model: ComposeJson, name: string, extension: ServiceExtension | undefined): boolean | null {
  for (const other of Object.values<ComposeJson>(model.services))
    if (other.depends_on?.[name]?.condition === 'service_completed_successfully') return true;
  if (extension?.oneShot !== undefined) return extension.oneShot;
  const service = model.services[name];
  if ((service.ports ?? []).length > 0 || (service.healthcheck && !service.healthcheck.disable)) return false;
  return null;
}

const getResourceName = (definitions: ComposeJson, key: string, project: string): string =>
  definitions?.[key]?.name ?? `${project}_${key}`;

function readExternalContainers(service: ComposeJson): Pick<DesiredService, 'strangers'> {
  const modes: readonly unknown[] = [service.network_mode, service.pid, service.ipc];
  const names = modes.flatMap((mode) =>
    typeof mode === 'string' && /^container:./.test(mode) ? [mode.slice(10)] : [],
  );
  return names.length === 0 ? {} : { strangers: [...new Set(names)] };
}

function getImageName(project: string, name: string, service: ComposeJson): string {
  return service.image ?? `${project}-${name}`;
}

/**
 * `text` must be final: labels added, host paths in place and secrets resolved. Throws only if it is not Compose
 * output.
 */
export function desiredOf(context: ProjectContext, text: string): Desired {
  const model: ComposeJson = JSON.parse(text);
  const hashes = hashesOf(text);
  const project = context.project;
  const secretValues = [...new Set([...secretValuesOf(model), ...(context.opened ?? [])])].filter(
    (value) => value.length >= 4,
  );
  const services: DesiredService[] = Object.keys(model.services ?? {})
    .sort()
    .map((name) => {
      const service = model.services[name];
      const hash = hashes.services.get(name);
      if (!hash) throw new Error(`no hash for service ${name}`);
      const labels: Record<string, string> = service.labels ?? {};
      const named: [string, string][] = (service.volumes ?? [])
        .filter((volume: ComposeJson) => volume.type === 'volume' && volume.source)
        .map((volume: ComposeJson) => [volume.target, getResourceName(model.volumes, volume.source, project)]);
      const networks = service.network_mode
        ? []
        : Object.entries<ComposeJson>(service.networks ?? { default: null }).map(([key, use]) => ({
            name: getResourceName(model.networks, key, project),
            aliases: [name, ...((use?.aliases ?? []) as string[])],
          }));
      return {
        name,
        hash: hash.hash,
        definition: hash.needsIds ? (labels[LABELS.definition] ?? null) : null,
        parents: hash.parents,
        ...readExternalContainers(service),
        image: getImageName(project, name, service),
        pullPolicy: readPullPolicy(service),
        build: service.build ? { context: service.build.context, digest: labels[LABELS.build] ?? '' } : null,
        replicas: service.scale ?? service.deploy?.replicas ?? 1,
        containerName: service.container_name ?? null,
        resources: readResources(service),
        hasHealthcheck: Boolean(service.healthcheck && !service.healthcheck.disable),
        oneShot: detectOneShot(model, name, context.extensions[name]),
        networks,
        volumes: named.map(([, volume]) => volume),
        volumeAt: Object.fromEntries(named),
        mounts: listMountedContent(context, model, name),
        ports: readPorts(service),
        dependsOn: Object.entries<ComposeJson>(service.depends_on ?? {}).map(([other, rule]) => ({
          service: other,
          condition: rule?.condition ?? 'service_started',
          ...(rule?.restart === true ? { restart: true as const } : {}),
        })),
        fields: fieldsOf(service, context.salt, secretValues),
      } satisfies DesiredService;
    });
  const networks: DesiredNetwork[] = Object.entries<ComposeJson>(model.networks ?? {}).map(([key, network]) => ({
    key,
    name: network?.name ?? `${project}_${key}`,
    external: Boolean(network?.external),
    hash: network?.external ? '' : (hashes.networks.get(key) ?? ''),
    internal: Boolean(network?.internal),
  }));
  const volumes: DesiredVolume[] = Object.entries<ComposeJson>(model.volumes ?? {}).map(([key, volume]) => ({
    key,
    name: volume?.name ?? `${project}_${key}`,
    external: Boolean(volume?.external),
    hash: volume?.external ? '' : (hashes.volumes.get(key) ?? ''),
  }));
  const owners = context.owners.map((owner) => ({
    ...owner,
    volume: getResourceName(model.volumes, owner.volume, project),
  }));
  const identity = (scaled: boolean) =>
    digestParts(
      JSON.stringify([
        project,
        services.map((service) => [
          service.name,
          service.definition ?? service.hash,
          service.image,
          service.build?.digest ?? '',
          service.oneShot,
          service.mounts.map((mount) => [mount.target, mount.digest, mount.onChange]),
          scaled ? service.replicas : 0,
        ]),
        networks,
        volumes,
        owners,
      ]),
    );
  return {
    stack: context.stack,
    project,
    projectDir: context.projectDir,
    revision: context.revision,
    inputDigest: context.inputDigest,
    digest: identity(true),
    digestUnscaled: identity(false),
    composeVersion: context.composeVersion,
    recipe: HASH_RECIPE,
    services,
    networks,
    volumes,
    owners,
  };
}

function readPullPolicy(service: ComposeJson): DesiredService['pullPolicy'] {
  const policy = service.pull_policy;
  if (policy === 'always' || policy === 'never' || policy === 'build') return policy;
  return 'missing';
}
