// Detects the lifecycle hooks of the Compose specification. The engine knows nothing of them.

import type { DesiredService } from '../state/desired.ts';
import { hasField } from '../state/service-fields.ts';

export const hasPreStopHooks = (service: DesiredService): boolean => hasField(service, /^pre_stop\./);

export const hasComposeHooks = (service: DesiredService): boolean =>
  hasField(service, /^(pre_start|post_start|pre_stop)\./);

/** Such a service must not start unless its hooks have succeeded. Compose runs them only while no replica is running. */
export const hasPreStartHooks = (service: DesiredService): boolean => hasField(service, /^pre_start\./);
