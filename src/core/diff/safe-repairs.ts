// Selects the repairs that are safe while the rest of a stack must stay as it is. They bring servers back, and never
// run a one-shot or replace or remove a container.
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { Cause, Change } from './change.ts';

const SAFE_CAUSES: ReadonlySet<Cause> = new Set([
  'stopped',
  'paused',
  'disconnected',
  'alias-lost',
  'address-lost',
  'port-deaf',
  'mount-covered',
  'namespace-lost',
  'container-missing',
]);

/** Whether the change only brings back what was there. */
export const isSafeRepair = ({ cause }: Change): boolean => SAFE_CAUSES.has(cause);

export interface SafeRepairInput {
  readonly desired: Desired;
  readonly applied: Applied | null;
  readonly changes: readonly Change[];
  /** The services to leave alone. */
  readonly excluded: ReadonlySet<string>;
  readonly mayCreate: (service: DesiredService) => boolean;
}

export const isOneShot = (applied: Applied | null, service: DesiredService): boolean =>
  service.oneShot ?? applied?.roles[service.name] === 'completed';

export const replacesContainer = ({ repair }: Change): boolean => repair === 'recreate' || repair === 'remove';

export function selectSafeRepairs({ desired, applied, changes, excluded, mayCreate }: SafeRepairInput): Change[] {
  // Compose acts on whole services, so starting one replica could replace another.
  const replaced = new Set(changes.filter(replacesContainer).map(({ service }) => service));
  return changes.filter((change) => {
    const service = desired.services.find(({ name }) => name === change.service);
    if (!service || isOneShot(applied, service)) return false;
    // Every repair on Swarm sends the whole spec, so it needs the same care as a new container.
    const isSafe = desired.swarm
      ? change.repair !== 'refuse' && change.cause !== 'update-paused' && mayCreate(service)
      : isSafeRepair(change);
    if (!isSafe) return false;
    if ([service.name, ...service.parents].some((name) => excluded.has(name) || replaced.has(name))) return false;
    return change.repair !== 'create' || mayCreate(service);
  });
}
