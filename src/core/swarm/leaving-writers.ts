// Finds the tasks that write to data which another service is about to open, although their own service leaves the stack
// or gives that data up.
import { isWithin } from '../paths.ts';
import {
  type Mount,
  NAMESPACE_LABEL,
  type ObservedSwarm,
  type ServiceSpec,
  type SwarmTask,
  type TaskSpec,
} from './objects.ts';
import { mayRun } from './stack-objects.ts';
import { getDriverConfig } from './volume-placement.ts';

/** Two volumes with one `device` hold the same data, whatever their names. Returns null for a mount without data. */
function locateData(mount: Mount): string | null {
  const { Type, Source } = mount;
  const trim = (path: string): string => path.replace(/\/+$/, '');
  if (!Source) return null;
  if (Type === 'bind') return Source.endsWith('.sock') ? null : trim(Source);
  const { type, device, o = '' } = getDriverConfig(mount).Options ?? {};
  if (type === 'tmpfs') return null;
  if (!device) return `volume:${Source}`;
  return `${/(?:^|,)addr=([^,]*)/.exec(o)?.[1] ?? ''}${trim(device)}`;
}

const listLocations = (mounts: readonly Mount[]): readonly string[] =>
  mounts.map(locateData).filter((location) => location !== null);

const listUsed = (task: TaskSpec | undefined): readonly string[] => listLocations(task?.ContainerSpec?.Mounts ?? []);

const listWritten = (task: TaskSpec | undefined): readonly string[] =>
  listLocations((task?.ContainerSpec?.Mounts ?? []).filter(({ ReadOnly }) => !ReadOnly));

/**
 * Whether `location` contains one of `locations`, or lies in one. The host's root, written as '', never counts, because
 * it contains all data and a service that mounts it takes none of that over.
 */
const overlaps = (locations: readonly string[], location: string): boolean =>
  locations.some(
    (other) => other !== '' && location !== '' && (isWithin(other, location) || isWithin(location, other)),
  );

export interface Transition {
  readonly project: string;
  /** The specs that are about to be sent. */
  readonly sent: readonly ServiceSpec[];
  /** The specs of all services that the stack declares. */
  readonly declared: readonly ServiceSpec[];
  /** The IDs of the services that are about to be removed. */
  readonly removed: readonly string[];
}

/**
 * Lists the tasks that must end before the specs in `sent` are sent, because they write data that those services will
 * open. This includes tasks that are already stopping, or whose node is down.
 */
export function listLeavingWriters(
  swarm: ObservedSwarm,
  { project, sent, declared, removed }: Transition,
): readonly SwarmTask[] {
  const remaining = swarm.services.filter(({ ID }) => !removed.includes(ID));
  // A service that has the data open already was sharing it, and takes nothing over.
  const opened = sent.flatMap(({ Name, TaskTemplate }) => {
    const before = remaining.find(({ Spec }) => Spec.Name === Name)?.Spec.TaskTemplate;
    return [listUsed, listWritten].flatMap((list) =>
      list(TaskTemplate).filter((location) => !list(before).includes(location)),
    );
  });
  return swarm.tasks.filter((task) => {
    if (task.Spec.ContainerSpec?.Labels?.[NAMESPACE_LABEL] !== project || !mayRun(swarm, task)) return false;
    const live = remaining.find(({ ID }) => ID === task.ServiceID)?.Spec;
    const kept = listWritten((declared.find(({ Name }) => Name === live?.Name) ?? live)?.TaskTemplate);
    return listWritten(task.Spec).some((location) => overlaps(opened, location) && !overlaps(kept, location));
  });
}
