// Predicts the desired state of a stack whose secrets stay closed. The deployed and the proposed revision are both
// resolved with references in place of values. What is equal in the two is taken from the stored state, which was
// resolved with the values.
import { digestDesired } from '../render/desired-digest.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { DesiredSwarm } from '../swarm/desired.ts';

/** Matches no real digest or value. Otherwise a branch could replace a reference with a guess, and see if it is in sync. */
const UNKNOWN = '~unknown';

interface Versions<T> {
  /** The stored state of the deployed revision. */
  readonly applied: T;
  /** The deployed revision, with closed secrets. */
  readonly baseline: T;
  readonly proposed: T;
}

const isEqual = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

function rebaseDigest<T extends string | undefined>({ applied, baseline, proposed }: Versions<T>): T | typeof UNKNOWN {
  if (proposed === baseline) return applied;
  return applied === baseline || proposed === undefined ? proposed : UNKNOWN;
}

function rebaseList<T>(lists: Versions<readonly T[]>, key: keyof T, rebase: (versions: Versions<T>) => T): T[] {
  return lists.proposed.map((proposed) => {
    const [applied, baseline] = [lists.applied, lists.baseline].map((list) =>
      list.find((item) => item[key] === proposed[key]),
    );
    return applied && baseline ? rebase({ applied, baseline, proposed }) : proposed;
  });
}

const select = <T, K extends keyof T>({ applied, baseline, proposed }: Versions<T>, key: K): Versions<T[K]> => ({
  applied: applied[key],
  baseline: baseline[key],
  proposed: proposed[key],
});

function rebaseService(versions: Versions<DesiredService>): DesiredService {
  const { applied, baseline, proposed } = versions;
  const keys = Object.keys(proposed) as (keyof DesiredService)[];
  const unchanged = keys.filter((key) => key in applied && isEqual(proposed[key], baseline[key]));
  const fields = Object.keys({ ...applied.fields, ...proposed.fields }).flatMap((path) => {
    const value = rebaseDigest<string | undefined>(select(select(versions, 'fields'), path));
    return value === undefined ? [] : [[path, value]];
  });
  const { digest: _digest, otherHashes: _otherHashes, ...rest } = proposed;
  const rebased = {
    ...rest,
    ...Object.fromEntries(unchanged.map((key) => [key, applied[key]])),
    fields: Object.fromEntries(fields),
    mounts: rebaseList(select(versions, 'mounts'), 'target', (mount) => ({
      ...mount.proposed,
      digest: rebaseDigest(select(mount, 'digest')),
    })),
  };
  const isSame = proposed.hash === baseline.hash && proposed.definition === baseline.definition;
  if (isSame) return { ...rebased, digest: applied.digest, otherHashes: applied.otherHashes } as DesiredService;
  return { ...rebased, hash: UNKNOWN, definition: proposed.definition && UNKNOWN, digest: UNKNOWN, otherHashes: [] };
}

function rebaseResource<T extends { readonly hash: string }>(versions: Versions<T>): T {
  const { applied, baseline, proposed } = versions;
  if (proposed.hash === baseline.hash) return isEqual(proposed, baseline) ? applied : proposed;
  return applied.hash === baseline.hash || proposed.hash === '' ? proposed : { ...proposed, hash: UNKNOWN };
}

export function rebaseDesired(versions: Versions<Desired>): Desired {
  const { applied, baseline, proposed } = select(versions, 'swarm');
  const rebased = {
    ...versions.proposed,
    ...(applied && baseline && proposed ? { swarm: rebaseSwarm(applied, baseline, proposed) } : {}),
    services: rebaseList(select(versions, 'services'), 'name', rebaseService),
    networks: rebaseList(select(versions, 'networks'), 'key', rebaseResource),
    volumes: rebaseList(select(versions, 'volumes'), 'key', rebaseResource),
  };
  return { ...rebased, ...digestDesired(rebased) };
}

type Fields = Readonly<Record<string, unknown>>;

const isObject = (value: unknown): value is Fields => typeof value === 'object' && value !== null;

/** Identifies an entry of a list across revisions, so that inserting one does not make the others look changed. */
function identify(field: string, item: unknown, position: number): unknown {
  if (field === 'Env') return String(item).split('=')[0];
  if (!isObject(item)) return position;
  if (isObject(item['File'])) return item['File']['Name'];
  return 'key' in item ? `${item['kind']} ${item['key']}` : position;
}

function rebase(field: string, applied: unknown, baseline: unknown, proposed: unknown): unknown {
  if (isEqual(applied, baseline)) return proposed;
  if (isEqual(proposed, baseline)) return applied;
  if (Array.isArray(proposed) && Array.isArray(applied) && Array.isArray(baseline))
    return proposed.map((item, position) => {
      const id = identify(field, item, position);
      const [stored, before] = [applied, baseline].map((list) =>
        list.find((other, otherPosition) => identify(field, other, otherPosition) === id),
      );
      return rebase(field, stored, before, item);
    });
  if (isObject(proposed) && isObject(applied) && isObject(baseline))
    return Object.fromEntries(
      Object.entries(proposed).map(([key, value]) => [key, rebase(key, applied[key], baseline[key], value)]),
    );
  if (typeof proposed !== 'string') return proposed;
  return field === 'Env' ? `${proposed.split('=')[0]}=${UNKNOWN}` : UNKNOWN;
}

/**
 * Predicts the specs of a Swarm stack whose secrets stay closed, by the same rule as for its Compose services: what the
 * deployed and the proposed revision have in common is taken from the stored state.
 */
const rebaseSwarm = (applied: DesiredSwarm, baseline: DesiredSwarm, proposed: DesiredSwarm): DesiredSwarm =>
  rebase('', applied, baseline, proposed) as DesiredSwarm;
