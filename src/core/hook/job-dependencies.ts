// Decides which services a `pre_deploy` job needs, and which of them may be started before the deploy. It serves both
// Compose and Swarm.
import type { ComposeProject } from '../compose/project.ts';
import type { Change } from '../diff/change.ts';
import { listProjectContainers } from '../diff/containers.ts';
import type { ObservedIndex } from '../diff/observed-index.ts';
import { isOneShot, isSafeRepair } from '../diff/safe-repairs.ts';
import { isDueToRun, listAwaitedOneShots, listDependencies } from '../diff/stages.ts';
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { locateBindSource } from '../state/relative-bind.ts';
import { getNodeName } from '../state/stack-id.ts';
import { sortByStartOrder } from '../state/start-order.ts';
import { findWrittenUse, listServiceUses, listSuccessors } from '../storage/service-uses.ts';
import { locateMount, type Use } from '../storage/uses.ts';
import { flattenActions, getDefinition, type HookAction } from './action.ts';
import type { JobSpec } from './job.ts';
import { parseJobMount } from './mount.ts';
import type { HookState } from './run-state.ts';
import { listScaledServices } from './running-hooks.ts';

export interface DependencyFacts {
  /** The commit's services as `withDependsOn` returns them, with those of the jobs' profiles. */
  readonly desired: Desired;
  readonly applied: Applied | null;
  readonly index: ObservedIndex;
  readonly changes: readonly Change[];
  readonly state: HookState;
  /** The job that is about to run. */
  readonly action: HookAction;
  /** Whether the archive from before the update exists. */
  readonly hasBackup: boolean;
}

/** Reads `depends_on` from the model, because the desired state of a Swarm stack omits it. */
export const withDependsOn = (desired: Desired, project: ComposeProject): readonly DesiredService[] =>
  desired.services.map((service) => ({
    ...service,
    dependsOn: Object.entries(project.services[service.name]?.depends_on ?? {}).map(([name, rule]) => ({
      service: name,
      condition: rule?.condition ?? 'service_started',
    })),
  }));

/** Lists the servers that the service depends on, directly or not, in the order in which they start. */
export const listNeededServers = (desired: Desired, applied: Applied | null, name: string): readonly string[] =>
  sortByStartOrder(listDependencies(desired, name))
    .filter((service) => service.name !== name && service.replicas > 0 && !isOneShot(applied, service))
    .map((service) => service.name);

/** Lists the action and all that may follow it. */
export function listRemainingActions({ actions }: HookState, action: HookAction): readonly HookAction[] {
  const all = flattenActions(actions);
  return all.slice(all.findIndex(({ id }) => id === action.id));
}

/** Returns the reason why a dependency that is down must not be started for the job, or null if it may be. */
export function findStartObstacle(facts: DependencyFacts, name: string): string | null {
  const { desired, applied, index, changes, state } = facts;
  const scaledDown = Object.entries(state.captured).flatMap(([service, { aim }]) => (aim === 0 ? service : []));
  // An earlier action of the hook may have stopped the server on purpose, through a command.
  const hasRunCommand = state.records.some((record) => getDefinition(record).changesData);
  if (scaledDown.includes(name) || (hasRunCommand && state.services?.working.includes(name)))
    return 'it stopped during this phase';
  const remaining = listRemainingActions(state, facts.action);
  // The service may be a renamed one. If the hook scales its old name back up, both would run on the same data.
  const predecessor = listScaledServices(state).find(
    (service) => applied && listSuccessors(applied.desired, desired, index, service).includes(name),
  );
  if (predecessor) return `this phase scales ${predecessor}, whose data it takes over`;

  const containers = listProjectContainers(index, desired.project);
  const oneShot = listAwaitedOneShots(desired, name).find(
    (other) => isDueToRun(other, changes, containers) || changes.some(({ service }) => service === other),
  );
  if (oneShot) return `it waits for the one-shot service ${oneShot}`;

  const isNew = changes.some((change) => change.service === name && !isSafeRepair(change));
  if (isNew && !facts.hasBackup && remaining.some(({ kind }) => kind === 'backup'))
    return 'the backup of this phase comes first';

  const uses = listServiceUses(desired, index, name).filter(({ target }) => !SOCKET_FOLDER.test(target));
  for (const action of remaining) {
    const use = action.kind === 'job' && findWrittenUse(listJobUses(facts, action.job), uses);
    if (use)
      return `${action.name} can write to its ${use.target}; if that is not needed, give the job its own \`volumes\``;
  }
  return null;
}

/**
 * A job mounts a server's socket folder only in order to connect, so sharing one does not count as writing to its data.
 */
const SOCKET_FOLDER = /^(?:\/var)?\/run\/(?:postgresql|mysqld|redis|valkey)$/;

function listJobUses(
  { desired, index }: DependencyFacts,
  job: JobSpec,
): readonly Pick<Use, 'location' | 'isWritable'>[] {
  if (job.context === 'http') return [];
  if (job.context === 'exec' || job.volumes === null) return listServiceUses(desired, index, job.service ?? '');
  return job.volumes
    .flatMap((text) => parseJobMount(text) ?? [])
    .flatMap(({ kind: type, source: written, readOnly }) => {
      const volume = desired.volumes.find(({ key }) => key === written)?.name ?? '';
      const source = type === 'bind' ? locateBindSource(desired, written) : volume;
      const locations = locateMount({ node: getNodeName(desired.stack) }, { type, source }, index);
      return locations.map((location) => ({ location, isWritable: !readOnly }));
    });
}
