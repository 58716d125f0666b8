// Finds what a restored stack would collide with on its node: ports, data in use, and containers without a record.

import { isStoredOutsideDocker, isTmpfsVolume } from '../../../core/archive/archived-volumes.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import type { Applied } from '../../../core/state/applied.ts';
import { getNodeName, getProjectName } from '../../../core/state/stack-id.ts';
import { formatAddressedPort } from '../../../core/swarm/addressed-ports.ts';
import type { AddressedPort } from '../../../core/swarm/desired.ts';
import type { RestoreRequest } from '../../../state/records/restore-plan.ts';
import { listQuiescedStacks } from '../../../state/stops.ts';
import type { OperationContext } from '../../context.ts';
import { listNewAddressedPorts } from '../../reconcile/addressed-ports.ts';
import { findQuiescedPortConflict } from '../../reconcile/port-and-name-conflicts.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { listSharedData } from './private-data.ts';
import { findSharedDataConflict } from './shared-data.ts';

/** A stack that a backup has stopped needs its ports again. Throws PORT_TAKEN. */
export function assertQuiescedPortsFree(ctx: OperationContext, evaluated: EvaluatedStack): void {
  const quiesced = listQuiescedStacks(ctx.deps)
    .filter((stack) => getNodeName(stack) === ctx.node.name)
    .flatMap((name) => ctx.deps.store.applied(name) ?? []);
  const conflict = findQuiescedPortConflict(
    evaluated,
    quiesced.map((state) => ({ name: state.stack, resolved: state })),
  );
  if (conflict) throw conflict;
}

/** Returns a reason to wait if the restore would start a second writer on the data of a running stack. */
export async function findSecondWriter(
  ctx: OperationContext,
  request: Pick<RestoreRequest, 'enclosed'>,
  manifest: Manifest,
  { name: target, resolved }: Pick<EvaluatedStack, 'name' | 'resolved'>,
  stopped: readonly Applied[],
  signal: AbortSignal,
): Promise<string | null> {
  // The original stack runs alongside a renamed copy, and the live target runs alongside its first boot.
  const others = [
    ...(target === manifest.stack ? [] : [manifest.stack]),
    ...(manifest.boot.kind === 'double' ? [target] : []),
  ];
  const devices = manifest.volumes
    .filter(
      (volume) =>
        !request.enclosed &&
        !volume.external &&
        volume.payload === null &&
        isStoredOutsideDocker(volume) &&
        !isTmpfsVolume(volume),
    )
    .map(({ name }) => name);
  // An external key gets the restored data too if the same volume is archived under another key.
  const names = manifest.volumes.flatMap(({ name, payload }) => (payload === null ? [] : name));
  const volumes = manifest.volumes.flatMap(({ key, name }) => (names.includes(name) ? key : []));
  const archived = { ...listSharedData(manifest), volumes };
  for (const other of others) {
    if (getNodeName(other) !== ctx.node.name || stopped.some(({ stack }) => stack === other)) continue;
    const services = other === target ? manifest.bootServices : undefined;
    const why = await findSharedDataConflict(ctx, other, resolved, signal, devices, archived, services);
    if (why !== null) return why;
  }
  return null;
}

/** The approvers signed for a safety archive, but only a stack with applied state can be backed up. */
export function findUnrecordedStack(
  { safety }: RestoreRequest,
  { name: target, applied, attempt, index }: EvaluatedStack,
  hasSwarmServices: boolean,
): string | null {
  if (applied || attempt || safety === 'none') return null;
  if (!hasSwarmServices && listProjectContainers(index, getProjectName(target)).length === 0) return null;
  return `cannot take a safety archive of ${target}: it has containers but no stored state; withdraw this request so that it does not run later, and create a new one with --safety none (the current volumes are kept)`;
}

/** A Swarm stack gets back the ports that it had, but neither a request nor a copy may add one with a host address. */
export function findExposedPort(
  { deps }: OperationContext,
  { ports = {}, isolated }: RestoreRequest,
  { resolved, index }: EvaluatedStack,
  isIsolated: boolean,
): string | null {
  const isAdded = ({ service, address }: AddressedPort): boolean =>
    Object.hasOwn(ports, service)
      ? isolated !== undefined || ports[service]!.some((mapping) => mapping.includes(address))
      : isIsolated && isolated === true;
  const port = listNewAddressedPorts(deps, resolved.desired, index.observed).find(isAdded);
  if (!port) return null;
  return `Swarm would publish ${formatAddressedPort(port)}: to accept that, create a new request whose --port for ${port.service} has the form PORT:CONTAINERPORT`;
}
