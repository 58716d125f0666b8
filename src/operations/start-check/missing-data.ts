// The rule for a service that would start although its volume or folder has vanished.
import { startsContainer } from '../../core/diff/stages.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { Desired } from '../../core/state/desired.ts';
import { formatAcknowledge } from '../../core/storage/record.ts';
import { listDataUsers, type VanishedData } from '../../core/storage/watched-data.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { formatLoss } from '../storage/describe-vanished.ts';

export async function listMissingData(
  _deps: Dependencies,
  { name, diff, resolved, watchUpdate }: EvaluatedStack,
): Promise<readonly Stake[]> {
  const starting = diff.changes
    .filter((change) => startsContainer(change) || change.repair === 'restart' || change.repair === 'update')
    .map(({ service }) => service);
  return toMissingStakes({ name, desired: resolved.desired }, watchUpdate?.after.vanished ?? [], starting);
}

/** Returns a stake for the awaited data of each of the `starting` services. */
export function toMissingStakes(
  { name, desired }: { readonly name: string; readonly desired: Desired },
  vanished: readonly VanishedData[],
  starting: readonly string[],
): readonly Stake[] {
  return vanished.flatMap((entry): Stake[] => {
    const services = listDataUsers(desired, entry.use);
    if (!entry.notice.isUnplanned || !services.some((service) => starting.includes(service))) return [];
    const cure = `${entry.advice}; bring the data back, or run \`${formatAcknowledge(name)}\` to start without it`;
    return [{ code: 'DATA_LEFT_BEHIND', services, message: formatLoss(entry), cure, acceptedBy: 'without-data' }];
  });
}
