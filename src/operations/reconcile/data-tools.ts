// Finds the containers outside any stack that may be working on the data of a service that is down, such as a repair or a copy.
import { indexObserved, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { LABELS } from '../../core/state/labels.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import { formatStackId, getNodeName } from '../../core/state/stack-id.ts';
import type { Location } from '../../core/storage/location.ts';
import { findWrittenUse } from '../../core/storage/service-uses.ts';
import { listContainerUses, type Use } from '../../core/storage/uses.ts';
import { JOB_LABELS } from '../../core/swarm/job-service.ts';
import { NAMESPACE_LABEL } from '../../core/swarm/objects.ts';
import { isInInventory } from '../../state/inventory.ts';
import type { Dependencies } from '../dependencies.ts';
import { observeAllContainers } from '../nodes/all-containers.ts';

const PROJECT_LABEL = 'com.docker.compose.project';

export interface StoppedService {
  readonly service: string;
  readonly createdAtMs: number;
  readonly stoppedAtMs: number;
  readonly uses: readonly Use[];
}

/** Lists, for each of the stopped services, the names of the containers that it has to wait for. */
export async function listDataTools(
  deps: Dependencies,
  stack: string,
  observed: ObservedIndex,
  stopped: readonly StoppedService[],
): Promise<readonly (readonly string[])[]> {
  const node = getNodeName(stack);
  const search = (index: ObservedIndex): readonly (readonly ObservedContainer[])[] => {
    const foreign = index.observed.containers.filter(
      (container) => container.state === 'running' && !isManaged(deps, node, container),
    );
    return stopped.map((service) => foreign.filter((container) => mayWorkOn(container, service, index, node)));
  };
  let tools = search(await observeAllContainers(deps, observed));
  // Look again, with the details of those containers. One may also have ended since an earlier observation.
  const inspect = tools.flat().map(({ labels }) => labels[PROJECT_LABEL] ?? '');
  if (inspect.length > 0) tools = search(indexObserved(await deps.engine.observe({ inspect })));
  return tools.map((containers) => containers.map(({ name }) => name));
}

function isManaged(deps: Dependencies, node: string, { labels, project, oneOff, mounts }: ObservedContainer): boolean {
  if (LABELS.helper in labels || JOB_LABELS.owner in labels) return true;
  // A controller that runs in a container mounts its state directory, where the project folders are.
  if (mounts.some(({ destination }) => destination === deps.settings.stateDir)) return true;
  const owner = labels[NAMESPACE_LABEL] ?? (oneOff ? '' : project);
  return owner !== '' && isInInventory(deps, formatStackId(owner, node));
}

function mayWorkOn(container: ObservedContainer, stopped: StoppedService, index: ObservedIndex, node: string): boolean {
  const { createdAtMs, detail } = container;
  // The engine gives the time in whole seconds, so a container of the same second counts as younger.
  if (createdAtMs < stopped.createdAtMs) return false;
  // A reboot looks like a stop on purpose, but only a reboot starts a permanent tool again right afterwards.
  const isPermanent = /^(always|unless-stopped)$/.test(detail?.resources.restart ?? '');
  if (isPermanent && createdAtMs < stopped.stoppedAtMs && Date.parse(detail?.startedAt ?? '') > stopped.stoppedAtMs)
    return false;
  // A volume can also be reached through its folder in Docker's data root.
  const folders = index.observed.containers
    .filter(({ id }) => stopped.uses.some((use) => use.container === id))
    .flatMap(({ mounts }) => mounts)
    .flatMap(({ kind, source, destination }) => {
      const use = kind === 'volume' && stopped.uses.find(({ target }) => target === destination);
      return use ? { ...use, location: { kind: 'path', node, path: source } satisfies Location } : [];
    });
  return findWrittenUse(listContainerUses([container], index, { node }), [...stopped.uses, ...folders]) !== undefined;
}
