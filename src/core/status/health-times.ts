// Reads the times of a container's healthcheck. Each is 0 if Docker's default applies.
import { asMap } from '../json.ts';
import type { RunningSettings } from '../takeover/settings.ts';

type HealthTimes = Readonly<Record<'intervalMs' | 'startPeriodMs' | 'timeoutMs', number>>;

export function readHealthTimes({ others }: RunningSettings): HealthTimes {
  const healthcheck = asMap(others?.['healthcheck']);
  const readMs = (key: string): number => Number(healthcheck[key] ?? 0) / 1e6;
  return { intervalMs: readMs('interval'), startPeriodMs: readMs('start_period'), timeoutMs: readMs('timeout') };
}
