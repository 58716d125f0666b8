// Builds a stack's desired state from the output of `docker compose config --format json`.

import {
  type ComposeProject,
  type ComposeService,
  escapeDollars,
  getResourceName,
  listMounts,
  parseEscapedProject,
} from '../compose/project.ts';
import type { Extension } from '../spec/load/compose/scan.ts';
import type {
  Desired,
  DesiredNetwork,
  DesiredService,
  DesiredVolume,
  PublishedPort,
  Resources,
} from '../state/desired.ts';
import { LABELS } from '../state/labels.ts';
import { readDeclaredClaims } from '../state/network-claims.ts';
import { isSetting } from '../state/service-fields.ts';
import { toLaterDialect } from './compose-dialect.ts';
import { HASH_RECIPE, hashRawProject, hasOptions } from './config-hash.ts';
import { listMountedContent } from './content-digests.ts';
import { digestDesired } from './desired-digest.ts';
import type { ProjectContext } from './project-context.ts';
import { parseRawJson } from './raw-json.ts';
import { STORED_AS_DIGEST } from './secrets/secret-names.ts';
import { findSecretValues, maskValue } from './secrets/secret-values.ts';
import { findTokens } from './secrets/token.ts';
import { hashWithoutLabels } from './unlabelled-hash.ts';

const toNumber = (value: unknown): number => Number(value ?? 0) || 0;

/** The engine's name for each condition that Compose accepts, in `restart` as well as in `deploy.restart_policy`. */
const RESTART_POLICIES: Readonly<Record<string, string>> = {
  'on-failure': 'on-failure',
  'unless-stopped': 'unless-stopped',
  any: 'always',
  always: 'always',
};

function readRestartPolicy(service: ComposeService): string {
  const policy = service.deploy?.restart_policy;
  const [condition, attempts] = policy ? [policy.condition, policy.max_attempts] : (service.restart ?? '').split(':');
  const name = RESTART_POLICIES[condition ?? ''] ?? 'no';
  return name === 'on-failure' && toNumber(attempts) > 0 ? `on-failure:${toNumber(attempts)}` : name;
}

function readResources(service: ComposeService): Resources {
  const limits = service.deploy?.resources?.limits ?? {};
  const reservations = service.deploy?.resources?.reservations ?? {};
  return {
    memoryBytes: toNumber(limits.memory) || toNumber(service.mem_limit),
    memoryReservationBytes: toNumber(reservations.memory) || toNumber(service.mem_reservation),
    nanoCpus: Math.round((Number(limits.cpus ?? 0) || Number(service.cpus ?? 0) || 0) * 1e9),
    cpuShares: toNumber(service.cpu_shares),
    cpuset: service.cpuset ?? '',
    pidsLimit: Math.max(0, toNumber(limits.pids)) || Math.max(0, toNumber(service.pids_limit)),
    restart: readRestartPolicy(service),
  };
}

export const MAX_FIELD_LENGTH = 400;

/** Whether the text holds a secret reference, a URL with a password, or one of `secretValues`. */
export const mayBeSecret = (text: string, secretValues: readonly string[]): boolean =>
  findTokens(text).length > 0 ||
  /:\/\/[^/\s]*:[^/\s]*@/.test(text) ||
  secretValues.some((value) => text.includes(value));

/**
 * Flattens a service to `path → value`, so that a plan can show which key changed. Possible secrets become salted
 * digests.
 */
function flattenService(
  service: ComposeService,
  salt: string,
  secretValues: readonly string[] = [],
): Pick<DesiredService, 'fields' | 'exact'> {
  const fields: Record<string, string> = {};
  const exact: Record<string, string> = {};
  const walk = (value: unknown, path: string, secret: boolean): void => {
    if (value === null || value === undefined) return;
    if (typeof value === 'object') {
      const inner = path === 'environment' || path === 'build.args';
      for (const [key, child] of Object.entries(value))
        walk(child, path === '' ? key : `${path}.${key}`, secret || (inner && STORED_AS_DIGEST.field.test(key)));
      return;
    }
    const text = String(value);
    fields[path] = secret || mayBeSecret(text, secretValues) ? maskValue(salt, text) : text.slice(0, MAX_FIELD_LENGTH);
    if (fields[path] !== text && isSetting(path)) exact[path] = text;
  };
  const { depends_on: _order, profiles: _profiles, pull_policy: _pull, scale: _scale, ...rest } = service;
  walk(rest, '', false);
  for (const path of Object.keys(fields)) if (path.endsWith(`labels.${LABELS.content}`)) delete fields[path];
  return Object.keys(exact).length > 0 ? { fields, exact } : { fields };
}

/** The address of a remote build context may hold a token. Paths are stored as they are. */
export const maskBuildContext = (context: string, salt: string, secretValues: readonly string[]): string =>
  context.includes('://') && mayBeSecret(context, secretValues) ? maskValue(salt, context) : context;

function readPorts(service: ComposeService): PublishedPort[] {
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

function detectOneShot(model: ComposeProject, name: string, extension: Extension | undefined): boolean | null {
  for (const other of Object.values(model.services))
    if (other.depends_on?.[name]?.condition === 'service_completed_successfully') return true;
  if (extension?.oneShot !== undefined) return extension.oneShot;
  const service = model.services[name] ?? {};
  if ((service.ports ?? []).length > 0 || (service.healthcheck && !service.healthcheck.disable)) return false;
  return null;
}

function readExternalContainers(service: ComposeService): Pick<DesiredService, 'strangers'> {
  const modes: readonly unknown[] = [service.network_mode, service.pid, service.ipc];
  const names = modes.flatMap((mode) =>
    typeof mode === 'string' && /^container:./.test(mode) ? [mode.slice(10)] : [],
  );
  return names.length === 0 ? {} : { strangers: [...new Set(names)] };
}

export function getImageName(project: string, name: string, service: ComposeService): string {
  return service.image ?? `${project}-${name}`;
}

/**
 * `text` must be final: labels added, host paths in place and secrets resolved. Throws only if it is not Compose
 * output.
 */
export function buildDesired(context: ProjectContext, text: string): Desired {
  const model = { ...parseEscapedProject(text), name: context.project };
  const raw = parseRawJson(text);
  const hashes = hashRawProject(raw);
  const laterHashes = hashRawProject(toLaterDialect(raw));
  const unlabelledHashes = hashWithoutLabels(raw);
  const project = context.project;
  // The model has each `$` doubled.
  const supplied = (context.secretValues ?? []).filter(({ length }) => length >= 4);
  const secretValues = [...new Set([...findSecretValues(model), ...supplied, ...supplied.map(escapeDollars)])];
  const services: DesiredService[] = Object.keys(model.services)
    .sort()
    .map((name) => {
      const service = model.services[name] ?? {};
      const hash = hashes.services.get(name);
      if (!hash) throw new Error(`no hash for service ${name}`);
      const laterHash = laterHashes.services.get(name)?.hash ?? hash.hash;
      const unlabelledHash = unlabelledHashes.get(name) ?? hash.hash;
      const labels: Record<string, string> = service.labels ?? {};
      const bases = context.inputs?.builds.get(name)?.bases ?? [];
      const fixed = context.inputs?.services.get(name)?.digest;
      const named = listMounts(model, name).flatMap(({ target, named }) =>
        named ? [[target, named.name] as const] : [],
      );
      const networks = service.network_mode
        ? []
        : Object.entries(service.networks ?? { default: null }).map(([key, use]) => ({
            name: getResourceName(model, 'networks', key),
            aliases: [name, ...(use?.aliases ?? [])],
          }));
      return {
        name,
        hash: hash.hash,
        ...(laterHash === hash.hash ? {} : { otherHashes: [laterHash] }),
        ...(unlabelledHash === hash.hash ? {} : { unlabelledHash }),
        definition: hash.needsIds ? (labels[LABELS.definition] ?? null) : null,
        parents: hash.parents,
        ...readExternalContainers(service),
        image: getImageName(project, name, service),
        pullPolicy: readPullPolicy(service),
        build: service.build
          ? {
              context: maskBuildContext(service.build.context, context.salt, secretValues),
              digest: labels[LABELS.build] ?? '',
              ...(bases.length > 0 ? { bases } : {}),
            }
          : null,
        replicas: service.scale ?? service.deploy?.replicas ?? 1,
        containerName: service.container_name ?? null,
        resources: readResources(service),
        hasHealthcheck: Boolean(service.healthcheck && !service.healthcheck.disable),
        oneShot: detectOneShot(model, name, context.extensions[name]),
        networks,
        volumes: named.map(([, volume]) => volume),
        volumeAt: Object.fromEntries(named),
        mounts: listMountedContent(context, model, name),
        ...(fixed ? { fixedInputs: fixed } : {}),
        ports: readPorts(service),
        dependsOn: Object.entries(service.depends_on ?? {}).map(([other, rule]) => ({
          service: other,
          condition: rule?.condition ?? 'service_started',
          ...(rule?.restart === true ? { restart: true as const } : {}),
        })),
        ...flattenService(service, context.salt, secretValues),
      } satisfies DesiredService;
    });
  const networks = Object.entries(model.networks ?? {}).map(([key, definition]): DesiredNetwork => {
    const network = {
      key,
      name: getResourceName(model, 'networks', key),
      external: Boolean(definition?.external),
      hash: definition?.external ? '' : (hashes.networks.get(key) ?? ''),
      internal: Boolean(definition?.internal),
    };
    const mayClaim = !network.external && hasOptions('network', network);
    return mayClaim ? { ...network, claims: readDeclaredClaims(definition ?? {}) } : network;
  });
  const volumes: DesiredVolume[] = Object.entries(model.volumes ?? {}).map(([key, volume]) => ({
    key,
    name: getResourceName(model, 'volumes', key),
    external: Boolean(volume?.external),
    hash: volume?.external ? '' : (hashes.volumes.get(key) ?? ''),
  }));
  const owners = context.owners.map((owner) => ({
    ...owner,
    volume: getResourceName(model, 'volumes', owner.volume),
  }));
  return {
    stack: context.stack,
    project,
    projectDir: context.projectDir,
    revision: context.revision,
    inputDigest: context.inputDigest,
    ...digestDesired({ project, services, networks, volumes, owners }),
    composeVersion: context.composeVersion,
    recipe: HASH_RECIPE,
    services,
    networks,
    volumes,
    owners,
  };
}

function readPullPolicy(service: ComposeService): DesiredService['pullPolicy'] {
  const policy = service.pull_policy;
  if (policy === 'always' || policy === 'never' || policy === 'build') return policy;
  return 'missing';
}
