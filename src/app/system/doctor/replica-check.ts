// Warns of replicas that only grow: those without `keep`, and those whose archives cannot be removed.

import { REPLICA_KEEP } from '../../../core/archive/retention.ts';
import { plural } from '../../../core/plural.ts';
import { formatSize } from '../../../core/size.ts';
import { findUnfinishedRecovery } from '../../../operations/archive/replica-retention.ts';
import type { OperationContext } from '../../../operations/context.ts';
import { readCurrentFleet } from '../../../operations/source/current-fleet.ts';
import type { Replica } from '../../../ports/archive-backend.ts';
import { type CheckResult, toWarning } from './check-result.ts';

const MONTH_MS = 30 * 86_400_000;

const warn = (says: string, help: string): CheckResult => toWarning('retention', says, help);

/**
 * Returns no result for a replica whose old archives are removed as configured. `earlier` has the results of the
 * preceding checks, which tell which replicas could be reached.
 */
export async function checkReplicaRetention(
  ctx: OperationContext,
  earlier: readonly CheckResult[],
): Promise<readonly CheckResult[]> {
  const results: CheckResult[] = [];
  for (const replica of ctx.deps.archives?.replicas ?? []) {
    const isReachable = earlier.some(({ check, ok }) => ok && check === `replica ${replica.name}`);
    results.push(
      ...(replica.keep ? await checkPruning(ctx, replica) : [await describeGrowth(ctx, replica, isReachable)]),
    );
  }
  return results;
}

async function checkPruning(ctx: OperationContext, { name }: Replica): Promise<readonly CheckResult[]> {
  // The `source` check reports an unreadable fleet.
  const snapshot = await readCurrentFleet(ctx).catch(() => null);
  const recovery = snapshot && findUnfinishedRecovery(ctx.deps, snapshot.fleet);
  if (recovery)
    return [warn(`replica ${name} is not pruned during ${recovery}`, 'run `windlass get` to see what is left to do')];
  const failure = ctx.deps.state.archive.replicaPrunes.get(name)?.failure;
  if (!failure) return [];
  return [
    warn(
      `replica ${name} cannot be pruned: ${failure.message}`,
      `let Windlass delete there and run \`windlass backups prune --store ${name} --yes\`, or remove the replica's \`keep\` from windlass.yaml`,
    ),
  ];
}

/** Archives share unchanged data, so the sum of their sizes is only an upper limit. */
async function describeGrowth(
  { deps }: OperationContext,
  { name, store }: Replica,
  isReachable: boolean,
): Promise<CheckResult> {
  const listed = isReachable ? await store.list().catch(() => []) : [];
  const archives = listed.flatMap((entry) => (entry.kind === 'archive' ? entry : []));
  const recent = archives.filter(({ madeAtMs }) => deps.clock.nowMs() - madeAtMs < MONTH_MS);
  const sum = (entries: typeof archives): string =>
    formatSize(entries.reduce((total, { sizeBytes }) => total + sizeBytes, 0));
  const cost =
    archives.length === 0
      ? ''
      : `: it has ${plural(archives.length, 'archive')} of up to ${sum(archives)}, and the last 30 days added up to ${sum(recent)}`;
  const counts = Object.entries(REPLICA_KEEP).map((entry) => entry.join(': '));
  return warn(
    `replica ${name} keeps every archive${cost}`,
    `set \`keep: { ${counts.join(', ')} }\` on the replica in windlass.yaml`,
  );
}
