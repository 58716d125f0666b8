// Predicts the desired state of a stack whose secrets stay closed. The deployed and the proposed revision are both
// resolved with references in place of values. What is equal in the two is taken from the stored state, which was
// resolved with the values.
import { digestDesired } from '../render/desired-digest.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { rebaseSwarm } from './rebase-swarm.ts';

/** Matches no real digest. Otherwise a branch could replace a reference with a guess, and see if it is in sync. */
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
