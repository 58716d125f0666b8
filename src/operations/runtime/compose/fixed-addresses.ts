// Gets a fixed address back from another container of the same stack. The engine hands the address of a stopped
// container to any other that it starts, as after a reboot, and so does one Compose call that starts both.
//
// Starting the services with fixed addresses first is not enough, because `depends_on` may demand the opposite order.
// Reconnecting a neighbour would spare it the restart, but a program that has bound to its address, or announced it,
// would then fail in silence.

import { hasComposeHooks } from '../../../core/diff/compose-hooks.ts';
import { Fault } from '../../../core/fault.ts';
import type { DesiredService } from '../../../core/state/desired.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { selectService } from './select-restart.ts';
import { type StopScope, type StopSettings, stopService } from './stop-service.ts';
import { POLL_MS } from './wait.ts';

export const listJoinedIds = ({ detail }: ObservedContainer): readonly string[] =>
  detail?.shares.flatMap(({ what, id }) => (what === 'volumes' ? [] : [id])) ?? [];

const findService = ({ desired }: StopSettings, container?: ObservedContainer): DesiredService | undefined =>
  desired.services.find(({ name }) => name === container?.service);

/**
 * Runs `start`. If a neighbour of the stack has a fixed address that `start` needs, it restarts the neighbour and calls
 * `retry`. Any other holder is left alone, and the error names it.
 */
export async function startAtFixedAddresses(
  scope: StopScope,
  start: () => Promise<void>,
  retry: () => Promise<void> = start,
): Promise<void> {
  const { stopSettings: settings, deps, signal } = scope;
  const holders: unknown[] = [];
  for (let attempt = start; ; attempt = retry)
    try {
      return await attempt();
    } catch (error) {
      if (!settings || !(error instanceof Fault) || error.data['reason'] !== 'address-taken') throw error;
      const isRepeated = holders.includes(error.data['holder']);
      holders.push(error.data['holder']);
      // The holder has left meanwhile.
      if (error.data['holder'] === undefined && !isRepeated) continue;
      const containers = await deps.engine.observeProject(settings.desired.project, signal);
      const holder = containers.find(({ id }) => id === error.data['holder']);
      if (!holder || !isMovable(settings, holder, error)) throw error;
      scope.note?.(`restarting ${holder.name}, which has taken the fixed address ${error.data['address']}`);
      // If the engine could not keep the address from the holder, only a start while the holder is down gets it.
      if (isRepeated) return restartHolder(scope, settings, holder, containers, retry);
      await restartHolder(scope, settings, holder, containers);
      const blocked = findService(
        settings,
        containers.find(({ id }) => id === error.data['container']),
      );
      if (
        blocked?.dependsOn.some(
          ({ service, condition }) => service === holder.service && condition === 'service_healthy',
        )
      )
        await waitWhileStarting(scope, settings, holder);
    }
}

/** A one-shot must not be interrupted, and a container whose own fixed address it is would only take it again. */
function isMovable(settings: StopSettings, holder: ObservedContainer, { data }: Fault): boolean {
  const isIPv6 = (address: unknown): boolean => String(address).includes(':');
  const fixed = holder.detail?.addresses?.[String(data['network'])] ?? [];
  if (fixed.some((address) => isIPv6(address) === isIPv6(data['address']))) return false;
  return holder.state === 'running' && !holder.oneOff && !findService(settings, holder)?.oneShot;
}

/** Restarts the holder and the containers in its namespaces. After a crash in between, a heal finds them stopped. */
async function restartHolder(
  scope: StopScope,
  settings: StopSettings,
  holder: ObservedContainer,
  containers: readonly ObservedContainer[],
  whileStopped?: () => Promise<void>,
): Promise<void> {
  const { engine } = scope.deps;
  const { project, projectDir } = settings.desired;
  const moved = new Set([holder]);
  for (const { id } of moved)
    for (const other of containers)
      if (other.state === 'running' && !other.oneOff && listJoinedIds(other).includes(id)) moved.add(other);
  const hooked = [...moved].filter((container) => {
    const service = findService(settings, container);
    return service && hasComposeHooks(service);
  });
  // Load the model before anything stops, because that can fail.
  const model = hooked.length > 0 ? await settings.model(scope.signal) : null;
  try {
    for (const container of [...moved].reverse()) await stopService(scope, [container], 'interrupt');
    await whileStopped?.();
  } finally {
    // A cancellation must not leave a working service stopped.
    const { signal } = new AbortController();
    for (const container of moved)
      if (model && hooked.includes(container))
        await engine.up(selectService({ project, projectDir, model, signal }, container.service, containers));
      else await engine.start(container.id, signal);
  }
}

async function waitWhileStarting(
  { deps, signal }: StopScope,
  { desired, timeoutMs }: StopSettings,
  { id }: ObservedContainer,
): Promise<void> {
  const untilMs = deps.clock.nowMs() + (timeoutMs ?? deps.settings.timeoutMs);
  while (deps.clock.nowMs() < untilMs) {
    const containers = await deps.engine.observeProject(desired.project, signal);
    if (containers.find((container) => container.id === id)?.health !== 'starting') return;
    await deps.clock.sleep(POLL_MS, signal);
  }
}
