// Places the restored volumes that the Compose file does not declare as its own: external and anonymous ones, and those
// that a failed deploy added.

import { isStoredOutsideDocker } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { NewVolume } from '../../../ports/payloads.ts';
import type { RestorePlan, StagedVolume } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { findAnonymousVolume, keepsVolumeName } from '../plan/private-data.ts';

/**
 * Returns the definition of the volume to switch, the reason why the data stays where it was staged, or neither if it
 * was staged under its final name. Throws PAYLOAD_NO_WAY if a service would not see the restored data.
 */
export async function placeUndeclaredVolume(
  ctx: OperationContext,
  { stack, target, made }: RestorePlan,
  manifest: Manifest,
  { key, live: name, anonymous, payload, driverOpts, labels }: StagedVolume,
  signal: AbortSignal,
): Promise<{ readonly create?: NewVolume; readonly obstacle?: string }> {
  if (name === undefined) return {};
  const { payloads } = requireArchiveTools(ctx.deps);
  if (anonymous && (await findAnonymousVolume(ctx, target, anonymous)) !== name)
    throw new Fault('PLAN_STALE', `service ${anonymous.service} no longer mounts the anonymous volume ${name}`);
  const original = manifest.volumes.find(
    (volume) => volume.key === key && keepsVolumeName(stack, target, volume, made.private),
  );
  const create: NewVolume = {
    kind: 'volume',
    name,
    driver: original?.driver ?? 'local',
    driverOpts: original?.driverOpts ?? driverOpts,
    labels: original
      ? Object.fromEntries(Object.entries(original.labels).filter(([label]) => !label.startsWith('dev.windlass.')))
      : { ...labels, 'com.docker.compose.project': getProjectName(target), 'com.docker.compose.volume': key },
  };
  const isMounted = anonymous !== undefined || original?.external === true;
  const existing = await payloads.inspectVolume(name, signal);
  if (!isMounted && existing && existing.labels['com.docker.compose.project'] !== getProjectName(target))
    return { obstacle: `that name does not belong to ${target}` };
  const isMountedOnDemand = original !== undefined && isStoredOutsideDocker(original);
  const method = await payloads.findMoveMethod({ kind: 'volume', name }, signal, { isMountedOnDemand });
  if (typeof method === 'string') return { create };
  const obstacle = `replacing its contents needs a helper container, and ${method.obstacle}`;
  if (!isMounted) return { obstacle };
  throw new Fault('PAYLOAD_NO_WAY', `cannot restore volume ${anonymous ? payload : name} in place: ${obstacle}`, {
    data: {
      volume: name,
      cure: 'set `nodes.NAME.helperImage` in windlass.yaml, or restore under another name with --target',
    },
  });
}
