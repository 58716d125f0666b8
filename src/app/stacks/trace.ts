// Traces containers and Swarm tasks to the commit that deployed them.

import { assumeEmptyEngine } from '../../core/diff/partial-observation.ts';
import { Fault } from '../../core/fault.ts';
import type { RestoredVersion } from '../../core/state/revision.ts';
import { formatStackId, getNodeName, getProjectName } from '../../core/state/stack-id.ts';
import type { ObservedSwarm } from '../../core/swarm/objects.ts';
import {
  getHostname,
  getNamespace,
  getTaskName,
  listActiveTasks,
  listTasksBySlot,
} from '../../core/swarm/service-report.ts';
import { getServiceKey } from '../../core/swarm/stack-objects.ts';
import type { OperationContext } from '../../operations/context.ts';
import { listInventory } from '../../state/inventory.ts';
import { withRestoredVersion } from '../../state/restored-revisions.ts';
import { toNodeFault } from '../nodes/node-fault.ts';

export interface ContainerTrace {
  readonly container: string;
  readonly service: string;
  readonly stack: string;
  readonly node: string;
  readonly image: string;
  readonly revision: string;
  /** Set if `revision` is that of a restore, and so no commit of the repository. */
  readonly restored?: RestoredVersion;
  readonly subject: string;
  readonly author: string;
  readonly signer: string | null;
  /** Present for a Swarm service. Null if it has no task, in which case `container` is the name of the service. */
  readonly task?: string | null;
  /** The host name of the Swarm node that runs the task. */
  readonly swarmNode?: string | null;
}

interface Match extends Pick<ContainerTrace, 'container' | 'service' | 'image' | 'task' | 'swarmNode'> {
  readonly project: string;
}

const MIN_ID_LENGTH = 6;

const matchesId = (id: string | undefined, subject: string): boolean =>
  subject.length >= MIN_ID_LENGTH && id?.startsWith(subject) === true;

/** A task is also found by its name without the ID, as `docker service ps` prints it. */
function matchTasks(swarm: ObservedSwarm, subject: string): readonly Match[] {
  return swarm.services.flatMap((service): Match[] => {
    const { Name, TaskTemplate } = service.Spec;
    const project = getNamespace(service);
    const isSelected = project === subject || Name === subject || matchesId(service.ID, subject);
    const active = listActiveTasks(swarm, service);
    const tasks = listTasksBySlot(swarm, service).filter((task) => {
      const name = getTaskName(service, task);
      if (active.includes(task) && (isSelected || name === `${subject}.${task.ID}`)) return true;
      return (
        name === subject || [task.ID, task.Status.ContainerStatus?.ContainerID].some((id) => matchesId(id, subject))
      );
    });
    const common = { project, service: getServiceKey(service, getNamespace(service)) };
    if (isSelected && tasks.length === 0)
      return [{ ...common, container: Name, image: TaskTemplate.ContainerSpec.Image, task: null, swarmNode: null }];
    return tasks.map((task) => ({
      ...common,
      container: getTaskName(service, task),
      image: task.Spec.ContainerSpec.Image,
      task: task.ID,
      swarmNode: task.NodeID ? getHostname(swarm, task.NodeID) : null,
    }));
  });
}

async function findOnNode(ctx: OperationContext, subject: string): Promise<readonly Match[]> {
  const { containers, swarm, swarmFault, engineFault } = assumeEmptyEngine(
    await ctx.observer.observe('known'),
  ).observed;
  const tasks = swarm ? matchTasks(swarm, subject) : [];
  const others = containers
    .filter(({ project, name, id }) => project === subject || name === subject || matchesId(id, subject))
    .filter(({ name }) => !tasks.some(({ container }) => container === name))
    .map(({ name, service, project, image }) => ({ container: name, service, project, image }));
  if (swarmFault && others.every(({ project }) => project === '')) throw swarmFault;
  if (engineFault && tasks.length === 0) throw engineFault;
  return [...others, ...tasks];
}

/** `NAME@NODE` searches one node. A bare name searches the nodes that have a stack of that name, or else any stack. */
function listSearchedNodes(ctx: OperationContext, subject: string): readonly string[] {
  if (subject.includes('@')) return [getNodeName(subject)];
  const stacks = listInventory(ctx.deps).map(({ stack }) => stack);
  const named = stacks.filter((stack) => getProjectName(stack) === subject);
  const nodes = new Set((named.length > 0 ? named : stacks).map(getNodeName));
  return nodes.size > 0 ? [...nodes] : ctx.nodeNames;
}

async function findContainers(ctx: OperationContext, subject: string) {
  const name = getProjectName(subject);
  const faults: Fault[] = [];
  const searches = listSearchedNodes(ctx, subject).map(async (node) => {
    try {
      return (await findOnNode(ctx.forNode(node), name)).map((match) => ({ match, node }));
    } catch (error) {
      faults.push(toNodeFault(ctx, error));
      return [];
    }
  });
  const found = (await Promise.all(searches)).flat();
  // If a node failed, only a match of a single container is returned. The trace of a whole stack could be incomplete.
  if (faults[0] && found.every(({ match }) => match.project === name)) throw faults[0];
  if (found.length === 0) throw new Fault('NOT_FOUND', `no container or stack with containers matches ${subject}`);
  return found;
}

/** Traces a stack's containers, or one container by name or ID, to the commit that deployed them. */
export async function traceContainers(
  ctx: OperationContext,
  { subject }: { readonly subject: string },
): Promise<readonly ContainerTrace[]> {
  const found = await findContainers(ctx, subject);
  const { identifyCommitSigner } = await import('../../operations/trust/verify-deploy.ts');
  return Promise.all(
    found.map(async ({ match, node }) => {
      const record = ctx.deps.store.applied(formatStackId(match.project, node));
      // A Compose project and a Swarm stack may have the same name.
      const applied = (record?.runtime === 'swarm') === (match.task !== undefined) ? record : null;
      const commit = applied ? await ctx.deps.source.commit(applied.revision).catch(() => null) : null;
      return withRestoredVersion(ctx.deps.state, {
        container: match.container,
        service: match.service,
        stack: applied?.stack ?? '',
        node,
        image: match.image,
        revision: applied?.revision ?? '',
        subject: commit?.subject ?? '',
        author: commit?.author ?? '',
        // A synthetic commit, which a restore makes from an archive's files, is not a git object and has no signature.
        signer:
          commit && !ctx.deps.state.archive.syntheticCommits.get(commit.id)
            ? await identifyCommitSigner(ctx.deps, commit.id)
            : null,
        ...(match.task === undefined ? {} : { task: match.task, swarmNode: match.swarmNode ?? null }),
      });
    }),
  );
}
