// Asks the engine whether it accepts the stack's new networks, before an old network is removed to make way for them.

import { type ComposeNetwork, parseProject } from '../../../core/compose/project.ts';
import { isDisplacement } from '../../../core/diff/stages.ts';
import { DOCKER_WORDINGS } from '../../../core/docker-wordings.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { toNetworkSpec } from '../../../core/render/network-spec.ts';
import { BRIDGE_NAME } from '../../../core/state/network-claims.ts';
import { hasWording } from '../../../core/wording.ts';
import type { ConvergeRun } from './converge-run.ts';

/** Throws the engine's refusal of a network that the deploy would create. */
export async function probeNewNetworks(run: ConvergeRun): Promise<void> {
  const displaced = run.changes.filter(isDisplacement);
  if (displaced.length === 0) return;
  const { index, resolved } = run.evaluated;
  const { networks } = parseProject((await resolved.model(run.signal)).text);
  const leaving = index.observed.networks.filter(({ id }) => displaced.some((change) => change.id === id));
  const used = new Set(run.desired.services.flatMap((service) => service.networks.map(({ name }) => name)));
  for (const { key, name, external, claims } of run.desired.networks) {
    if (external || !used.has(name) || (index.networksByName.has(name) && !run.recreatedNetworks.has(name))) continue;
    const definition = networks?.[key] ?? {};
    const { [BRIDGE_NAME]: _bridge, ...options } = definition.driver_opts ?? {};
    const isBridgeTaken = index.observed.networks.some(
      (other) => other.claims?.bridge === claims?.bridge && (other.name === name || leaving.includes(other)),
    );
    const copy = isBridgeTaken ? { ...definition, driver_opts: options } : definition;
    // The engine checks the form of the addresses before it finds them taken, and the driver's options only after that.
    const first = await createCopy(run, name, copy);
    const refusal = hasWording(DOCKER_WORDINGS.subnetOverlaps, first?.message ?? '')
      ? await createCopy(run, name, {
          ...copy,
          enable_ipv4: true,
          enable_ipv6: false,
          ipam: { ...copy.ipam, config: [] },
        })
      : first;
    if (refusal)
      throw new Fault('COMPOSE_FAILED', `failed to create network ${name}: ${refusal.message}`, { cause: refusal });
  }
}

/** Returns the engine's refusal, if any. A copy that a crash leaves has the project's label, so a deploy removes it. */
async function createCopy(run: ConvergeRun, original: string, definition: ComposeNetwork): Promise<Fault | null> {
  const { deps, desired, signal } = run;
  const name = `${original}-windlass-probe`;
  const spec = toNetworkSpec(name, definition, { 'com.docker.compose.project': desired.project });
  await deps.engine.removeNetwork(name, signal);
  try {
    await deps.engine.createNetwork(spec, signal);
  } catch (error) {
    if (error instanceof Fault && !signal.aborted && !isEngineUnavailable(error.code)) return error;
    throw error;
  }
  await deps.engine.removeNetwork(name, signal);
  return null;
}
