// Selects, names and classifies the containers of a project.

import { isSameDefinition } from '../render/desired-digest.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { readSetting } from '../state/service-fields.ts';
import type { DiffInput } from './context.ts';
import type { ObservedIndex } from './observed-index.ts';

export const RUNNING = new Set(['running', 'restarting', 'paused']);

/** False for a one-off run, and for a container that is being removed. */
export const isServiceContainer = ({ oneOff, state }: ObservedContainer): boolean => !oneOff && state !== 'removing';

/** Lists the containers of a project, except one-off runs and containers that are being removed. */
export function listProjectContainers(index: ObservedIndex, project: string): readonly ObservedContainer[] {
  return (index.containers.get(project) ?? []).filter(isServiceContainer);
}

/** Lists the targets of anonymous volumes, which come from `- /path` in the Compose file or VOLUME in the image. */
export const listAnonymousMounts = ({ mounts }: ObservedContainer): readonly string[] =>
  mounts.filter(({ kind, name }) => kind === 'volume' && /^[0-9a-f]{64}$/.test(name)).map((mount) => mount.destination);

export const identifyContainer = (container: ObservedContainer) => ({
  service: container.service,
  id: container.id,
  name: container.name,
});

export function getContainerName(desired: Desired, service: DesiredService, number: number): string {
  return service.containerName ?? `${desired.project}-${service.name}-${number}`;
}

/** Whether a one-shot service, or a sidecar that exits by itself, has completed. The first matching rule decides. */
export function isFinished(
  context: Pick<DiffInput, 'applied'>,
  service: DesiredService,
  container: ObservedContainer,
  before: DesiredService | undefined,
): boolean {
  if (container.state !== 'exited' || container.exitCode !== 0) return false;
  if (!/^(no|on-failure)/.test(service.resources.restart)) return false;
  if (service.oneShot !== null) return service.oneShot;
  if (isSameDefinition(before, service) && context.applied?.roles[service.name] === 'completed') return true;
  if (container.stoppedByHand) return false;
  // With `restart: no`, a clean exit counts as completion, because starting the container could repeat a job. It may
  // also be a server that a reboot stopped, which the health check reports.
  if (readSetting(service, 'restart') === 'no') return true;
  // Without other evidence, a clean exit counts as completion unless the service was running after the last deploy.
  return context.applied?.roles[service.name] !== 'running';
}
