// Finds the reasons why a clone or move must wait, before anything is backed up or stopped.

import { getAt } from '../../../core/json.ts';
import { listMissingExternals } from '../../../core/plan/externals.ts';
import { findMisleadingName } from '../../../core/render/dropped-names.ts';
import type { Clone } from '../../../core/spec/kinds/request.ts';
import { parseDocument } from '../../../core/spec/yaml.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { isUndoneData } from '../../../state/data-generations.ts';
import type { ClonePlan } from '../../../state/records/clone.ts';
import { readArchive, requireArchiveTools } from '../../archive/read-archive.ts';
import type { OperationContext } from '../../context.ts';
import { loadDeployedSubject, loadStackAtRevision } from '../../hooks/load-revision.ts';
import { readCurrentFleet } from '../../source/current-fleet.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import { findTakenVolume } from '../free-target.ts';
import { findRoutedDatabase, findSharedProvider, planIsolation } from '../plan/isolate-copy.ts';
import { rejectAmbiguousPorts } from '../plan/overrides.ts';

export type CloneRequest = Pick<
  Clone,
  'stack' | 'archive' | 'node' | 'vars' | 'ports' | 'integrate' | 'skipIntegration' | 'images' | 'replay' | 'isolated'
> & {
  readonly kind: 'Clone' | 'Move';
  readonly target?: string;
  readonly secrets?: Clone['secrets'];
  readonly leave?: readonly string[];
};

type Transfer = Pick<ClonePlan, 'operation' | 'stack' | 'target' | 'archive' | 'overrides'>;

/** Checks the source, the target's name and the target's node. */
export async function findTransferObstacle(
  ctx: OperationContext,
  { operation, stack, target, archive }: Transfer,
  request: CloneRequest,
): Promise<string | null> {
  const { deps } = ctx;
  if (!ctx.nodeNames.includes(getNodeName(target)))
    return `cannot ${operation} to node ${getNodeName(target)}: it is not in windlass.yaml`;
  const isSameNode = getNodeName(stack) === getNodeName(target);
  if (target === stack) return `cannot ${operation} ${stack} without a new name or node: set \`target\` or \`node\``;
  const owner = await findNameConflict(ctx, target);
  if (owner !== null) return `the name ${target} is already used by ${owner}`;
  const applied = deps.store.applied(stack);
  const source =
    applied ?? (archive === null ? null : (await readArchive(requireArchiveTools(deps).archives, archive)).manifest);
  if (source?.runtime === 'swarm')
    return `cannot ${operation} ${stack}: it is a Swarm stack; back it up and request a restore with --target ${target} instead`;
  if (!applied && (archive === null || operation === 'move'))
    return `stack ${stack} is not deployed${archive === null ? ', and the request names no archive' : ''}${describeNamesakes(ctx, stack)}`;
  if (applied && !isSameNode && archive === null) {
    const why = await findArrivalObstacle(ctx, applied, target, request);
    if (why !== null) return why;
  }
  return applied && findIntegrationObstacle(ctx, applied, target, request);
}

async function findIntegrationObstacle(
  ctx: OperationContext,
  { stack, revision }: Applied,
  target: string,
  request: CloneRequest,
): Promise<string | null> {
  if (request.kind === 'Move') {
    const consumer = await findConsumer(ctx, stack);
    return consumer && `stack ${consumer} integrates ${stack}: remove that integration before the move`;
  }
  // A clone's hooks act on its providers, so they would set the clone's new passwords in the original's database.
  return findSharedProvider({ ...request, target }, (await loadStackAtRevision(ctx, revision, stack)).stack.integrate);
}

/**
 * Finds a port or container name that the target would share with its source. The restore planner would find it only
 * after the backup has been taken.
 */
export async function findSourceConflict(
  ctx: OperationContext,
  { operation, stack, target, overrides }: Transfer,
  signal: AbortSignal,
): Promise<string | null> {
  const { ports } = overrides;
  const applied = ctx.deps.store.applied(stack);
  const isSameNode = getNodeName(stack) === getNodeName(target);
  rejectAmbiguousPorts(
    ports,
    (service) => applied?.desired.services.find(({ name }) => name === service)?.ports.length === 1,
  );
  const running = operation === 'move' || !isSameNode ? null : applied;
  const port = running?.desired.services
    .filter(({ name, replicas }) => replicas > 0 && !Object.hasOwn(ports ?? {}, name))
    .flatMap((service) =>
      service.ports.filter((mapping) => mapping.published > 0).map((mapping) => ({ service, mapping })),
    )[0];
  if (port)
    return `port ${port.mapping.published} of service ${port.service.name} is already published by ${stack}: set other \`ports\` for the clone`;
  const fixed = applied && isSameNode ? await listFixedContainerNames(ctx, applied) : [];
  if (operation === 'move' && fixed[0])
    return `service ${fixed[0].name} has the fixed container_name ${fixed[0].containerName}, which ${stack} still uses until ${target} is ready: remove it from ${stack} first`;
  if (!applied) return null;
  const copy = { ...overrides, stack, target };
  const isolation = operation === 'clone' ? await planIsolation(ctx, copy, null) : undefined;
  // Variables may name another server. The restore planner checks that once the archive exists.
  if (isolation && !overrides.vars) {
    const why = await findRoutedDatabase(ctx, copy, await loadDeployedSubject(ctx, applied, signal));
    if (why !== null) return why;
  }
  const networks = applied.desired.networks.filter(({ name }) => !isolation || isolation.joined[name] === name);
  return findMisleadingName(
    { ...applied.desired, networks },
    fixed.map(({ name }) => name),
  );
}

/**
 * Points out deployed stacks of the same name on other nodes. A name without a node in a request file means the stack
 * on `local`, which its author may not expect.
 */
function describeNamesakes({ deps }: OperationContext, stack: string): string {
  const others = deps.store.allApplied().filter(({ project }) => project === getProjectName(stack));
  return others.length === 0
    ? ''
    : `; to mean ${others.map((other) => other.stack).join(' or ')}, name it so in a new request`;
}

/**
 * Finds a reason why the stack cannot run on the target's node, such as a taken port. The restore planner would find it
 * only after the source has stopped.
 */
async function findArrivalObstacle(
  ctx: OperationContext,
  { stack, desired, revision }: Applied,
  target: string,
  { ports = {}, vars, integrate = {}, skipIntegration = [], isolated }: CloneRequest,
): Promise<string | null> {
  const node = getNodeName(target);
  const volume = await findTakenVolume(ctx, target, desired);
  if (volume !== null) return volume;
  for (const [plug, provider] of Object.entries((await loadStackAtRevision(ctx, revision, stack)).stack.integrate))
    if (integrate[plug] === undefined && !skipIntegration.includes(plug))
      return `${stack} integrates ${provider}, which does not move to node ${node}: create a new request with --integrate ${plug}=A-STACK-THERE or --skip-integration ${plug}`;
  // Variables may change the ports and names.
  if (vars) return null;
  const index = await ctx.forStack(target).observer.observe('known');
  // Only networks are checked here. Missing volumes are left to the storage check.
  const network = listMissingExternals(desired, index, []).find(({ kind }) => kind === 'network');
  // An isolated copy gets a network of its own in place of a missing one.
  if (network && !(await planIsolation(ctx, { stack, target, isolated: isolated === true }, null)))
    return `on node ${node}, ${network.message}`;
  const { containers } = index.observed;
  for (const service of desired.services.filter(({ replicas }) => replicas > 0))
    for (const container of containers) {
      if (container.name === service.containerName) return `container ${container.name} already exists on node ${node}`;
      const taken = service.ports.find((port) =>
        container.ports.some(
          (other) =>
            port.published > 0 &&
            other.published === port.published &&
            other.protocol === port.protocol &&
            (other.hostIp === port.hostIp ||
              [other.hostIp, port.hostIp].some((address) => address === '' || address === '0.0.0.0')),
        ),
      );
      if (taken && !Object.hasOwn(ports, service.name))
        return `port ${taken.published} of service ${service.name} is published by container ${container.name} on node ${node}: free it, or create a new request with --port ${service.name}=PORT`;
    }
  return null;
}

/**
 * Lists the services with a literal `container_name`, which would collide under any stack name. The restore planner checks
 * interpolated names once the archive exists.
 */
async function listFixedContainerNames(ctx: OperationContext, { stack, revision, desired }: Applied) {
  const fixed = desired.services.filter(({ replicas, containerName }) => replicas > 0 && containerName !== null);
  if (fixed.length === 0) return [];
  const { layout, files } = (await loadStackAtRevision(ctx, revision, stack)).stack;
  const texts = layout.kind === 'app' ? [layout.app.template.text] : [];
  for (const path of layout.kind === 'compose' ? layout.files : []) {
    const file = files.find((candidate) => candidate.path === path);
    if (file) texts.push(Buffer.from(await ctx.deps.source.blob(file.oid, MAX_PROJECT_FILE_BYTES)).toString('utf8'));
  }
  const documents = texts.map((text) => parseDocument('compose.yaml', text).parsed?.value);
  return fixed.filter(({ name, containerName }) =>
    documents.some((file) => getAt(file, ['services', name, 'container_name']) === containerName),
  );
}

/**
 * Describes what already uses a stack name, or returns null. Leftover volumes count, since the new stack would mount
 * them. It would not mount those that keep the data of a failed restore.
 */
export async function findNameConflict(ctx: OperationContext, target: string): Promise<string | null> {
  const { store, state } = ctx.deps;
  if (store.applied(target)) return 'a deployed stack';
  if (store.attempt(target)) return 'an unfinished deploy';
  const { observed } = await ctx.forStack(target).observer.observe('known');
  const project = getProjectName(target);
  const container = observed.containers.find((container) => container.project === project);
  if (container) return `container ${container.name}`;
  const volume = observed.volumes.find(
    (candidate) => candidate.project === project && !isUndoneData(state, target, candidate.name),
  );
  return volume ? `volume ${volume.name}` : null;
}

/** Finds a declared or deployed stack that integrates the provider. */
async function findConsumer(ctx: OperationContext, provider: string): Promise<string | null> {
  const uses = (consumer: { readonly integrate: Readonly<Record<string, string>> } | undefined): boolean =>
    consumer !== undefined && Object.values(consumer.integrate).includes(provider);
  const live = await readCurrentFleet(ctx);
  for (const consumer of live?.fleet.stacks.values() ?? []) if (uses(consumer)) return consumer.name;
  for (const { stack, revision } of ctx.deps.store.allApplied())
    if (stack !== provider && uses((await ctx.reader.read(revision)).fleet.stacks.get(stack))) return stack;
  return null;
}
