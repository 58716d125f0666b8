// Decides whether a container must be recreated, and why.
import type { DesiredService, Resources } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { listBridgeLinks } from '../state/service-fields.ts';
import { hasFixedMacAddress, listBrokenAttachments } from './attachments.ts';
import type { Cause, FieldChange } from './change.ts';
import { isFinished } from './containers.ts';
import type { ServiceContext } from './context.ts';
import { getExpectedResources, matchesDefinition } from './expected.ts';
import { diffFields } from './fields.ts';
import { findImageChange } from './images.ts';
import { findChangedMounts, findEditedMounts } from './mounts.ts';
import { hasLostLink, hasLostParent, isExternalReplaced } from './namespaces.ts';
import { findChangedMountProvider } from './shared-mounts.ts';

type RecreateReason = { cause: Cause; detail?: string; fields?: readonly FieldChange[] };

export function findRecreateReason(
  context: ServiceContext,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): RecreateReason | null {
  const { index, network: networkDiff, recreated, edited } = context;
  if (!matchesDefinition(context, service, container)) return explainNewDefinition(before, service);
  const touched = findEditedMounts(service, edited);
  if (touched.length > 0) return { cause: 'file-edited', detail: touched.map((mount) => mount.target).join(', ') };
  const imageChange = findImageChange(context, service, container);
  if (imageChange) return imageChange;
  const finished = isFinished(context, service, container, before);
  const links = listBridgeLinks(service);
  const providers = [...service.parents, ...links];
  if (providers.length > 0 && !finished) {
    const parent = providers.find((name) => recreated.has(name));
    if (parent) return { cause: 'parent-recreated', detail: parent };
    const removedParent =
      service.parents.find((name) => hasLostParent(context, container, name)) ??
      links.find((name) => hasLostLink(context, container, name));
    if (removedParent) return { cause: 'parent-gone', detail: removedParent };
  }
  const external = service.strangers?.find((name) => isExternalReplaced(index, container, name));
  if (external && !finished) return { cause: 'stranger-replaced', detail: external };
  const provider = findChangedMountProvider(index, service, container);
  if (provider && !finished) {
    // Release 0.1.0 left such a container as it was, and upgrading Windlass must not recreate it.
    const isFromRelease = context.applied !== null && context.applied.desired.versionlessDigest === undefined;
    if (!isFromRelease) return { cause: 'shared-mounts-changed', detail: provider };
    context.warnings.push(
      `${container.name} still has the old mounts of ${provider}; it is recreated after the stack's next update`,
    );
  }
  const changedNetwork = service.networks.find((network) => networkDiff.changed.has(network.name));
  if (changedNetwork) return { cause: 'network-changed', detail: changedNetwork.name };
  const altered = service.networks.find((network) => networkDiff.altered.has(network.name));
  if (altered && !finished) return { cause: 'network-altered', detail: altered.name };
  const lost = service.networks.find((network) => !networkDiff.idByName.has(network.name));
  if (lost && !finished) return { cause: 'network-missing', detail: lost.name };
  const detached = listBrokenAttachments(context, service, container).find(({ network }) =>
    hasFixedMacAddress(context.desired, service, network.name),
  );
  if (detached && !finished) return { cause: detached.cause, detail: detached.detail };
  const mounted = new Set(container.mounts.filter((mount) => mount.kind === 'volume').map((mount) => mount.name));
  const volume = service.volumes.find((name) => !mounted.has(name));
  if (volume) return { cause: 'volume-missing', detail: volume };
  const detail = container.detail;
  if (detail) {
    const unlimited = findUnremovableLimit(getExpectedResources(context, service, container), detail.resources);
    if (unlimited) return { cause: 'resources-changed', detail: unlimited };
  }
  return context.recreates?.includes(service.name) ? { cause: 'requested' } : null;
}

function explainNewDefinition(before: DesiredService | undefined, service: DesiredService): RecreateReason {
  if (!before) return { cause: 'definition-foreign' };
  const fields = diffFields(before, service);
  if (before.build && service.build && before.build.digest !== service.build.digest)
    return { cause: 'build-changed', detail: service.build.context, fields };
  const files = findChangedMounts(before, service);
  if (fields.length > 0)
    return { cause: 'definition-changed', detail: files.length > 0 ? `and ${files.join(', ')}` : '', fields };
  return files.length > 0 ? { cause: 'content-changed', detail: files.join(', ') } : { cause: 'definition-foreign' };
}

/** The engine can change these limits but cannot unset them, so the container has to be recreated. */
function findUnremovableLimit(want: Resources, have: Resources): string | null {
  if (want.memoryBytes === 0 && have.memoryBytes !== 0) return `memory ${have.memoryBytes} → unlimited`;
  if (want.memoryReservationBytes === 0 && have.memoryReservationBytes !== 0)
    return `memory reservation ${have.memoryReservationBytes} → none`;
  if (want.nanoCpus === 0 && have.nanoCpus !== 0) return `cpus ${have.nanoCpus / 1e9} → unlimited`;
  if (want.cpuset === '' && have.cpuset !== '') return `cpuset ${have.cpuset} → all`;
  if (want.pidsLimit === 0 && have.pidsLimit > 0) return `pids ${have.pidsLimit} → unlimited`;
  if (want.cpuShares === 0 && have.cpuShares !== 0) return `cpu shares ${have.cpuShares} → default`;
  return null;
}
