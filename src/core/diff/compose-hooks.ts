// Detects the lifecycle hooks of the Compose specification. The engine knows nothing of them.

import type { DesiredService } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';

export const hasPreStopHooks = (service: DesiredService): boolean => hasField(service, /^pre_stop\./);

export const hasComposeHooks = (service: DesiredService): boolean =>
  hasField(service, /^(pre_start|post_start|pre_stop)\./);

/**
 * A service with `pre_start` hooks must not start unless they have succeeded. Compose runs them only while no replica
 * is running.
 */
export const hasPreStartHooks = (service: DesiredService): boolean => hasField(service, /^pre_start\./);
