// Copies archives to and from the replica stores.
import type { Fault } from '../../core/fault.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { ArchiveCopyResult } from '../../operations/archive/copy-archive.ts';
import {
  fetchFromReplica,
  listReplicaStatuses,
  type ReplicaStatus,
  type ReplicateOptions,
  type ReplicationResult,
  replicateAndRecord,
  requireReplica,
} from '../../operations/archive/replicate.ts';
import type { OperationContext } from '../../operations/context.ts';

export interface ReplicaRun {
  readonly name: string;
  readonly done: ReplicationResult | null;
  readonly fault: Fault | null;
}

/** Returns the stored status of each replica, without contacting it. */
export function listReplicas(ctx: OperationContext): readonly ReplicaStatus[] {
  return listReplicaStatuses(ctx.deps);
}

/** Copies the missing archives to the replicas. A failing replica does not stop the others. */
export async function replicateArchives(
  ctx: OperationContext,
  { to, ...options }: ReplicateOptions & { readonly to?: string },
): Promise<readonly ReplicaRun[]> {
  const replicas = ctx.deps.archives?.replicas ?? [];
  const runs: ReplicaRun[] = [];
  for (const replica of to === undefined ? replicas : [requireReplica(ctx.deps, to)])
    runs.push({ name: replica.name, ...(await replicateAndRecord(ctx.deps, replica, options)) });
  return runs;
}

/**
 * Copies an archive from a replica into the main store. `trust` permanently adds another controller's key to the
 * trusted keys.
 */
export function fetchArchive(
  ctx: OperationContext,
  from: string,
  id: string,
  trust: string | undefined,
  signal: AbortSignal,
): Promise<ArchiveCopyResult> {
  const replica = requireReplica(ctx.deps, from);
  return new ArchiveCatalog(ctx.deps).withTrustedKey(trust, (extraKeys) =>
    fetchFromReplica(ctx.deps, replica, id, signal, extraKeys),
  );
}
