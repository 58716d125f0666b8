// Finds out, before anything is stopped, whether the moves of a switch are permitted and what space their copies need.

import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { readBacking } from '../../../core/storage/location.ts';
import { describeLocation } from '../../../ports/data-mover.ts';
import type { Disk, Payloads } from '../../../ports/payloads.ts';
import type { SwitchTarget } from '../../../state/records/data-switch.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { findFolderPayload } from '../plan/archived-paths.ts';
import { measureLiveData } from '../plan/backup-needs.ts';
import { createSpaceNeed, type SpaceNeed } from '../plan/free-space.ts';
import { findVolumeNode } from '../swarm/restore-context.ts';

/** The state database shares its disk with the retained folders, and must be able to record the switch. */
const STATE_RESERVE_BYTES = 16 * 1024 * 1024;

export interface MoveCheck {
  /** They come on top of the staged data. */
  readonly needs: readonly SpaceNeed[];
  readonly lines: readonly string[];
}

/** Throws PAYLOAD_NO_WAY if this installation may not replace a target. */
export async function checkMoves(
  parent: OperationContext,
  plan: RestorePlan,
  manifest: Manifest,
  targets: readonly SwitchTarget[],
  signal: AbortSignal,
): Promise<MoveCheck> {
  const [needs, lines]: [SpaceNeed[], string[]] = [[], []];
  for (const target of targets) {
    const { live, excluded } = target;
    const name = describeLocation(live);
    const holder = live.kind === 'volume' ? findVolumeNode(plan, live.name) : undefined;
    const ctx = holder ? parent.unrouted.forNode(holder.node) : parent;
    const { payloads } = requireArchiveTools(ctx.deps);
    const disks = await findDisks(payloads, target, signal);
    const isCopied =
      (await payloads.findMoveMethod(live, signal)) === 'copy' ||
      isOtherMount(disks.live, disks.retained) ||
      isOtherMount(disks.live, disks.staged);
    const obstacle = await findObstacle(payloads, target, isCopied, signal);
    if (obstacle) throw new Fault('PAYLOAD_NO_WAY', `cannot replace the contents of ${name}: ${obstacle}`);
    if (!isCopied) continue;
    lines.push(`${name} cannot be renamed on this host: its users stay stopped while it is copied`);
    const liveBytes = await measureLiveData(payloads, live, signal);
    if (liveBytes === null)
      lines.push(`cannot check free space for the old contents of ${name}: their size is unknown`);
    // The old contents make room for the new, except for the excluded paths, which come back.
    const freedBytes = excluded ? 0 : (liveBytes ?? 0);
    const reserveBytes = live.kind !== 'volume' && liveBytes ? STATE_RESERVE_BYTES : 0;
    needs.push(
      ...(await createSpaceNeed(ctx, disks.retained, (liveBytes ?? 0) + reserveBytes, `the old contents of ${name}`)),
      ...(await createSpaceNeed(
        ctx,
        disks.live,
        findRestoredBytes(plan, manifest, target) - freedBytes,
        `the new contents of ${name}`,
      )),
    );
  }
  return { needs, lines };
}

/** The kernel renames nothing between two mounts, even of one file system. */
const isOtherMount = (first: Disk | null, second: Disk | null): boolean =>
  first !== null && second !== null && (first.id !== second.id || first.mountPoint !== second.mountPoint);

async function findDisks(payloads: Payloads, target: SwitchTarget, signal: AbortSignal) {
  const findDisk = (location: SwitchTarget['live']): Promise<Disk | null> =>
    payloads.findDisk(location.kind === 'volume' ? 'volumes' : { folder: location.path }, signal);
  const [staged, retained] = [await findDisk(target.staged), await findDisk(target.retained)];
  if (target.live.kind !== 'volume') return { staged, retained, live: await findDisk(target.live) };
  const existing = await payloads.inspectVolume(target.live.name, signal);
  const { driver = 'local', driverOpts = {} } = existing ?? target.create ?? {};
  const device = readBacking(driver, driverOpts)?.device;
  if (device !== undefined) return { staged, retained, live: await payloads.findDisk({ folder: device }, signal) };
  // The disk of a share or plugin is not visible.
  if (driver !== 'local' || driverOpts['device'] !== undefined) return { staged, retained, live: null };
  // The operator may have mounted or linked another disk at the volume's folder.
  const own = existing && staged && (await payloads.findDisk({ folder: existing.mountpoint }, signal));
  return { staged, retained, live: own ?? staged };
}

async function findObstacle(
  payloads: Payloads,
  { live, retained }: SwitchTarget,
  isCopied: boolean,
  signal: AbortSignal,
): Promise<string | null> {
  for (const location of [live, retained]) {
    const obstacle = await payloads.findWriteObstacle?.(location, signal);
    if (obstacle) return obstacle;
  }
  if (!isCopied || live.kind !== 'folder' || (await payloads.findContents(live, signal)) !== 'filled') return null;
  return (await payloads.findReadObstacle?.(live, { signal, mustOwn: true })) ?? null;
}

function findRestoredBytes(plan: RestorePlan, manifest: Manifest, { staged }: SwitchTarget): number {
  if (staged.kind !== 'volume') {
    const folder = plan.folders.find(({ to }) => staged.path === `${staged.within}/${to}`);
    return folder ? findFolderPayload(manifest, folder).plainBytes : 0;
  }
  const { payload, anonymous } = plan.volumes.find(({ name }) => name === staged.name) ?? {};
  const kind = anonymous ? 'anonymous' : 'volume';
  return manifest.payloads.find((record) => record.kind === kind && record.name === payload)?.plainBytes ?? 0;
}
