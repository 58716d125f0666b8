// Cuts a resolved project off from the host and from other projects, so that a temporary copy of a stack, as in a drill
// or rehearsal, can run safely beside the original.
import {
  type ComposeMount,
  type ComposeProject,
  type ComposeResource,
  escapeDollars,
  parseEscapedProject,
  unescapeDollars,
} from '../compose/project.ts';
import { normalizeImageTag } from '../diff/observed-index.ts';
import { listHostAccess } from '../host-access/compose-access.ts';
import { type Boundary, describeHostAccess } from '../host-access/host-access.ts';
import type { Fields } from '../host-access/key-rules.ts';
import { asFields, asList, mapValues } from '../json.ts';
import { isStrictlyWithin } from '../paths.ts';
import type { Sandbox } from '../state/desired.ts';
import { getProjectName } from '../state/stack-id.ts';
import { digestParts } from './content-digests.ts';
import { leaveOutServices } from './leave-out.ts';
import { toAnonymousKey } from './private-data.ts';
import type { Variant } from './variant.ts';

/** These keys give no access to the host, but they expose a container or take a name that the live stack has. */
const EXPOSING_KEYS = ['ports', 'container_name', 'labels', 'label_file', 'logging', 'external_links', 'mac_address'];
const FIXED_ADDRESS = 'has the fixed address';
const SHARED_NETWORK = 'is shared with other stacks';
const HOOK_KEYS = ['pre_start', 'post_start', 'pre_stop'];
const LIMIT_KEYS = ['cpus', 'pids_limit', 'mem_limit', 'mem_reservation', 'memswap_limit', 'oom_kill_disable'];
/**
 * A build cannot do without these keys. If one reaches the host, it is reported as an obstacle instead of being
 * dropped.
 */
const BUILD_INPUTS = ['context', 'dockerfile', 'additional_contexts'];
/**
 * Gives the bridge no address. On a network that is merely `internal`, the host would still answer at the gateway's
 * address.
 */
const HOSTLESS_BRIDGE = { driver_opts: { 'com.docker.network.bridge.inhibit_ipv4': 'true' } };
/** When the host runs out of memory, the kernel kills a process with this score first. */
const KILL_FIRST = 1_000;
/**
 * The volume that replaces one of these host folders is filled from the image instead of staying empty. The image's own
 * files there, such as its certificates, are closer to the host's than an empty folder is.
 */
const SYSTEM_FOLDER = /^\/(?:etc|usr|lib\w*|s?bin)(?:\/|$)/;

/** The key of the empty volume that replaces a host folder. Services and jobs that mount the folder share the volume. */
export const toEmptyVolumeKey = (folder: string): string => `windlass-empty-${digestParts(folder).slice(-12)}`;

/** How to mount that volume. `targets` are those of all mounts of the container. */
export function planEmptyMount(target: string, readOnly: boolean, targets: readonly string[]) {
  // The mount is writable if other mounts lie inside it, because the engine must create their mount points.
  const hasInnerMounts = targets.some((other) => isStrictlyWithin(other, target));
  return { read_only: readOnly && !hasInnerMounts, volume: { nocopy: !SYSTEM_FOLDER.test(target) } };
}

export interface StandIns {
  /** The host folders that the sandboxed stack gets as empty volumes. */
  readonly folders: readonly string[];
  /** Maps the path of a mounted host file to that of the copy which the sandboxed stack mounts instead. */
  readonly files: Readonly<Record<string, string>>;
}

/** Whether an entry of `omitted` is only about an address. The service is still reached by its name. */
export const isFixedAddress = (omitted: string): boolean =>
  omitted.replace(/^service \S+ /, '').startsWith(FIXED_ADDRESS);

/** Whether an entry of `omitted` is about a network on which the live stack meets other stacks. */
export const isSharedNetwork = (omitted: string): boolean => omitted.endsWith(SHARED_NETWORK);

export interface SandboxInput extends Pick<Variant, 'private' | 'rehearsal' | 'imitation' | 'generation' | 'only'> {
  readonly standIns?: StandIns;
  /** The projects of the sandboxed providers, whose networks the copy may join. */
  readonly providers: readonly string[];
  /** The folder that holds all of the copy's files, as `text` spells it. */
  readonly directory: string;
  readonly isSwarm: boolean;
}

export interface SandboxedProject
  extends Required<Pick<Sandbox, 'omitted' | 'omittedByService' | 'unknown' | 'images' | 'lostAccess' | 'liveNames'>> {
  /**
   * The keys of the empty volumes that replace host folders, external volumes and volumes with driver options. It is
   * unknown which user owns the files in the replaced storage.
   */
  readonly emptyVolumes: readonly string[];
  /** The sandboxed Compose project, as JSON. It must go through Compose again before it is hashed. */
  readonly text: string;
  /** The access that cannot be taken away. */
  readonly obstacles: readonly string[];
}

const without = (fields: unknown, keys: readonly string[]): Fields =>
  Object.fromEntries(Object.entries(asFields(fields)).filter(([key]) => !keys.includes(key)));

const mapFields = (fields: unknown, map: (value: Fields, key: string) => unknown): Fields =>
  mapValues(asFields(fields), (value, key) => map(asFields(value), key));

/** `text` is the output of `docker compose config`. Whatever `listHostAccess` reports is removed. */
export const sandboxProject = (text: string, input: SandboxInput): SandboxedProject =>
  new ProjectSandbox(leaveOutServices(parseEscapedProject(text), input.imitation?.leftOut ?? []), input).build();

class ProjectSandbox {
  readonly #model: ComposeProject;
  readonly #input: SandboxInput;
  readonly #boundary: Boundary;
  readonly #omitted = new Set<string>();
  readonly #omittedByService = new Map<string, readonly string[]>();
  readonly #unknown = new Set<string>();
  readonly #lostAccess = new Map<string, readonly string[]>();
  readonly #emptyVolumes = new Set<string>();
  /** Maps each name of an image that the live stack builds to the name under which the sandboxed stack builds it. */
  readonly #images: Readonly<Record<string, string>>;

  constructor(model: ComposeProject, input: SandboxInput) {
    this.#model = model;
    this.#input = input;
    this.#boundary = {
      project: String(model.name),
      folders: [input.directory, ...Object.values(input.standIns?.files ?? {})],
    };
    const built = Object.entries(model.services).filter(([, { build }]) => build);
    this.#images = Object.fromEntries(
      built.flatMap(([name, service]) =>
        [service.image, ...(service.build?.tags ?? []), input.rehearsal?.builds?.[name]?.image]
          .filter(Boolean)
          .map((image) => [normalizeImageTag(String(image)), this.#nameImage(name)]),
      ),
    );
  }

  build(): SandboxedProject {
    const files = { configs: this.#listFiles('configs'), secrets: this.#listFiles('secrets') };
    const services = mapFields(this.#model.services, (service, name) => this.#confineService(name, service, files));
    const sandboxed = { ...without(this.#model, ['models']), ...files, services };
    // Only a rehearsal is checked, because a drill builds nothing that the live stack has not built.
    const obstacles = this.#input.rehearsal ? listHostAccess({ services }, this.#boundary) : [];
    return {
      text: JSON.stringify({ ...sandboxed, networks: this.#listNetworks(), volumes: this.#listVolumes() }),
      omitted: [...this.#omitted],
      omittedByService: Object.fromEntries(this.#omittedByService),
      unknown: [...this.#unknown],
      lostAccess: Object.fromEntries(this.#lostAccess),
      liveNames: { networks: this.#listLiveNames('networks'), volumes: this.#listLiveNames('volumes') },
      emptyVolumes: [...this.#emptyVolumes],
      images: this.#images,
      obstacles: obstacles.map(describeHostAccess),
    };
  }

  #nameImage(service: string): string {
    return `${this.#boundary.project}-${service}`;
  }

  /**
   * Whether a part of the Compose model stays away from the host. If it does not, the access that it asks for is
   * recorded.
   */
  #allows(part: Fields): boolean {
    const found = listHostAccess(part, this.#boundary);
    for (const access of found) {
      const [section = '', name = ''] = access.key;
      const description = describeHostAccess(access);
      this.#omit(description, this.#listUsers(section, name));
      if (access.kind === 'unknown') this.#unknown.add(description);
      if (section === 'services') this.#recordLoss(name, access.kind);
    }
    return found.length === 0;
  }

  /** Lists the services that an entry of the Compose model concerns. */
  #listUsers(section: string, name: string): readonly string[] {
    if (section !== 'configs' && section !== 'secrets') return [name];
    return Object.entries(this.#model.services).flatMap(([service, definition]) =>
      definition[section]?.some(({ source }) => source === name) ? service : [],
    );
  }

  #omit(description: string, services: readonly string[]): void {
    this.#omitted.add(description);
    for (const service of services)
      this.#omittedByService.set(service, [...new Set([...(this.#omittedByService.get(service) ?? []), description])]);
  }

  #recordLoss(service: string, kind: string): void {
    this.#lostAccess.set(service, [...new Set([...(this.#lostAccess.get(service) ?? []), kind])]);
  }

  #listLiveNames(section: 'networks' | 'volumes'): Readonly<Record<string, string>> {
    const { project } = this.#boundary;
    const original = getProjectName(this.#input.imitation?.original ?? project);
    const resources: Readonly<Record<string, ComposeResource | null>> = this.#model[section] ?? {};
    return mapValues(resources, (resource, key) => {
      const { name = `${project}_${key}` } = resource ?? {};
      return name === `${project}_${key}` ? `${original}_${key}` : name;
    });
  }

  /**
   * Returns the network or volume that the copy of another stack provides in place of the live one. A copy that only
   * replays a dump shares nothing.
   */
  #findShared(section: 'networks' | 'volumes', key: string): Fields | null {
    const { imitation, only } = this.#input;
    const liveName = this.#listLiveNames(section)[key] ?? '';
    if (only || !imitation || !Object.hasOwn(imitation[section], liveName)) return null;
    return { name: imitation[section][liveName], external: true };
  }

  #findCopiedFile(path: unknown): string | undefined {
    const copy = this.#input.standIns?.files[unescapeDollars(String(path))];
    return copy && escapeDollars(copy);
  }

  #imitateMount(service: string, mount: ComposeMount, all: readonly ComposeMount[]): ComposeMount {
    const { type, source = '', target } = mount;
    if (type !== 'bind') return mount;
    // A folder that the archive leaves out does not exist in the copy's tree.
    if (!this.#input.isSwarm && isStrictlyWithin(source, this.#input.directory))
      return { ...mount, bind: { ...mount.bind, create_host_path: true } };
    const copy = this.#findCopiedFile(source);
    if (copy) return { type, source: copy, target, read_only: true };
    if (!this.#input.standIns?.folders.includes(unescapeDollars(source))) return mount;
    const key = toEmptyVolumeKey(unescapeDollars(source));
    this.#emptyVolumes.add(key);
    this.#omit(`service ${service} has an empty folder in place of ${unescapeDollars(source)}`, [service]);
    this.#recordLoss(service, 'path');
    const targets = all.map((other) => other.target);
    return { type: 'volume', source: key, target, ...planEmptyMount(target, mount.read_only === true, targets) };
  }

  /**
   * Attaches a service of the copy to a network. It gets no fixed address, since that belongs to the live stack, but it
   * answers to the name that Compose or Swarm gives the live service.
   */
  #attach(service: string, { aliases, ipv4_address: address }: Fields): Fields | null {
    const { imitation, isSwarm } = this.#input;
    if (address) this.#omit(`service ${service} ${FIXED_ADDRESS} ${address}`, [service]);
    const project = imitation && getProjectName(imitation.original);
    const names = [
      ...asList(aliases),
      ...(project ? [isSwarm ? `${project}_${service}` : `${project}-${service}-1`] : []),
    ];
    return names.length > 0 ? { aliases: [...new Set(names)] } : null;
  }

  /** Drops the keys that reach the host. Of a list, it drops only those items. */
  #dropAccess(fields: Fields, toModel: (field: Fields) => Fields): Fields {
    return Object.fromEntries(
      Object.entries(fields).flatMap(([key, value]) => {
        const allows = (part: unknown): boolean => this.#allows(toModel({ [key]: part }));
        if (allows(value)) return [[key, value]];
        const kept = Array.isArray(value) ? value.filter((item) => allows([item])) : [];
        return kept.length > 0 ? [[key, kept]] : [];
      }),
    );
  }

  #listFiles(section: 'configs' | 'secrets'): Fields {
    const files = mapFields(this.#model[section], (entry) =>
      entry.file ? { ...entry, file: this.#findCopiedFile(entry.file) ?? entry.file } : entry,
    );
    return Object.fromEntries(
      Object.entries(files).filter(([key, file]) => this.#allows({ [section]: { [key]: file } })),
    );
  }

  #listNetworks(): Fields {
    const { providers, isSwarm } = this.#input;
    // Otherwise Compose would create a default network with outside access for services that list none.
    return mapFields({ default: {}, ...asFields(this.#model.networks) }, ({ name, external }, key) => {
      if (providers.some((provider) => String(name).startsWith(`${provider}_`))) return { name, external: true };
      const shared = this.#findShared('networks', key);
      if (shared) return shared;
      if (external) this.#omitted.add(`network ${key} ${SHARED_NETWORK}`);
      const own = { name: `${this.#boundary.project}_${key}`, internal: true };
      return isSwarm ? own : { ...own, enable_ipv6: false, ...HOSTLESS_BRIDGE };
    });
  }

  #listVolumes(): Fields {
    const standIns = Object.fromEntries([...this.#emptyVolumes].map((key) => [key, {}]));
    const declared = Object.entries(asFields(this.#model.volumes));
    return mapFields({ ...this.#model.volumes, ...standIns }, ({ name, external, driver_opts: options }, key) => {
      const shared = external ? this.#findShared('volumes', key) : null;
      if (shared) return shared;
      if ((external || options) && !this.#input.generation?.volumes[key]) this.#emptyVolumes.add(key);
      const anonymous = this.#input.private?.anonymous?.find((mount) => toAnonymousKey(mount) === key);
      // Keys that name one volume share one in the sandbox too.
      const [firstKey = key] = declared.find(([, other]) => name !== undefined && asFields(other).name === name) ?? [];
      return { name: anonymous?.name ?? `${this.#boundary.project}_${firstKey}` };
    });
  }

  #confineService(name: string, declared: Fields, files: Readonly<Record<'configs' | 'secrets', Fields>>): Fields {
    const toModel = (fields: Fields): Fields => ({ services: { [name]: fields } });
    const keepFiles = (fields: unknown, section: keyof typeof files): Fields =>
      asFields(fields)[section]
        ? {
            [section]: asList(asFields(fields)[section]).filter(
              (use) => String(asFields(use).source) in files[section],
            ),
          }
        : {};
    const { build, deploy, image, networks, sysctls, network_mode: mode } = declared;
    const volumes = this.#model.services[name]?.volumes?.map((mount, _index, all) =>
      this.#imitateMount(name, mount, all),
    );
    const imitated = { ...declared, ...(volumes && { volumes }), ...this.#confineHooks(declared, toModel) };
    const allowed = this.#dropAccess(without(imitated, [...EXPOSING_KEYS, 'build', 'deploy', 'image']), toModel);
    const keepsMode = /^(?:none$|service:)/.test(String(mode));
    const service = {
      ...without(allowed, keepsMode ? [] : ['network_mode']),
      ...keepFiles(allowed, 'configs'),
      ...keepFiles(allowed, 'secrets'),
      ...withoutRawSockets(allowed),
      ...(networks ? { networks: mapFields(networks, (attachment) => this.#attach(name, attachment)) } : {}),
      // A link-local IPv6 address would reach the host's end of the bridge.
      ...(sysctls
        ? {
            sysctls: without(
              sysctls,
              Object.keys(sysctls).filter((key) => key.includes('ipv6')),
            ),
          }
        : {}),
      ...(deploy ? { deploy: this.#confineDeploy(asFields(deploy), toModel) } : {}),
      // A build gets the copy's default name, so that the original's image is not overwritten.
      ...(build
        ? { build: { ...this.#confineBuild(name, asFields(build), toModel), ...keepFiles(build, 'secrets') } }
        : { image: image && (this.#images[normalizeImageTag(String(image))] ?? image) }),
    };
    const { rehearsal, isSwarm } = this.#input;
    if (!rehearsal) return service;
    return { ...limitMemory(service, rehearsal.memoryBytes), ...(isSwarm ? {} : { oom_score_adj: KILL_FIRST }) };
  }

  /** A hook may be a migration, so it runs even if it has to do without some of its keys. */
  #confineHooks(service: Fields, toModel: (fields: Fields) => Fields): Fields {
    const confine = (key: string, { image, ...fields }: Fields): Fields => {
      const kept = this.#dropAccess(fields, (field) => toModel({ [key]: [field] }));
      if (!image || image === service.image) return kept;
      return { ...kept, image: this.#images[normalizeImageTag(String(image))] ?? image };
    };
    const keys = HOOK_KEYS.filter((key) => service[key]);
    return Object.fromEntries(
      keys.map((key) => [key, asList(service[key]).map((hook) => confine(key, asFields(hook)))]),
    );
  }

  /**
   * Removes the labels from `deploy`, because on Swarm a reverse proxy reads them and would send traffic to the
   * sandbox. The reservations are removed too if they reach the host.
   */
  #confineDeploy(deploy: Fields, toModel: (fields: Fields) => Fields): Fields {
    const unlabeled = without(deploy, ['labels']);
    if (this.#allows(toModel({ deploy }))) return unlabeled;
    return { ...unlabeled, resources: without(deploy.resources, ['reservations']) };
  }

  #confineBuild(name: string, build: Fields, toModel: (fields: Fields) => Fields): Fields {
    const builds = this.#input.rehearsal?.builds ?? {};
    // If another service builds the base image, the Dockerfile names it by the live stack's tag, which holds the
    // deployed version. That name is redirected to the sandbox's own build.
    const bases = (builds[name]?.bases ?? []).map((base) => [
      String(builds[base]?.image).replace(/:latest$/, ''),
      `docker-image://${this.#nameImage(base)}`,
    ]);
    const { context, dockerfile, additional_contexts: others } = build;
    const renamed = mapValues(asFields(others), (other) => this.#renameContext(String(other)));
    const contexts = { ...Object.fromEntries(bases), ...renamed };
    return {
      ...this.#dropAccess(without(build, [...BUILD_INPUTS, 'tags', 'cache_to']), (fields) =>
        toModel({ build: fields }),
      ),
      context,
      dockerfile,
      ...(Object.keys(contexts).length > 0 ? { additional_contexts: contexts } : {}),
    };
  }

  #renameContext(context: string): string {
    const image = /^docker-image:\/\/(.+)/.exec(context)?.[1];
    const own = image && this.#images[normalizeImageTag(image)];
    return own ? `docker-image://${own}` : context;
  }
}

/** A raw socket could send the host frames without having a route to it. */
function withoutRawSockets({ cap_add: added, cap_drop: dropped }: Fields): Fields {
  const others = (list: unknown): unknown[] => asList(list).filter((name) => !/NET_RAW$/i.test(String(name)));
  return { ...(added ? { cap_add: others(added) } : {}), cap_drop: [...others(dropped), 'NET_RAW'] };
}

/** Compose refuses `cpus` or `pids_limit` beside `limits` that lack the same value, so they move there too. */
function limitMemory(service: Fields, maxBytes: number): Fields {
  const deploy = asFields(service.deploy);
  const resources = asFields(deploy.resources);
  const declared = Number(asFields(resources.limits).memory ?? service.mem_limit);
  const limits = {
    ...(service.cpus ? { cpus: service.cpus } : {}),
    ...(service.pids_limit ? { pids: service.pids_limit } : {}),
    ...asFields(resources.limits),
    memory: String(declared > 0 ? Math.min(declared, maxBytes) : maxBytes),
  };
  return { ...without(service, LIMIT_KEYS), deploy: { ...deploy, resources: { limits } } };
}
