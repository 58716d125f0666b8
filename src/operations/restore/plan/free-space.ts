// Adds up what a restore writes to each disk, and checks that it fits. It reserves nothing.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { getRestoredBytes } from '../../../core/archive/payload.ts';
import { Fault } from '../../../core/fault.ts';
import { LOCAL_NODE } from '../../../core/state/placement.ts';
import { toFolderKey } from '../../../core/swarm/volume-placement.ts';
import type { Disk } from '../../../ports/payloads.ts';
import type { VolumeNode } from '../../../state/records/restore-plan.ts';
import { describeUndoneSpace } from '../../../state/undone-writes.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { isPathPayload } from './archived-paths.ts';

export interface SpaceNeed {
  /** The node whose disk it is, or '' for the controller's host and its archive store. */
  readonly host: string;
  readonly disk: Disk;
  readonly bytes: number;
  /** What the space is for, such as "the restored data". The error message puts it after "for". */
  readonly purpose: string;
  /** The disk is that of the archive store. */
  readonly isStore?: true;
  /** What a refusal says about the data of failed restores on that host. */
  readonly remarks?: readonly string[];
}

/** A volume or folder that a restore writes next to the live data. */
export interface StagedData {
  readonly isFolder: boolean;
  readonly bytes: number;
  /** Set for a Swarm volume. Other data goes to the target's node. */
  readonly node?: string | undefined;
}

export const listStagedData = (
  { payloads }: Manifest,
  volumeNodes: readonly VolumeNode[] = [],
): readonly StagedData[] =>
  payloads
    .filter(({ kind }) => kind !== 'dump')
    .map((payload) => ({
      isFolder: isPathPayload(payload),
      bytes: getRestoredBytes(payload),
      node: volumeNodes.find(({ key }) => key === toFolderKey(payload.name))?.node,
    }));

/** `ctx` is that of the disk's node. A disk that this process cannot see gives no need. */
export async function createSpaceNeed(
  ctx: OperationContext,
  disk: Disk | null,
  bytes: number,
  purpose: string,
): Promise<readonly SpaceNeed[]> {
  if (disk === null || bytes <= 0) return [];
  const remarks = describeUndoneSpace(ctx.deps.state, ctx.node.name);
  return [{ host: (await ctx.deps.sharesFileSystem()) ? '' : ctx.node.name, disk, bytes, purpose, remarks }];
}

/** Like `createSpaceNeed`, for the main archive store. S3 reports no free space. */
export async function createStoreNeed(
  ctx: OperationContext,
  bytes: number,
  purpose: string,
): Promise<readonly SpaceNeed[]> {
  if (bytes <= 0) return [];
  const { archives, payloads } = requireArchiveTools(ctx.deps);
  const { directory } = archives;
  const isVisible = directory !== undefined && (await ctx.deps.sharesFileSystem());
  let disk = isVisible ? await payloads.findDisk({ folder: directory }, new AbortController().signal) : null;
  if (disk === null) {
    const freeBytes = await archives.store.freeBytes();
    disk = freeBytes === null ? null : { id: 'store', path: directory ?? 'the archive store', freeBytes };
  }
  const remarks = directory === undefined ? [] : describeUndoneSpace(ctx.deps.state, LOCAL_NODE);
  return disk === null ? [] : [{ host: '', disk, bytes, purpose, isStore: true, remarks }];
}

export async function listStagingNeeds(
  parent: OperationContext,
  target: string,
  staged: readonly StagedData[],
  signal: AbortSignal,
): Promise<readonly SpaceNeed[]> {
  const needs: SpaceNeed[] = [];
  const purpose = 'the restored data';
  for (const [node, onNode] of Map.groupBy(staged, (data) => data.node)) {
    signal.throwIfAborted();
    const ctx = node === undefined ? parent.forStack(target) : parent.unrouted.forNode(node);
    const { archives, payloads } = requireArchiveTools(ctx.deps);
    const sumBytes = (isFolder: boolean): number =>
      onNode.reduce((sum, data) => sum + (data.isFolder === isFolder ? data.bytes : 0), 0);
    const volumeDisk = await payloads.findDisk('volumes', signal);
    // A stack's directory may be on its own disk.
    const treeDisk = await payloads.findDisk({ folder: getTreeDir(ctx.deps.settings.stateDir, target) }, signal);
    needs.push(
      ...(await createSpaceNeed(ctx, volumeDisk, sumBytes(false), purpose)),
      ...(await createSpaceNeed(ctx, treeDisk, sumBytes(true), purpose)),
    );
    // Docker's disk is not visible. A local archive store is usually on the same disk, so check that instead.
    if (volumeDisk === null && !archives.isRemote && (await ctx.deps.sharesFileSystem()))
      needs.push(...(await createStoreNeed(ctx, sumBytes(false), purpose)));
  }
  return needs;
}

/** Throws PAYLOAD_NO_SPACE, or ARCHIVE_NO_SPACE for a disk that only the archive store needs. */
export function assertSpace(needs: readonly SpaceNeed[]): void {
  const sumBytes = (some: readonly SpaceNeed[]): number => some.reduce((sum, { bytes }) => sum + bytes, 0);
  for (const onDisk of Map.groupBy(needs, ({ host, disk }) => `${host} ${disk.id}`).values()) {
    const { host, disk } = onDisk[0]!;
    const [neededBytes, { freeBytes }] = [sumBytes(onDisk), disk];
    if (neededBytes <= freeBytes) continue;
    const parts = [...Map.groupBy(onDisk, ({ purpose }) => purpose)].map(
      ([purpose, some]) => `${formatMebibytes(sumBytes(some))} for ${purpose}`,
    );
    const refusal = `only ${formatMebibytes(freeBytes)} are free at ${disk.path}${host === '' ? '' : ` on node ${host}`}, but the restore needs ${parts.join(', plus ')}`;
    throw new Fault(
      onDisk.every(({ isStore }) => isStore) ? 'ARCHIVE_NO_SPACE' : 'PAYLOAD_NO_SPACE',
      [refusal, ...new Set(onDisk.flatMap(({ remarks = [] }) => remarks))].join('; '),
      { data: { neededBytes, freeBytes } },
    );
  }
}

const formatMebibytes = (bytes: number): string => `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
