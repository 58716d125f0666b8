// The rule for a Swarm service whose data is in a local volume, although no constraint ties the service to that node.
import type { Stake } from '../../core/start-check/stake.ts';
import { formatLocation } from '../../core/storage/location.ts';
import { getHostname } from '../../core/swarm/constraints.ts';
import type { SwarmNode } from '../../core/swarm/objects.ts';
import { isSchedulable } from '../../core/swarm/volume-placement.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { type FreeService, findUnpinnedData, isVolumeNamed, type UnpinnedData } from '../storage/data-nodes.ts';

/**
 * Holds an update of a running service. A constraint that Windlass adds for a moment is no cure there: its removal is a
 * second update, which ends Swarm's watch over the first, and a new version that crashes would move on to another node.
 * Every other start is kept on its node, and is held only while that node takes no task.
 */
export async function listUnpinnedData(deps: Dependencies, evaluated: EvaluatedStack): Promise<readonly Stake[]> {
  const { diff, allowedLoss, applied, attempt } = evaluated;
  const isRepair = diff.situation === 'drift' || allowedLoss === 'on-disk' || (!applied && attempt !== null);
  const mustHold = ({ runningOn }: FreeService, node: SwarmNode): boolean =>
    !isSchedulable(node) || (runningOn !== undefined && !isRepair);
  const found = await findUnpinnedData(deps, evaluated, (service, known) =>
    known && mustHold(service, known) ? [known] : [],
  );
  return found.filter(({ isLocal }) => isLocal).map((data) => toStake(deps, evaluated, data));
}

function toStake(deps: Dependencies, evaluated: EvaluatedStack, data: UnpinnedData): Stake {
  const { service, node, location, isFilled } = data;
  return {
    code: 'DATA_LEFT_BEHIND',
    services: [service.key],
    message: `Swarm may start ${service.key} on another node, without its data in ${formatLocation(location)}`,
    cure: isSchedulable(node)
      ? suggestConstraint(deps, evaluated, data)
      : `make node ${getHostname(node)} available, which is down, paused or drained`,
    acceptedBy: 'without-data',
    endsByEdit: isFilled && isSchedulable(node),
  };
}

function suggestConstraint(
  { state }: Dependencies,
  { name, stack }: EvaluatedStack,
  { service, node, location }: UnpinnedData,
): string {
  const parts = [
    `add \`node.hostname == ${getHostname(node)}\` to \`deploy.placement.constraints\` of service ${service.key}`,
  ];
  if (stack.layout.kind === 'app') parts.push("in the app's template, which you copy to apps/ if it is bundled");
  // Swarm has moved the service before, so the data that matters may be on its former node.
  if (state.stack.storage.get(name)?.leftBehind.some((left) => isVolumeNamed(left, location.name)))
    parts.push(`or name the node on which \`windlass get ${name}\` shows its earlier data`);
  return parts.join(', ');
}
