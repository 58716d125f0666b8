// Finds the services that Swarm may move away from their data.
import { listConstraints, mayPinToNode } from './constraints.ts';
import type { ServiceSpec } from './objects.ts';
import type { KeyFinding } from './translate/key-finding.ts';
import { classifyVolume, listVolumeMounts } from './volume-placement.ts';

/** A global service stays on its nodes, so it is not reported. */
export function findUnpinnedVolumes(services: ReadonlyMap<string, ServiceSpec>): readonly KeyFinding[] {
  return [...services].flatMap(([key, spec]): KeyFinding[] => {
    if (spec.Mode?.Global || spec.Mode?.GlobalJob || mayPinToNode(listConstraints(spec))) return [];
    const local = listVolumeMounts(spec.TaskTemplate).filter((mount) => classifyVolume(mount) === 'local');
    if (local.length === 0) return [];
    return [
      {
        severity: 'warning',
        code: 'SWARM_VOLUME_UNPINNED',
        summary: `service ${key} mounts the local volume ${local.map(({ Source }) => Source).join(', ')}, but is not pinned to a node: on another node it starts with an empty volume`,
        help: 'label the node that holds the data, and add a constraint such as `node.labels.db == true` to `deploy.placement.constraints`',
        path: ['services', key, 'volumes'],
      },
    ];
  });
}
