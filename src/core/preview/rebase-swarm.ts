// Predicts the specs of a Swarm stack whose secrets stay closed, by the same rule as for its Compose services: what the
// deployed and the proposed revision have in common is taken from the stored state.
import type { DesiredSwarm } from '../swarm/desired.ts';

/** Matches no real value. Otherwise a branch could replace a reference with a guess, and see if it is in sync. */
const UNKNOWN = '~unknown';

type Fields = Readonly<Record<string, unknown>>;

const isEqual = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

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

export const rebaseSwarm = (applied: DesiredSwarm, baseline: DesiredSwarm, proposed: DesiredSwarm): DesiredSwarm =>
  rebase('', applied, baseline, proposed) as DesiredSwarm;
