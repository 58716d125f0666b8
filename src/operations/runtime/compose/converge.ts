// Applies the changes of a diff to the engine, each with the smallest call that repairs it.
// Obstacles are removed first, then Compose creates containers, and then stopped containers are started.

import { CAUSES, type Cause, type Change } from '../../../core/diff/change.ts';
import {
  getContainerName,
  hasComposeHooks,
  listAnonymousMounts,
  listProjectContainers,
} from '../../../core/diff/containers.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../reconcile/evaluated-stack.ts';
import { findForbiddenChange } from '../forbidden-changes.ts';
import type { RunContext } from '../stack-runtime.ts';

/** The causes that Compose cannot detect, and that therefore need `--force-recreate`. */
const FORCE_RECREATE_CAUSES = new Set<Cause>([
  'network-changed',
  'file-edited',
  'parent-gone',
  'stranger-replaced',
  'resources-changed',
  'volume-missing',
  'network-missing',
  'network-altered',
]);
/**
 * These networks are removed before any container starts, because their name is ambiguous or Compose would reuse them.
 */
const REMOVE_FIRST_CAUSES = new Set<Cause>(['network-duplicate', 'network-altered']);
/** The causes that affect one container. In a service with several replicas, only that one is recreated. */
const SINGLE_REPLICA_CAUSES = new Set<Cause>(['resources-changed', 'volume-missing']);

function assertChangesAllowed(evaluated: EvaluatedStack): void {
  const fault = findForbiddenChange(evaluated);
  if (fault) throw fault;
}

export async function converge(deps: Dependencies, evaluated: EvaluatedStack, ctx: RunContext): Promise<void> {
  assertChangesAllowed(evaluated);
  const { engine } = deps;
  const { desired } = evaluated.resolved;
  const { changes } = evaluated.diff;
  const { signal } = ctx;
  const logChange = (change: Change): void =>
    ctx.note(`${change.repair} ${change.name}: ${CAUSES[change.cause]}${change.detail ? ` (${change.detail})` : ''}`);
  const applyRepairs = async (
    repair: Change['repair'],
    apply: (change: Change, id: string) => Promise<void>,
    filter: (change: Change) => boolean = () => true,
  ): Promise<void> => {
    for (const change of changes) {
      if (change.repair !== repair || change.id === null || !filter(change)) continue;
      signal.throwIfAborted();
      logChange(change);
      await apply(change, change.id);
    }
  };

  const hooked = new Set(desired.services.filter(hasComposeHooks).map((service) => service.name));
  const needsComposeScaleDown = ({ repair, cause, service }: Change): boolean =>
    repair === 'remove' && cause === 'scaled-down' && hooked.has(service);
  await applyRepairs(
    'remove',
    (_change, id) => engine.remove(id, signal),
    (change) => !needsComposeScaleDown(change),
  );
  await applyRepairs('unpause', (_change, id) => engine.unpause(id, signal));
  await freeContainerNames(deps, evaluated, ctx);
  await applyRepairs('rename', (change, id) => engine.rename(id, change.argument, signal));
  await applyRepairs('disconnect', (change, id) => engine.disconnect(id, change.argument, signal));
  await applyRepairs('connect', async (change, id) => {
    if (change.cause === 'alias-lost') await engine.disconnect(id, change.argument, signal);
    await engine.connect(id, change.argument, change.aliases, signal);
  });
  await applyRepairs('update', (change, id) => {
    const service = desired.services.find((candidate) => candidate.name === change.service);
    if (!service) throw new Error(`the desired state has no service ${change.service}`);
    return engine.update(id, service.resources, signal);
  });
  for (const change of changes) {
    if (change.repair !== 'remove-network' || !REMOVE_FIRST_CAUSES.has(change.cause) || !change.id) continue;
    logChange(change);
    // A network cannot be removed while containers are attached. The containers that need it are recreated below.
    for (const { id, networks } of evaluated.index.containers.get(desired.project) ?? [])
      if (networks.some((network) => network.id === change.id)) await engine.disconnect(id, change.id, signal);
    await engine.removeNetwork(change.id, signal);
  }

  const { services, forced, first } = await prepareComposeUp(
    evaluated,
    ctx,
    (id) => engine.remove(id, signal),
    logChange,
  );
  const buildUpInput = async (): Promise<BaseUpInput> => {
    const model = await evaluated.resolved.model(signal);
    return { project: desired.project, projectDir: desired.projectDir, model, signal, note: ctx.note };
  };
  // Only Compose can run `pre_stop` hooks. When scaling down, it removes the containers with the highest numbers.
  for (const change of changes.filter(needsComposeScaleDown)) {
    logChange(change);
    services.add(change.service);
  }
  const { dependents, awaited } = findRestartDependents(evaluated, new Set([...services, ...forced]));
  if (services.size + forced.size > 0) {
    const up = await buildUpInput();
    await applyVolumeOwners(deps, evaluated, new Set([...services, ...forced]), up);
    // Stop dependents first, as Compose does. After a crash, the next diff then finds them stopped and starts them.
    for (const change of dependents) {
      signal.throwIfAborted();
      logChange(change);
      if (hooked.has(change.service)) await engine.stopServices({ ...up, services: [change.service] });
      else if (change.id) await engine.stop(change.id, signal);
    }
    const unforced = new Set([...services].filter((name) => !forced.has(name)));
    for (const name of [...dependents.map((change) => change.service), ...awaited]) unforced.add(name);
    if (first.length > 0) await engine.up({ ...up, services: first, forceRecreate: false });
    if (forced.size > 0) await engine.up({ ...up, services: [...forced], forceRecreate: true });
    if (unforced.size > 0) await engine.up({ ...up, services: [...unforced], forceRecreate: false });
  }
  await applyRepairs('start', async (change, id) => {
    if (services.has(change.service) || forced.has(change.service)) return;
    await engine.start(id, signal);
  });
  const restarted = new Set<string>();
  for (const change of changes) {
    if (change.repair !== 'restart' || !change.id || dependents.includes(change) || restarted.has(change.service))
      continue;
    signal.throwIfAborted();
    logChange(change);
    if (hooked.has(change.service)) {
      restarted.add(change.service);
      const up = { ...(await buildUpInput()), services: [change.service] };
      await engine.stopServices(up);
      await engine.up({ ...up, forceRecreate: false });
    } else await engine.restart(change.id, signal);
  }
  await applyRepairs('signal', (change, id) => engine.kill(id, change.argument, signal));
  await applyRepairs('remove-network', async (change, id) => {
    if (!REMOVE_FIRST_CAUSES.has(change.cause)) await engine.removeNetwork(id, signal);
  });
}

async function prepareComposeUp(
  evaluated: EvaluatedStack,
  ctx: RunContext,
  remove: (id: string) => Promise<void>,
  logChange: (change: Change) => void,
): Promise<{ services: Set<string>; forced: Set<string>; first: readonly string[] }> {
  const services = new Set<string>();
  const forced = new Set<string>();
  const byName = new Map(evaluated.resolved.desired.services.map((service) => [service.name, service]));
  for (const change of evaluated.diff.changes) {
    const service = byName.get(change.service);
    // Only Compose can run `post_start` hooks.
    if (change.repair === 'start' && service && hasComposeHooks(service)) services.add(change.service);
    if (change.repair !== 'create' && change.repair !== 'recreate') continue;
    logChange(change);
    const hasReplicas = (byName.get(change.service)?.replicas ?? 1) > 1;
    if (change.repair === 'recreate' && FORCE_RECREATE_CAUSES.has(change.cause)) {
      if (
        hasReplicas &&
        SINGLE_REPLICA_CAUSES.has(change.cause) &&
        change.id &&
        !hasAnonymousVolume(evaluated, change.id)
      ) {
        ctx.signal.throwIfAborted();
        await remove(change.id);
        services.add(change.service);
      } else forced.add(change.service);
    } else services.add(change.service);
  }
  for (const name of listOrderedStarts(evaluated, byName)) services.add(name);
  // A new container can only join the namespaces of a running one.
  const first = new Set<string>();
  for (const name of [...services, ...forced])
    for (const parent of byName.get(name)?.parents ?? [])
      if (evaluated.diff.changes.some((change) => change.service === parent && change.repair === 'start'))
        first.add(parent);
  for (const name of first) services.add(name);
  // The config hash includes the parent container's ID, so Compose recreates the service unforced, after its parent.
  for (const name of forced) {
    const follows = byName
      .get(name)
      ?.parents.some(
        (parent) => byName.get(parent)?.replicas === 1 && services.has(parent) && isCreated(evaluated, parent),
      );
    if (follows && forced.delete(name)) services.add(name);
  }
  return { services, forced, first: [...first].filter((name) => !forced.has(name)) };
}

/** An anonymous volume is carried over only when Compose itself replaces the container. */
const hasAnonymousVolume = ({ index, resolved: { desired } }: EvaluatedStack, id: string): boolean =>
  listProjectContainers(index, desired.project).some(
    (container) => container.id === id && listAnonymousMounts(container).length > 0,
  );

/**
 * Lists the stopped services that must start in dependency order. Compose starts them, because it can wait for health
 * and completion.
 */
function listOrderedStarts(evaluated: EvaluatedStack, byName: ReadonlyMap<string, DesiredService>): string[] {
  const pending = new Set(
    evaluated.diff.changes
      .filter((change) => change.repair === 'start' || change.repair === 'create' || change.repair === 'recreate')
      .map((change) => change.service),
  );
  const starting = evaluated.diff.changes.filter((change) => change.repair === 'start').map((change) => change.service);
  const waiting = starting.filter((name) => byName.get(name)?.dependsOn.some((rule) => pending.has(rule.service)));
  const needed = waiting.flatMap((name) => byName.get(name)?.dependsOn.map((rule) => rule.service) ?? []);
  return [...new Set([...waiting, ...needed.filter((name) => starting.includes(name))])];
}

const isCreated = (evaluated: EvaluatedStack, service: string): boolean =>
  evaluated.diff.changes.some(
    (change) => change.service === service && (change.repair === 'create' || change.repair === 'recreate'),
  );

/** Finds the services that must restart because Compose updates one of their dependencies, and those dependencies. */
function findRestartDependents(
  { diff, resolved }: EvaluatedStack,
  updated: ReadonlySet<string>,
): { dependents: readonly Change[]; awaited: ReadonlySet<string> } {
  const awaited = new Set<string>();
  const dependents = diff.changes.filter((change) => {
    if (change.cause !== 'dependency-anew') return false;
    const service = resolved.desired.services.find((candidate) => candidate.name === change.service);
    const rules = service?.dependsOn.filter((rule) => rule.restart && updated.has(rule.service)) ?? [];
    for (const rule of rules) awaited.add(rule.service);
    return rules.length > 0;
  });
  return { dependents, awaited };
}

/** Gives a container a temporary name when another container of the same stack needs its current one. */
async function freeContainerNames(deps: Dependencies, evaluated: EvaluatedStack, ctx: RunContext): Promise<void> {
  const { desired } = evaluated.resolved;
  const { changes } = evaluated.diff;
  const removed = new Set(changes.filter((change) => change.repair === 'remove').map((change) => change.id));
  const remaining = listProjectContainers(evaluated.index, desired.project).filter(
    (container) => !removed.has(container.id),
  );
  const renamed = new Set<string>();
  for (const change of changes) {
    const service = desired.services.find((candidate) => candidate.name === change.service);
    const changed = remaining.find((container) => container.id === change.id);
    const wanted =
      change.repair === 'rename'
        ? change.argument
        : change.repair === 'recreate' && service && changed
          ? getContainerName(desired, service, changed.number)
          : change.repair === 'create'
            ? change.name
            : null;
    const holder = remaining.find(
      (container) => container.name === wanted && container.id !== change.id && !renamed.has(container.id),
    );
    if (!holder) continue;
    ctx.signal.throwIfAborted();
    renamed.add(holder.id);
    const temporaryName = `${holder.id.slice(0, 12)}_${holder.name}`;
    ctx.note(
      `rename ${holder.name}: another container of the stack needs its name (${holder.name} → ${temporaryName})`,
    );
    await deps.engine.rename(holder.id, temporaryName, ctx.signal);
  }
}

type BaseUpInput = Omit<Parameters<Dependencies['engine']['up']>[0], 'services' | 'forceRecreate'>;

/** Applies the declared owner and mode to each volume once, before its first use. */
async function applyVolumeOwners(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  services: ReadonlySet<string>,
  up: BaseUpInput,
): Promise<void> {
  const { state, engine } = deps;
  const { desired } = evaluated.resolved;
  for (const owner of desired.owners) {
    const users = desired.services.filter((service) => service.volumes.includes(owner.volume));
    const user = users.find((service) => services.has(service.name));
    // A new volume with the name of a purged one needs its owner set again.
    if (!evaluated.index.volumes.has(owner.volume)) state.volume.owners.delete(owner.volume);
    if (!user || state.volume.owners.get(owner.volume) !== null) continue;
    await engine.up({ ...up, services: [user.name], forceRecreate: false, noStart: true });
    await engine.chownVolume(owner.volume, owner, user.image, up.signal);
    state.volume.owners.put(owner.volume, { mode: owner.mode, uid: owner.uid, gid: owner.gid });
  }
}
