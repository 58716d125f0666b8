// Sends the changes of a diff to the Swarm. Everything that can fail without harm comes first, and only the services
// that the diff names are sent.

import type { Change } from '../../../core/diff/change.ts';
import { Fault } from '../../../core/fault.ts';
import { formatActivity } from '../../../core/plan/format.ts';
import type { ImagePin } from '../../../core/state/image-pin.ts';
import { fitToApi } from '../../../core/swarm/api-fields.ts';
import { isPredefinedNetwork, withNetworkNames } from '../../../core/swarm/compare-specs.ts';
import { findPinnedNode, listConstraints } from '../../../core/swarm/constraints.ts';
import type { DesiredSwarm } from '../../../core/swarm/desired.ts';
import { formatMissingNetwork } from '../../../core/swarm/diff-networks.ts';
import { keepEqualConfigs, withFileIds } from '../../../core/swarm/files.ts';
import {
  describeHalt,
  type HaltCode,
  hasStatusOf,
  isPaused,
  isRolledBack,
} from '../../../core/swarm/halted-updates.ts';
import { runsImage } from '../../../core/swarm/images.ts';
import { keepPortOrder, mustStopForPorts } from '../../../core/swarm/ingress-ports.ts';
import type { Transition } from '../../../core/swarm/leaving-writers.ts';
import type { ObservedSwarm, ServiceSpec, SwarmService } from '../../../core/swarm/objects.ts';
import { getPlatforms, type Platform, withPlatforms } from '../../../core/swarm/platforms.ts';
import { listReplicas } from '../../../core/swarm/replicas.ts';
import { flattenTaskSpec, OWNER_LABEL } from '../../../core/swarm/spec-fields.ts';
import { listLiveTasks } from '../../../core/swarm/stack-objects.ts';
import { withConstraints } from '../../../core/swarm/stopped.ts';
import { attempts } from '../../../state/attempts.ts';
import type { Dependencies } from '../../dependencies.ts';
import { isAttemptOf } from '../../images/stack-images.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { findForbiddenChange } from '../forbidden-changes.ts';
import type { RunContext } from '../stack-runtime.ts';
import { changeIngressPorts } from './change-ports.ts';
import { createFiles } from './files.ts';
import { assertWritersReachable, stopLeavingWriters } from './leaving-writers.ts';
import { RegistryImages } from './registry-images.ts';
import { waitForRemovedTasks } from './remove.ts';
import { recordSentUpdate } from './sent-updates.ts';
import { updateService } from './update-service.ts';
import { applyVolumeOwners } from './volume-owners.ts';

export async function applyChanges(deps: Dependencies, stack: EvaluatedStack, ctx: RunContext): Promise<void> {
  const { swarm } = deps;
  const { signal } = ctx;
  const { desired } = stack.resolved;
  const { changes } = stack.diff;
  const fault = findForbiddenChange(stack);
  if (fault) throw fault;
  const model = (await (stack.resolved.unpinned ?? stack.resolved).model(signal)).swarm;
  if (!desired.swarm || !model) throw new Error(`stack ${stack.name} was not resolved for Swarm`);
  // A pre hook may have scaled a service or created a network since the stack was evaluated.
  const observed = await swarm.observe(signal);
  const findLive = ({ id }: Change): SwarmService | undefined => observed.services.find(({ ID }) => ID === id);
  const beginChange = (change: Change): void => {
    signal.throwIfAborted();
    ctx.note(formatActivity(change));
  };
  assertNotHalted(deps, stack, observed);

  const sent = changes.filter(({ repair }) => repair !== 'remove');
  const removals = changes.filter(({ repair }) => repair === 'remove' || repair === 'recreate');
  const transition: Transition = {
    project: desired.project,
    sent: sent.flatMap(({ service }) => model.services.get(service) ?? []),
    declared: [...model.services.values()],
    removed: removals.flatMap(({ id }) => id ?? []),
  };
  assertWritersReachable(observed, transition);

  const fileIds = await createFiles(swarm, desired.swarm, model.contents, observed, signal);
  await createNetworks(deps, desired.swarm, observed, ctx);
  const specs = new Map<Change, ServiceSpec>();
  const registry = new RegistryImages(swarm, signal, (line) => ctx.note(line));
  for (const change of sent) {
    const declared = model.services.get(change.service);
    if (!declared) throw new Error(`the resolved stack has no service ${change.service}`);
    const live = findLive(change)?.Spec;
    const { Labels, TaskTemplate, ...rest } = withFileIds(
      keepEqualConfigs(fitToApi(declared, observed).spec, live, desired.swarm, observed),
      fileIds,
    );
    const Image = await selectImage(registry, declared, live, stack.images.pins[change.service]);
    const spec = {
      ...rest,
      Labels: { ...Labels, [OWNER_LABEL]: desired.projectDir },
      TaskTemplate: { ...TaskTemplate, ContainerSpec: { ...TaskTemplate.ContainerSpec, Image } },
    };
    specs.set(change, withPlatforms(spec, await selectPlatforms(registry, spec, live, observed)));
  }
  await applyVolumeOwners(deps, desired, [...specs.values()], observed, signal);

  for (const change of removals) {
    if (change.id === null) continue;
    beginChange(change);
    await swarm.removeService(change.id, signal);
  }
  // An interrupted deploy may have removed a service too.
  await waitForRemovedTasks(deps, desired.project, signal);
  const updates = sent.filter((change) => !removals.includes(change) && change.cause !== 'update-paused');
  await stopLeavingWriters(deps, observed, transition, updates, ctx);

  // Updates come first, because they may release a port that a new service publishes.
  const creations: [Change, ServiceSpec][] = [];
  let pauseFault: Fault | undefined;
  for (const [change, spec] of specs) {
    const live = change.repair === 'recreate' ? undefined : findLive(change);
    if (!live) {
      creations.push([change, spec]);
      continue;
    }
    if (change.cause === 'update-paused' && mustStayPaused(deps, stack, observed, live)) {
      pauseFault ??= createHaltFault(deps, observed, live, change.service, 'UPDATE_PAUSED');
      continue;
    }
    beginChange(change);
    if (change.cause === 'update-paused') attempts(deps.store, stack.name).countContinuation(change.service);
    // Swarm rolls a failed update back to the spec before it, which must keep the service with its data too.
    if (pinsInPlace(spec, live, observed) && !hasSameTasks(spec, live.Spec, observed))
      await updateService(swarm, live, ({ Spec }) => withConstraints(Spec, listConstraints(spec)), signal);
    if (mustStopForPorts(spec, live.Spec)) await changeIngressPorts(deps, stack.name, live, spec, ctx);
    const edit = (service: SwarmService): ServiceSpec => {
      recordSentUpdate(deps, stack, change.service, service);
      return keepTasks(keepPortOrder(spec, service.Spec), service.Spec, observed, change.repair === 'start');
    };
    await updateService(swarm, live, edit, signal);
  }
  for (const [change, spec] of creations) {
    if (change.repair !== 'recreate') beginChange(change);
    await swarm.createService(spec, signal);
  }
  if (pauseFault) throw pauseFault;
}

/**
 * Whether the spec newly ties a service with mounts to the node on which it runs. Those constraints alone replace no
 * task, so a deploy that is interrupted after sending them leaves only the rest of the update to do.
 */
function pinsInPlace(spec: ServiceSpec, live: SwarmService, observed: ObservedSwarm): boolean {
  const { Mode, TaskTemplate } = live.Spec;
  if (!Mode?.Replicated || !TaskTemplate.ContainerSpec.Mounts?.length) return false;
  if (findPinnedNode(observed.nodes, listConstraints(live.Spec))) return false;
  const node = findPinnedNode(observed.nodes, listConstraints(spec));
  const tasks = listLiveTasks(observed, live);
  return node !== null && tasks.length > 0 && tasks.every(({ NodeID }) => NodeID === node.ID);
}

/**
 * Whether a service update that Swarm has paused must stay paused. Resuming it while its tasks still fail takes another
 * healthy replica down, so a commit that changes other services must not do that. A retry of the same desired state
 * may: either the operator asked for it, or the new tasks have stayed up.
 */
function mustStayPaused(
  { store, clock }: Dependencies,
  stack: EvaluatedStack,
  observed: ObservedSwarm,
  service: SwarmService,
): boolean {
  const isRetry = (store.attempt(stack.name)?.count ?? 1) > 1;
  const replicas = listReplicas(observed, service, clock.nowMs());
  return !isRetry && replicas.some(({ state }) => !['outdated', 'running', 'completed'].includes(state));
}

const createHaltFault = (
  { redact }: Dependencies,
  observed: ObservedSwarm,
  service: SwarmService,
  key: string,
  code: HaltCode,
): Fault => new Fault(code, redact(describeHalt(observed, service, key, code).message), { data: { service: key } });

/**
 * Throws if Swarm has paused or rolled back an update that this deploy sent earlier. After a crash or a timeout of the
 * deploy, nothing may have reported that yet.
 */
function assertNotHalted(deps: Dependencies, stack: EvaluatedStack, observed: ObservedSwarm): void {
  const attempt = deps.store.attempt(stack.name);
  if (!isAttemptOf(attempt, stack)) return;
  for (const { id, service: key, cause } of stack.diff.changes) {
    const service = observed.services.find(({ ID }) => ID === id);
    const sent = attempt?.sentUpdates?.[key];
    if (!service || !hasStatusOf(service, sent)) continue;
    if (!isRolledBack(service, sent) && !(isPaused(service) && cause === 'update-paused')) continue;
    const code = isRolledBack(service, sent) ? 'UPDATE_ROLLED_BACK' : 'UPDATE_PAUSED';
    throw createHaltFault(deps, observed, service, key, code);
  }
}

async function createNetworks(
  { swarm }: Dependencies,
  { networks }: DesiredSwarm,
  observed: ObservedSwarm,
  ctx: RunContext,
): Promise<void> {
  const missing = networks.filter(
    ({ spec }) => !isPredefinedNetwork(spec.Name) && !observed.networks.some(({ Name }) => Name === spec.Name),
  );
  const external = missing.find(({ isExternal }) => isExternal);
  if (external) throw new Fault('ENGINE_REFUSED', formatMissingNetwork(external.spec.Name));
  for (const { spec } of missing) {
    ctx.note(`creating network ${spec.Name}`);
    await swarm.createNetwork(spec, ctx.signal);
  }
}

/** Appends the registry's digest to a new tag, so that all nodes and all later tasks run the same image. */
async function selectImage(
  registry: RegistryImages,
  declared: ServiceSpec,
  live: ServiceSpec | undefined,
  pin: ImagePin | undefined,
): Promise<string> {
  const image = declared.TaskTemplate.ContainerSpec.Image;
  const running = live?.TaskTemplate.ContainerSpec.Image;
  if (image.includes('@')) return running && runsImage(running, image, undefined) ? running : image;
  if (running && runsImage(running, image, pin)) return running;
  return pin ? `${image}@${pin.id}` : registry.pinTag(image);
}

/**
 * Returns the platforms (OS and CPU) to which Swarm limits the service's tasks. A running service without that limit
 * gets it only when its tasks are replaced anyway.
 */
async function selectPlatforms(
  registry: RegistryImages,
  spec: ServiceSpec,
  live: ServiceSpec | undefined,
  observed: ObservedSwarm,
): Promise<readonly Platform[]> {
  const { Image } = spec.TaskTemplate.ContainerSpec;
  if (live?.TaskTemplate.ContainerSpec.Image === Image) {
    const platforms = getPlatforms(live);
    if (platforms.length > 0 || hasSameTasks(spec, live, observed)) return platforms;
  }
  // Without a digest, each node runs what its own tag points to.
  return Image.includes('@') ? registry.readPlatforms(Image) : [];
}

function hasSameTasks(spec: ServiceSpec, live: ServiceSpec, observed: ObservedSwarm): boolean {
  const describe = ({ TaskTemplate: { Placement: _placement, ...template } }: ServiceSpec): string =>
    JSON.stringify([...flattenTaskSpec(template)].sort());
  return describe(spec) === describe(withNetworkNames(live, spec, observed));
}

/**
 * Reuses the live task template if the new one means the same. Swarm replaces the tasks for any difference in their
 * template, even for another order or an explicit default.
 */
function keepTasks(spec: ServiceSpec, live: ServiceSpec, observed: ObservedSwarm, isForced: boolean): ServiceSpec {
  const { Placement = {} } = spec.TaskTemplate;
  const ForceUpdate = (live.TaskTemplate.ForceUpdate ?? 0) + (isForced ? 1 : 0);
  const template = hasSameTasks(spec, live, observed) ? { ...live.TaskTemplate, Placement } : spec.TaskTemplate;
  return { ...spec, TaskTemplate: { ...template, ForceUpdate } };
}
