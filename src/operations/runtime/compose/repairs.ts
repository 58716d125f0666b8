// Repairs the names, networks and limits of existing containers through the Engine API.

import type { Cause, Change } from '../../../core/diff/change.ts';
import { getContainerName } from '../../../core/diff/containers.ts';
import { isDisplacement } from '../../../core/diff/stages.ts';
import { type Endpoint, readEndpoint } from '../../../core/render/endpoint.ts';
import { hasField, readSetting } from '../../../core/state/service-fields.ts';
import type { ConvergeRun } from './converge-run.ts';

/**
 * A network with one of these problems is removed before any container starts, because its name is ambiguous or Compose
 * would reuse it.
 */
const REMOVE_FIRST_CAUSES = new Set<Cause>(['network-duplicate', 'network-altered']);

const ENDPOINT_FIELD = /^(?:(?:external_)?links\.|networks\.(?!.+\.aliases\.\d+$))/;

async function applyRepairs(
  run: ConvergeRun,
  repair: Change['repair'],
  apply: (change: Change, id: string) => Promise<void>,
  filter: (change: Change) => boolean = () => true,
): Promise<void> {
  for (const change of run.changes) {
    if (change.repair !== repair || change.id === null || !filter(change)) continue;
    run.beginChange(change);
    await apply(change, change.id);
  }
}

/** `removed` holds the IDs of the containers that were removed since the diff. */
export async function repairInPlace(run: ConvergeRun, removed: ReadonlySet<string | null>): Promise<void> {
  const { signal } = run;
  const { engine } = run.deps;
  await applyRepairs(run, 'unpause', (_change, id) => engine.unpause(id, signal));
  await freeContainerNames(run, removed);
  await applyRepairs(run, 'rename', (change, id) => engine.rename(id, change.argument, signal));
  await applyRepairs(run, 'disconnect', (change, id) => engine.disconnect(id, change.argument, signal));
  await applyRepairs(run, 'connect', async (change, id) => {
    const endpoint = await loadEndpoint(run, change);
    if (change.cause !== 'disconnected') await engine.disconnect(id, change.argument, signal);
    await engine.connect(id, change.argument, endpoint, signal);
  });
  await applyRepairs(run, 'update', (change, id) => {
    const service = run.getService(change.service);
    return engine.update(id, service.resources, signal, Number(readSetting(service, 'memswap_limit')) || undefined);
  });
  const detachAndRemove = async (_change: Change, network: string): Promise<void> => {
    // A network cannot be removed while containers are attached. The containers that need it are recreated later.
    for (const { id, networks } of run.evaluated.index.containers.get(run.desired.project) ?? [])
      if (!removed.has(id) && networks.some((attached) => attached.id === network))
        await engine.disconnect(id, network, signal);
    await engine.removeNetwork(network, signal);
  };
  await applyRepairs(run, 'remove-network', detachAndRemove, ({ cause }) => REMOVE_FIRST_CAUSES.has(cause));
}

/**
 * Returns the settings with which a container joins a network. The stored service fields may have masked values, so
 * anything beyond aliases is read from the Compose model. Loading the model can cost a Compose call.
 */
async function loadEndpoint(run: ConvergeRun, change: Change): Promise<Endpoint> {
  const { desired, containers } = run;
  const service = run.getService(change.service);
  const [container] = run.listContainersOf([change]);
  const network = desired.networks.find(({ name }) => name === change.argument);
  if (!container || !network || !hasField(service, ENDPOINT_FIELD)) return { aliases: change.aliases };
  const project = await run.evaluated.resolved.project(run.signal);
  const name = getContainerName(desired, service, container.number);
  return readEndpoint(project, { ...container, name }, network.key, containers);
}

export const removeUnusedNetworks = (run: ConvergeRun): Promise<void> =>
  applyRepairs(
    run,
    'remove-network',
    (_change, id) => run.deps.engine.removeNetwork(id, run.signal),
    (change) => !REMOVE_FIRST_CAUSES.has(change.cause) && !isDisplacement(change),
  );

/** Gives a container a temporary name when another container of the same stack needs its current one. */
async function freeContainerNames(run: ConvergeRun, removed: ReadonlySet<string | null>): Promise<void> {
  const { desired } = run;
  const remaining = run.containers.filter((container) => !removed.has(container.id));
  const renamed = new Set<string>();
  for (const change of run.changes) {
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
    run.signal.throwIfAborted();
    renamed.add(holder.id);
    const temporaryName = `${holder.id.slice(0, 12)}_${holder.name}`;
    run.note(
      `renaming ${holder.name}: another container of the stack needs its name (${holder.name} → ${temporaryName})`,
    );
    await run.deps.engine.rename(holder.id, temporaryName, run.signal);
  }
}
