// Checks that the disks of each target's node have enough free space for a restore. It reserves nothing.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { isForRestic, isIncludedInBackup } from '../../../core/spec/backup-selection.ts';
import { mergeBackupSettings } from '../../../core/spec/kinds/backup.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { Disk } from '../../../ports/payloads.ts';
import type { OperationContext } from '../../context.ts';
import { loadBackupSpec } from '../../hooks/backup-spec.ts';
import { loadStackAtRevision } from '../../hooks/load-revision.ts';
import { InvalidStack } from '../../resolve/invalid-stack.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { isPathPayload } from './archived-paths.ts';

export interface PendingRestore {
  readonly manifest: Manifest;
  /** The name of the restored stack. */
  readonly target: string;
  /** Whether the target, if it is deployed, is backed up first. */
  readonly safety: boolean;
  /** The space that the switch needs on the disk of the volumes, if it must copy them. */
  readonly copiedBytes?: number;
}

interface SpaceRequirement {
  readonly disk: Disk;
  readonly bytes: number;
}

/**
 * Checks the combined size of the restores and returns a warning for each unknown size. Throws PAYLOAD_NO_SPACE or
 * ARCHIVE_NO_SPACE.
 */
export async function checkRestoreSpace(
  ctx: OperationContext,
  restores: readonly PendingRestore[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  const warnings: string[] = [];
  for (const [node, onNode] of Map.groupBy(restores, ({ target }) => getNodeName(target)))
    warnings.push(...(await checkNodeSpace(ctx.forNode(node), onNode, signal)));
  return warnings;
}

async function checkNodeSpace(
  ctx: OperationContext,
  restores: readonly PendingRestore[],
  signal: AbortSignal,
): Promise<readonly string[]> {
  signal.throwIfAborted();
  const { archives, payloads, settings } = ctx.deps;
  if (!archives || !payloads) throw new Error('checking free space requires an archive store and volume access');
  const sumPayloadBytes = ({ payloads: records }: Manifest, isFolder: boolean): number =>
    records
      .filter((payload) => isPathPayload(payload) === isFolder)
      .reduce((sum, payload) => sum + payload.plainBytes, 0);
  const needed = new Map<string, SpaceRequirement>();
  const addRequirement = (disk: Disk | null, bytes: number): void => {
    if (disk)
      needed.set(disk.id, {
        disk: needed.get(disk.id)?.disk ?? disk,
        bytes: bytes + (needed.get(disk.id)?.bytes ?? 0),
      });
  };
  const volumeDisk = await payloads.findDisk('volumes', signal);
  for (const { manifest, target, copiedBytes = 0 } of restores) {
    addRequirement(volumeDisk, sumPayloadBytes(manifest, false) + copiedBytes);
    // A stack's directory may be on its own disk.
    addRequirement(
      await payloads.findDisk({ folder: getTreeDir(settings.stateDir, target) }, signal),
      sumPayloadBytes(manifest, true),
    );
  }
  for (const { disk, bytes } of needed.values())
    if (disk.freeBytes < bytes)
      throw noSpaceFault(`the restore needs ${formatMebibytes(bytes)} at ${disk.path}`, bytes, disk);
  // The archive store is on the controller's disks, which say nothing about those of another host.
  if (!(await ctx.deps.sharesFileSystem())) return [];
  const warnings = await checkSafetyArchiveSpace(ctx, restores, needed, signal);
  if (volumeDisk !== null || archives.isRemote) return warnings;
  // Docker's disk is not visible. A local archive store is usually on the same disk, so check that instead.
  const freeBytes = await archives.store.freeBytes();
  const neededBytes = restores.reduce(
    (sum, restore) =>
      sum +
      sumPayloadBytes(restore.manifest, false) +
      sumPayloadBytes(restore.manifest, true) +
      (restore.copiedBytes ?? 0),
    0,
  );
  if (freeBytes !== null && freeBytes < neededBytes)
    throw new Fault(
      'ARCHIVE_NO_SPACE',
      `the restore needs ${formatMebibytes(neededBytes)}, but only ${formatMebibytes(freeBytes)} are free`,
      { data: { neededBytes, freeBytes } },
    );
  return warnings;
}

/**
 * Adds the safety archives if they share a disk with the restored data, using the live volume sizes as an upper bound.
 * Folders are not counted. An unknown volume size or unreadable backup.yaml gives a warning. Underestimating is safe:
 * if the safety archive runs out of space, the restore fails before it changes anything.
 */
async function checkSafetyArchiveSpace(
  ctx: OperationContext,
  restores: readonly PendingRestore[],
  needed: ReadonlyMap<string, SpaceRequirement>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { archives, payloads } = ctx.deps;
  const directory = archives?.directory;
  if (directory === undefined || !payloads) return [];
  const storeDisk = await payloads.findDisk({ folder: directory }, signal);
  const required = storeDisk && needed.get(storeDisk.id);
  if (!required || required.bytes === 0) return [];
  const warnings: string[] = [];
  let bytes = 0;
  for (const { target } of restores.filter(({ safety }) => safety)) {
    const { names, readError } = await listBackedUpVolumes(ctx, target);
    if (readError !== null) warnings.push(`cannot check free space for the safety archive of ${target}: ${readError}`);
    for (const name of names) {
      signal.throwIfAborted();
      const size = await payloads.volumeSizeBytes(name, signal).catch(() => null);
      if (size === null)
        warnings.push(
          `cannot check free space for the safety archive of ${target}: Docker did not report the size of ${name}`,
        );
      bytes += size ?? 0;
    }
  }
  signal.throwIfAborted();
  const { disk } = required;
  if (disk.freeBytes < required.bytes + bytes)
    throw noSpaceFault(
      `the restore needs ${formatMebibytes(required.bytes)} at ${disk.path}, plus up to ${formatMebibytes(bytes)} for the safety archive (skip it with \`safety: none\`)`,
      required.bytes + bytes,
      disk,
    );
  return warnings;
}

/**
 * Lists the live volumes that a backup writes to the archive store. `readError` is set if they cannot be determined.
 */
async function listBackedUpVolumes(
  ctx: OperationContext,
  target: string,
): Promise<{ readonly names: readonly string[]; readonly readError: string | null }> {
  const applied = ctx.deps.store.applied(target);
  if (!applied) return { names: [], readError: null };
  try {
    const { stack } = await loadStackAtRevision(ctx, applied.revision, target);
    const settings = mergeBackupSettings(loadBackupSpec(stack), stack.backup);
    const names = applied.desired.volumes.flatMap(({ key, name, external }) => {
      const volume = { kind: 'volume', name: key } as const;
      return external || !isIncludedInBackup(settings, volume) || isForRestic(settings, volume) ? [] : [name];
    });
    return { names, readError: null };
  } catch (error) {
    if (error instanceof Fault || error instanceof InvalidStack)
      return { names: [], readError: ctx.deps.redact(error.message) };
    throw error;
  }
}

const noSpaceFault = (message: string, neededBytes: number, { freeBytes }: Disk): Fault =>
  new Fault('PAYLOAD_NO_SPACE', `${message}, but only ${formatMebibytes(freeBytes)} are free`, {
    data: { neededBytes, freeBytes },
  });

const formatMebibytes = (bytes: number): string => `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
