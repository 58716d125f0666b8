// Copies archives to and from the replica stores.

import type { Fault } from '../../core/fault.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import type { ArchiveCopyResult } from '../../operations/archive/copy-archive.ts';
import { fetchFromReplica } from '../../operations/archive/repair-archives.ts';
import { listReplicaStatuses, type ReplicaStatus } from '../../operations/archive/replica-status.ts';
import { type ReplicationResult, replicateAndRecord, requireReplica } from '../../operations/archive/replicate.ts';
import type { OperationContext } from '../../operations/context.ts';
import { withTransferMeter } from '../../operations/transfer-meter.ts';
import type { Call, Detailed } from '../call.ts';
import { acceptDefaultStore } from './accept.ts';

export interface ReplicaRun {
  readonly name: string;
  readonly done: ReplicationResult | null;
  readonly fault: Fault | null;
}

/** Returns the stored status of each replica, without contacting it. */
export function listReplicas(ctx: OperationContext): readonly Omit<ReplicaStatus, 'has' | 'skipped'>[] {
  return listReplicaStatuses(ctx.deps).map(({ name, lastMs, failing }) => ({ name, lastMs, failing }));
}

export interface ReplicateInput {
  /** If empty, all missing archives are copied. */
  readonly ids: readonly string[];
  /** The name of one replica. By default, all replicas. */
  readonly to?: string | undefined;
}

export interface ReplicaResult extends Partial<ReplicationResult> {
  readonly replica: string;
  readonly fault: Pick<Fault, 'name' | 'code' | 'data'> | null;
}

/** Copies the missing archives to the replicas. A failing replica does not stop the others. */
export async function replicateArchives(
  ctx: OperationContext,
  input: ReplicateInput,
  { signal, note, onTransfer }: Call,
): Promise<Detailed<readonly ReplicaResult[], readonly ReplicaRun[]>> {
  const ids: string[] = [];
  for (const id of input.ids) ids.push(await new ArchiveCatalog(ctx.deps).find(id));
  const options = { signal, note, onTransfer, ...(ids.length > 0 ? { ids } : {}) };
  const replicas = input.to === undefined ? (ctx.deps.archives?.replicas ?? []) : [requireReplica(ctx.deps, input.to)];
  const runs: ReplicaRun[] = [];
  for (const replica of replicas)
    runs.push({ name: replica.name, ...(await replicateAndRecord(ctx.deps, replica, options)) });
  return {
    result: runs.map(({ name, done, fault }) => ({
      replica: name,
      ...done,
      fault: fault && { name: fault.name, code: fault.code, data: fault.data },
    })),
    details: runs,
  };
}

export interface FetchInput {
  readonly id: string;
  /** The name of the replica. */
  readonly from: string;
  /** Another controller's signing key, which is added to the trusted keys permanently. */
  readonly trustKey?: string | undefined;
}

export interface FetchResult extends ArchiveCopyResult {
  readonly id: string;
}

/** Copies an archive from a replica into the main store. */
export async function fetchArchive(
  ctx: OperationContext,
  input: FetchInput,
  { signal, note, onTransfer }: Call,
): Promise<FetchResult> {
  const id = await new ArchiveCatalog(ctx.deps, input.from).find(input.id);
  const replica = requireReplica(ctx.deps, input.from);
  await acceptDefaultStore(ctx, note);
  const copied = await new ArchiveCatalog(ctx.deps).withTrustedKey(input.trustKey, (extraKeys) =>
    withTransferMeter(ctx.deps.clock, { note, onTransfer }, (report) =>
      fetchFromReplica(ctx.deps, replica, id, signal, extraKeys, report),
    ),
  );
  return { id, ...copied };
}
