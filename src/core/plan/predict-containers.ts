// Predicts the containers that planned changes leave behind, so that the stacks which join them can be planned too.
import type { Change } from '../diff/change.ts';
import { indexObserved, type ObservedIndex } from '../diff/observed-index.ts';
import type { Desired } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { listServiceMounts } from '../state/service-mounts.ts';

export interface PlannedChanges {
  readonly desired: Desired;
  readonly changes: readonly Change[];
}

const AFTER_EVERY_START = '9999-12-31T00:00:00Z';

/** Whether the change gives the container new namespaces. */
export const renewsNamespaces = ({ repair }: Change): boolean =>
  repair === 'create' || repair === 'recreate' || repair === 'start' || repair === 'restart';

/**
 * Returns the observation as it will be after the changes, and without the `pruned` projects. Only what a joining
 * container depends on is predicted: the ID, the start time and the mounts.
 */
export function predictContainers(
  index: ObservedIndex,
  plans: readonly PlannedChanges[],
  pruned: readonly string[],
): ObservedIndex {
  const removed = new Set(
    plans.flatMap(({ changes }) => changes.filter(({ repair }) => repair === 'remove').map(({ id }) => id)),
  );
  const remaining = index.observed.containers.filter(
    ({ id, project }) => !removed.has(id) && !pruned.includes(project),
  );
  const containers = new Map(remaining.map((container) => [container.id, container]));
  for (const { desired, changes } of plans)
    for (const change of changes.filter(renewsNamespaces)) {
      const service = desired.services.find(({ name }) => name === change.service);
      if (!service) continue;
      const existing = containers.get(change.id ?? '');
      const isKept = existing !== undefined && change.repair !== 'recreate';
      const base: ObservedContainer = isKept
        ? existing
        : {
            ...NEW_CONTAINER,
            id: `planned-${change.name}`,
            name: service.containerName ?? change.name,
            project: desired.project,
            service: service.name,
            mounts: listServiceMounts(service).flatMap(({ target: destination, ...mount }) => {
              const [name, source] = [
                mount.kind === 'volume' ? mount.name : '',
                mount.kind === 'bind' ? mount.path : '',
              ];
              return name || source ? { kind: mount.kind, name, source, destination } : [];
            }),
          };
      const detail = base.detail && { ...base.detail, startedAt: AFTER_EVERY_START };
      containers.set(change.id ?? base.id, { ...base, state: 'running', detail });
    }
  return indexObserved({ ...index.observed, containers: [...containers.values()] });
}

const NEW_CONTAINER: Omit<ObservedContainer, 'id' | 'name' | 'project' | 'service' | 'mounts'> = {
  number: 0,
  oneOff: false,
  configHash: '',
  state: 'running',
  health: 'none',
  exitCode: null,
  image: '',
  imageId: '',
  workingDir: '',
  labels: {},
  networks: [],
  createdAtMs: Number.MAX_SAFE_INTEGER,
  ports: [],
  deafPorts: [],
  stoppedByHand: false,
  detail: null,
};
