// Cuts a resolved project off from the host and from other projects, so that a copy can run safely.
import { type ComposeProject, parseEscapedProject } from '../compose/project.ts';
import { normalizeImageTag } from '../diff/observed-index.ts';
import { listHostAccess } from '../host-access/compose-access.ts';
import { type Boundary, describeHostAccess } from '../host-access/host-access.ts';
import { asMap, type Fields } from '../host-access/key-rules.ts';
import { asList } from '../json.ts';
import type { Sandbox } from '../state/desired.ts';
import { toAnonymousKey } from './private-data.ts';
import type { Variant } from './variant.ts';

/** These reach no host, but they expose a container or take a name that the original has. */
const EXPOSING_KEYS = ['ports', 'container_name', 'labels', 'label_file', 'logging', 'external_links', 'mac_address'];
const MEMORY_KEYS = ['mem_limit', 'mem_reservation', 'memswap_limit', 'oom_kill_disable'];
/** A build cannot do without these, so they are refused instead of dropped. */
const BUILD_INPUTS = ['context', 'dockerfile', 'additional_contexts'];
/** On an internal network alone, the host still answers at the gateway's address. */
const HOSTLESS_BRIDGE = { driver_opts: { 'com.docker.network.bridge.inhibit_ipv4': 'true' } };
/** When the host runs out of memory, the kernel kills a process with this score first. */
const KILL_FIRST = 1_000;

export interface SandboxInput extends Pick<Variant, 'private' | 'rehearsal'> {
  /** The projects of the sandboxed providers, whose networks the copy may join. */
  readonly providers: readonly string[];
  /** The folder that holds all of the copy's files, as `text` spells it. */
  readonly directory: string;
  readonly isSwarm: boolean;
}

export interface SandboxedProject extends Pick<Sandbox, 'omitted' | 'images'> {
  /** It must go through Compose again before it is hashed. */
  readonly text: string;
  /** The access that cannot be taken away. */
  readonly obstacles: readonly string[];
}

const without = (fields: unknown, keys: readonly string[]): Fields =>
  Object.fromEntries(Object.entries(asMap(fields)).filter(([key]) => !keys.includes(key)));

const mapFields = (fields: unknown, map: (value: Fields, key: string) => unknown): Fields =>
  Object.fromEntries(Object.entries(asMap(fields)).map(([key, value]) => [key, map(asMap(value), key)]));

/** `text` is the output of `docker compose config`. Whatever `listHostAccess` reports is removed. */
export const sandboxProject = (text: string, input: SandboxInput): SandboxedProject =>
  new ProjectSandbox(parseEscapedProject(text), input).build();

class ProjectSandbox {
  readonly #model: ComposeProject;
  readonly #input: SandboxInput;
  readonly #boundary: Boundary;
  readonly #omitted = new Set<string>();
  /** The names under which the original's builds are known, and those of the copy's. */
  readonly #images: Readonly<Record<string, string>>;

  constructor(model: ComposeProject, input: SandboxInput) {
    this.#model = model;
    this.#input = input;
    this.#boundary = { project: String(model.name), folders: [input.directory] };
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
    // A drill runs the archived images, so it builds nothing.
    const obstacles = this.#input.rehearsal ? listHostAccess({ services }, this.#boundary) : [];
    return {
      text: JSON.stringify({ ...sandboxed, networks: this.#listNetworks(), volumes: this.#listVolumes() }),
      omitted: [...this.#omitted],
      images: this.#images,
      obstacles: obstacles.map(describeHostAccess),
    };
  }

  #nameImage(service: string): string {
    return `${this.#boundary.project}-${service}`;
  }

  /** Records why a part of a model is not allowed. */
  #allows(part: Fields): boolean {
    const found = listHostAccess(part, this.#boundary);
    for (const access of found) this.#omitted.add(describeHostAccess(access));
    return found.length === 0;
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
    const entries = Object.entries(asMap(this.#model[section]));
    return Object.fromEntries(entries.filter(([key, file]) => this.#allows({ [section]: { [key]: file } })));
  }

  #listNetworks(): Fields {
    const { providers, isSwarm } = this.#input;
    // Otherwise Compose would create a default network with outside access for services that list none.
    return mapFields({ default: {}, ...asMap(this.#model.networks) }, ({ name, external }, key) => {
      if (providers.some((provider) => String(name).startsWith(`${provider}_`))) return { name, external: true };
      if (external) this.#omitted.add(`network ${key} is shared with other stacks`);
      const own = { name: `${this.#boundary.project}_${key}`, internal: true };
      return isSwarm ? own : { ...own, enable_ipv6: false, ...HOSTLESS_BRIDGE };
    });
  }

  #listVolumes(): Fields {
    return mapFields(this.#model.volumes, (_volume, key) => {
      const anonymous = this.#input.private?.anonymous?.find((mount) => toAnonymousKey(mount) === key);
      return { name: anonymous?.name ?? `${this.#boundary.project}_${key}` };
    });
  }

  #confineService(name: string, declared: Fields, files: Readonly<Record<'configs' | 'secrets', Fields>>): Fields {
    const toModel = (fields: Fields): Fields => ({ services: { [name]: fields } });
    const keepFiles = (fields: unknown, section: keyof typeof files): Fields =>
      asMap(fields)[section]
        ? { [section]: asList(asMap(fields)[section]).filter((use) => String(asMap(use).source) in files[section]) }
        : {};
    const { build, deploy, image, networks, sysctls, network_mode: mode } = declared;
    const allowed = this.#dropAccess(without(declared, [...EXPOSING_KEYS, 'build', 'deploy', 'image']), toModel);
    const keepsMode = /^(?:none$|service:)/.test(String(mode));
    const service = {
      ...without(allowed, keepsMode ? [] : ['network_mode']),
      ...keepFiles(allowed, 'configs'),
      ...keepFiles(allowed, 'secrets'),
      ...withoutRawSockets(allowed),
      // Static addresses belong to the original.
      ...(networks ? { networks: mapFields(networks, ({ aliases }) => (aliases ? { aliases } : null)) } : {}),
      // A link-local IPv6 address would reach the host's end of the bridge.
      ...(sysctls
        ? {
            sysctls: without(
              sysctls,
              Object.keys(sysctls).filter((key) => key.includes('ipv6')),
            ),
          }
        : {}),
      ...(deploy ? { deploy: this.#confineDeploy(asMap(deploy), toModel) } : {}),
      // A build gets the copy's default name, so that the original's image is not overwritten.
      ...(build
        ? { build: { ...this.#confineBuild(name, asMap(build), toModel), ...keepFiles(build, 'secrets') } }
        : { image: image && (this.#images[normalizeImageTag(String(image))] ?? image) }),
    };
    const { rehearsal, isSwarm } = this.#input;
    if (!rehearsal) return service;
    return { ...limitMemory(service, rehearsal.memoryBytes), ...(isSwarm ? {} : { oom_score_adj: KILL_FIRST }) };
  }

  /** On Swarm, a proxy reads the labels of the service. */
  #confineDeploy(deploy: Fields, toModel: (fields: Fields) => Fields): Fields {
    const unlabeled = without(deploy, ['labels']);
    if (this.#allows(toModel({ deploy }))) return unlabeled;
    return { ...unlabeled, resources: without(deploy.resources, ['reservations']) };
  }

  #confineBuild(name: string, build: Fields, toModel: (fields: Fields) => Fields): Fields {
    const builds = this.#input.rehearsal?.builds ?? {};
    // A Dockerfile names its base by the original's tag, which holds the deployed version.
    const bases = (builds[name]?.bases ?? []).map((base) => [
      String(builds[base]?.image).replace(/:latest$/, ''),
      `docker-image://${this.#nameImage(base)}`,
    ]);
    const { context, dockerfile, additional_contexts: others } = build;
    const contexts = { ...Object.fromEntries(bases), ...mapValues(others, (other) => this.#renameContext(other)) };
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

const mapValues = (fields: unknown, map: (value: string) => string): Fields =>
  Object.fromEntries(Object.entries(asMap(fields)).map(([key, value]) => [key, map(String(value))]));

/** A raw socket could send the host frames without having a route to it. */
function withoutRawSockets({ cap_add: added, cap_drop: dropped }: Fields): Fields {
  const others = (list: unknown): unknown[] => asList(list).filter((name) => !/NET_RAW$/i.test(String(name)));
  return { ...(added ? { cap_add: others(added) } : {}), cap_drop: [...others(dropped), 'NET_RAW'] };
}

function limitMemory(service: Fields, maxBytes: number): Fields {
  const deploy = asMap(service.deploy);
  const resources = asMap(deploy.resources);
  const declared = Number(asMap(resources.limits).memory ?? service.mem_limit);
  const limits = { ...asMap(resources.limits), memory: String(declared > 0 ? Math.min(declared, maxBytes) : maxBytes) };
  return { ...without(service, MEMORY_KEYS), deploy: { ...deploy, resources: { limits } } };
}
