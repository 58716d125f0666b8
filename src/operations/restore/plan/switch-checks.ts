// Checks and describes the switch of a planned restore, in which the restored data replaces the live data: which
// containers are stopped for it, and how much free space it needs to copy data.

import { isStoredOutsideDocker } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { Fault } from '../../../core/fault.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { OperationContext } from '../../context.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import { findForeignUser } from '../swarm/restore-context.ts';
import { checkMoves } from '../switch/check-moves.ts';
import { findDataReach, findUnstoppableUser, listDataUsers } from '../switch/data-users.ts';
import { listSwitchTargets, type SwitchPlan } from '../switch/switch-targets.ts';
import type { SpaceNeed } from './free-space.ts';

export type SwitchCheck =
  | {
      readonly kind: 'ready';
      readonly lines: readonly string[];
      readonly generation: SwitchPlan['generation'];
      /** The volumes and folders that get the restored data. */
      readonly locations: readonly DataLocation[];
      readonly needs: readonly SpaceNeed[];
    }
  | { readonly kind: 'wait'; readonly why: string };

/** `ctx` must be able to read the plan's synthetic commit. Throws PAYLOAD_NO_WAY. */
export async function checkSwitch(
  ctx: OperationContext,
  plan: RestorePlan,
  manifest: Manifest,
  signal: AbortSignal,
): Promise<SwitchCheck> {
  const planned = await listSwitchTargets(ctx, plan, manifest, signal);
  rejectRelocatedDevices(plan, manifest, planned);
  const locations = planned.targets.map(({ live }) => live);
  const users = plan.volumeNodes ? [] : await listDataUsers(ctx, await findDataReach(ctx, locations, signal));
  const why = plan.volumeNodes
    ? await findForeignUser(ctx, plan, locations.map(getLocationName), signal)
    : (findUnstoppableUser(users) ?? (await findStrandedUser(ctx, plan, planned)));
  if (why !== null) return { kind: 'wait', why };
  const moves = await checkMoves(ctx, plan, manifest, planned.targets, { signal, checksAccess: true });
  const lines = [
    ...planned.lines,
    ...planned.targets.flatMap(({ live, excluded }) =>
      excluded && plan.live !== null
        ? `${describeLocation(live)} keeps its excluded paths: ${excluded.join(', ')}`
        : [],
    ),
    ...moves.lines,
    ...users
      .filter((user) => user.project !== getProjectName(plan.target) && isActiveContainer(user))
      .map(({ name }) => `container ${name} also uses the data: it is stopped for the switch and started again`),
  ];
  return { kind: 'ready', lines, locations, generation: planned.generation, needs: moves.needs };
}

/** Moving a share's data to a local volume would take it away from the other hosts that mount the share. */
function rejectRelocatedDevices({ stack, target }: RestorePlan, manifest: Manifest, planned: SwitchPlan): void {
  if (target !== stack) return;
  for (const volume of manifest.volumes.filter(isStoredOutsideDocker)) {
    const obstacle = planned.volumeObstacles.get(volume.key);
    if (obstacle !== undefined)
      throw new Fault(
        'PAYLOAD_NO_WAY',
        `cannot restore volume ${volume.key} in place: it is stored outside Docker, and ${obstacle}; use --target to restore it to a local volume under another name`,
        { data: { volume: volume.name } },
      );
  }
}

/** Returns a reason to wait if another project's running container mounts a volume that the stack stops using. */
async function findStrandedUser(ctx: OperationContext, plan: RestorePlan, planned: SwitchPlan): Promise<string | null> {
  const { containers } = (await ctx.observer.observe('known')).observed;
  for (const { key, name } of ctx.deps.store.applied(plan.target)?.desired.volumes ?? []) {
    const staged = plan.volumes.find((volume) => volume.key === key);
    if (!staged || planned.spared.some((data) => getLocationName(data.staged) === staged.name)) continue;
    const switched = planned.targets.find(
      (target) => target.staged.kind === 'volume' && target.staged.name === staged.name,
    );
    const next = switched?.create?.name ?? staged.name;
    const user = containers.find(
      (container) =>
        container.project !== getProjectName(plan.target) &&
        isActiveContainer(container) &&
        container.mounts.some((mount) => mount.name === name),
    );
    if (user && next !== name)
      return `container ${user.name} also mounts volume ${name} and would keep using the old data: stop it first, and mount ${next} after the restore`;
  }
  return null;
}
