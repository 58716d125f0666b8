// Detects the lifecycle hooks of the Compose specification. The engine knows nothing of them.

import { COMPOSE_WORDINGS } from '../compose/compose-wordings.ts';
import type { Fault } from '../fault.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';
import { matchWording } from '../wording.ts';

export const hasPreStopHooks = (service: DesiredService): boolean => hasField(service, /^pre_stop\./);

export const hasComposeHooks = (service: DesiredService): boolean =>
  hasField(service, /^(pre_start|post_start|pre_stop)\./);

/**
 * A service with `pre_start` hooks must not start unless they have succeeded. Compose runs them only while no replica
 * is running.
 */
export const hasPreStartHooks = (service: DesiredService): boolean => hasField(service, /^pre_start\./);

/** The name under which the `pre_start` hooks of a service count as a one-shot, whose failure a rollback can get past. */
export const toPreStartName = (service: string): string => `${service}.pre_start`;

export const listPreStartNames = ({ services }: Pick<Desired, 'services'>): readonly string[] =>
  services.filter(hasPreStartHooks).map(({ name }) => toPreStartName(name));

/** Returns the name of the one-shot or of the `pre_start` hooks whose failure the error reports, or null. */
export function findFailedOneShotName({ code, data, message }: Fault): string | null {
  const service = String(data['service']);
  if (code === 'ONE_SHOT_FAILED') return data['isPreStart'] ? toPreStartName(service) : service;
  const [, hooked] = (code === 'COMPOSE_FAILED' && matchWording(COMPOSE_WORDINGS.preStartFailed, message)) || [];
  return hooked === undefined ? null : toPreStartName(hooked);
}
