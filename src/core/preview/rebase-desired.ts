// Predicts the desired state that a pull request gives a stack, without reading its secrets and host files. The
// proposed revision and an earlier one, the baseline, are both resolved with placeholders. What is equal in the two is
// taken from the stored ("real") state of the baseline, which was resolved with the real values.
import { digestDesired } from '../render/desired-digest.ts';
import { getUnlabelledHash } from '../render/unlabelled-hash.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { DesiredSwarm } from '../swarm/desired.ts';

/**
 * A digest that matches no real one. It replaces the digests that a pull request changes. Otherwise a branch could
 * replace a placeholder with a guess of the secret, and see whether the preview finds the stack in sync.
 */
const UNKNOWN = '~unknown';
/**
 * This character is appended to a value from the pull request, so that the value never equals a private one. A match
 * would confirm a guess of a secret.
 */
export const UNCOMPARED = '\ufdd2';

export interface Versions<T> {
  /** The stored state of the earlier revision. */
  readonly real: T;
  /** The earlier revision, with placeholders. */
  readonly baseline: T;
  readonly proposed: T;
}

export interface RebaseFacts {
  /** What the containers were last deployed from, which may be older than `real`. */
  readonly deployed: Desired | undefined;
  /** Whether git's files at or below a host path differ between the two revisions. */
  readonly hasChanged: (path: string) => boolean;
}

const isEqual = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

/**
 * Merges the three versions of a list, item by item. Items that only the stored state has, such as the services of a
 * Compose file on the host, stay.
 */
function rebaseList<T>(
  { real, baseline, proposed }: Versions<readonly T[]>,
  identify: (item: T, position: number) => unknown,
  rebase: (versions: Versions<T>) => T,
  add: (item: T) => T = (item) => item,
): T[] {
  const index = (list: readonly T[]) => new Map(list.map((item, position) => [identify(item, position), item]));
  const [stored, before, after] = [index(real), index(baseline), index(proposed)];
  const declared = [...after].flatMap(([id, item]) => {
    const [realItem, baselineItem] = [stored.get(id), before.get(id)];
    if (realItem !== undefined && baselineItem !== undefined)
      return [rebase({ real: realItem, baseline: baselineItem, proposed: item })];
    return isEqual(item, baselineItem) ? [] : [add(item)];
  });
  return [...declared, ...[...stored].flatMap(([id, item]) => (before.has(id) || after.has(id) ? [] : [item]))];
}

const select = <T, K extends keyof T>({ real, baseline, proposed }: Versions<T>, key: K): Versions<T[K]> => ({
  real: real[key],
  baseline: baseline[key],
  proposed: proposed[key],
});

/** Takes each property from the real state unless the branch changes it. */
function mergeProperties<T extends object>({ real, baseline, proposed }: Versions<T>): T {
  const keys = Object.keys({ ...real, ...proposed }) as (keyof T)[];
  const entries = keys.map((key) => [key, isEqual(proposed[key], baseline[key]) ? real[key] : proposed[key]]);
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined)) as T;
}

/** Replaces the service's hashes with one that matches no container, so that a diff always reports it as changed. */
export const withUnknownHash = (service: DesiredService): DesiredService => ({
  ...service,
  hash: UNKNOWN,
  definition: service.definition && UNKNOWN,
  digest: UNKNOWN,
  unlabelledHash: UNKNOWN,
  otherHashes: [],
});

function rebaseFields(
  { real, baseline, proposed }: Versions<DesiredService['fields']>,
  deployed: DesiredService['fields'],
): DesiredService['fields'] {
  const entries = Object.keys({ ...real, ...proposed }).map((path) => {
    const [before, after] = [baseline[path], proposed[path]];
    if (after === before) return [path, real[path]];
    const isPublic = real[path] === before && (deployed[path] ?? before) === before;
    return [path, isPublic || after === undefined ? after : after + UNCOMPARED];
  });
  return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
}

/** `rename` gives the real name of a network or volume. */
function withRealNames(service: DesiredService, rename: (name: string) => string): DesiredService {
  const volumeAt = Object.entries(service.volumeAt ?? {}).map(([target, name]) => [target, rename(name)]);
  return {
    ...service,
    networks: service.networks.map((network) => ({ ...network, name: rename(network.name) })),
    volumes: service.volumes.map(rename),
    volumeAt: Object.fromEntries(volumeAt),
  };
}

function rebaseService(versions: Versions<DesiredService>, { deployed }: RebaseFacts): DesiredService {
  const { real, baseline, proposed } = versions;
  const deployedFields = deployed?.services.find(({ name }) => name === real.name)?.fields ?? {};
  const rebased: DesiredService = {
    ...mergeProperties(versions),
    fields: rebaseFields(select(versions, 'fields'), deployedFields),
    // The unmasked settings of the deployed state are left out, so that a pull request cannot learn them.
    exact: proposed.exact ?? {},
    mounts: rebaseList(
      select(versions, 'mounts'),
      ({ target }) => target,
      (mount) => {
        const isGuess = mount.proposed.digest !== mount.baseline.digest && mount.real.digest !== mount.baseline.digest;
        return { ...mergeProperties(mount), ...(isGuess ? { digest: UNKNOWN } : {}) };
      },
    ),
    ports: isEqual(proposed.ports, baseline.ports)
      ? real.ports
      : proposed.ports.map((port) => real.ports[baseline.ports.findIndex((other) => isEqual(other, port))] ?? port),
  };
  const isSame = proposed.hash === baseline.hash && proposed.definition === baseline.definition;
  const isRelabelled = getUnlabelledHash(proposed) === getUnlabelledHash(baseline);
  if (!isSame) return { ...withUnknownHash(rebased), ...(isRelabelled && { unlabelledHash: getUnlabelledHash(real) }) };
  return { ...rebased, digest: real.digest, otherHashes: real.otherHashes } as DesiredService;
}

/**
 * Marks the service as changed if the pull request edits files that it mounts or builds from through a private
 * variable. The placeholder hides that the path leads to files from git, but the stored state has the real path.
 */
function markChangedFiles(
  service: DesiredService,
  { real, baseline }: Versions<Desired>,
  { hasChanged }: RebaseFacts,
): DesiredService {
  const [stored, before] = [real, baseline].map(({ services }) => services.find(({ name }) => name === service.name));
  const changed = (stored?.mounts ?? []).filter(
    ({ source, target }) => !before?.mounts.some((mount) => mount.target === target) && hasChanged(source),
  );
  const mounts = service.mounts.map((mount) => (changed.includes(mount) ? { ...mount, digest: UNKNOWN } : mount));
  const context = stored?.build?.context;
  if (service.build && context !== undefined && context !== before?.build?.context && hasChanged(context))
    return withUnknownHash({ ...service, mounts, build: { ...service.build, digest: UNKNOWN } });
  const isRecreated = changed.some(({ onChange }) => onChange.kind === 'recreate');
  return isRecreated ? withUnknownHash({ ...service, mounts }) : { ...service, mounts };
}

function rebaseResource<T extends { readonly hash: string }>(versions: Versions<T>): T {
  const { real, baseline, proposed } = versions;
  if (proposed.hash === baseline.hash) return mergeProperties(versions);
  if (real.hash === baseline.hash) return proposed;
  return { ...mergeProperties(versions), hash: proposed.hash === '' ? '' : UNKNOWN };
}

export function rebaseDesired(versions: Versions<Desired>, facts: RebaseFacts): Desired {
  const { real, baseline, proposed } = versions;
  const networks = rebaseList(select(versions, 'networks'), ({ key }) => key, rebaseResource);
  const volumes = rebaseList(select(versions, 'volumes'), ({ key }) => key, rebaseResource);
  const realNames = new Map(
    (['networks', 'volumes'] as const).flatMap((kind) =>
      baseline[kind].map(({ key, name }) => [name, real[kind].find((other) => other.key === key)?.name] as const),
    ),
  );
  const services = rebaseList(
    select(versions, 'services'),
    ({ name }) => name,
    (service) => rebaseService(service, facts),
    (service) => {
      const deployed = facts.deployed?.services.find(({ name }) => name === service.name)?.fields ?? {};
      const fields = rebaseFields({ real: {}, baseline: {}, proposed: service.fields }, deployed);
      return withUnknownHash({ ...service, fields });
    },
  ).map((service) => withRealNames(markChangedFiles(service, versions, facts), (name) => realNames.get(name) ?? name));
  const swarm =
    real.swarm && baseline.swarm && proposed.swarm && rebaseSwarm(real.swarm, baseline.swarm, proposed.swarm);
  const rebased = {
    ...proposed,
    ...(swarm ? { swarm } : {}),
    // A host file that only the branch stops using is not lost.
    hostInputs: [...new Set([...(real.hostInputs ?? []), ...(proposed.hostInputs ?? [])])],
    services: services.sort((a, b) => (a.name < b.name ? -1 : 1)),
    networks,
    volumes,
  };
  return { ...rebased, ...digestDesired(rebased) };
}

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

/** The parts of a service's spec in which an operator or an earlier revision may have left a secret. */
const FREE_TEXT = /^services\/.*\/(?:Env|Args|Command|Test|Labels|Options)(?:\/|$)/;

/** Identifies an entry of a list across revisions, so that inserting one does not make the others look changed. */
function identify(path: string, item: unknown, position: number): unknown {
  if (path.endsWith('/Env')) return String(item).split('=')[0];
  if (!isObject(item)) return position;
  if (isObject(item['File'])) return item['File']['Name'];
  if (path.endsWith('/Mounts')) return item['Target'];
  return 'key' in item ? `${item['kind']} ${item['key']}` : position;
}

function rebaseSpec(path: string, real: unknown, baseline: unknown, proposed: unknown): unknown {
  if (isEqual(proposed, baseline)) return real;
  if (Array.isArray(proposed))
    return rebaseList<unknown>(
      { real: [real ?? []].flat(), baseline: [baseline ?? []].flat(), proposed },
      (item, position) => identify(path, item, position),
      (item) => rebaseSpec(path, item.real, item.baseline, item.proposed),
      (item) => rebaseSpec(path, undefined, undefined, item),
    );
  if (isObject(proposed)) {
    const [stored, before] = [isObject(real) ? real : {}, isObject(baseline) ? baseline : {}];
    const entries = Object.keys({ ...stored, ...proposed }).map((key) => [
      key,
      rebaseSpec(path === '' ? key : `${path}/${key}`, stored[key], before[key], proposed[key]),
    ]);
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }
  const mayBeGuess = real !== baseline || FREE_TEXT.test(path);
  return typeof proposed === 'string' && mayBeGuess ? proposed + UNCOMPARED : proposed;
}

/** Predicts the specs of a Swarm stack by the same rule as its Compose services. */
const rebaseSwarm = (real: DesiredSwarm, baseline: DesiredSwarm, proposed: DesiredSwarm): DesiredSwarm =>
  rebaseSpec('', real, baseline, proposed) as DesiredSwarm;
