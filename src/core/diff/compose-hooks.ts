// Detects the lifecycle hooks of the Compose specification. They run only if Compose starts or stops the service.
import type { DesiredService } from '../state/desired.ts';

export const hasComposeHooks = (service: DesiredService): boolean =>
  Object.keys(service.fields).some((path) => /^(pre_start|post_start|pre_stop)\./.test(path));

/** Such a service must not start unless its hooks have succeeded. Compose runs them only while no replica is running. */
export const hasPreStartHooks = (service: DesiredService): boolean =>
  Object.keys(service.fields).some((path) => path.startsWith('pre_start.'));
