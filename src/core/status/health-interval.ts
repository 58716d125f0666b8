// Reads how often Docker checks a container's health. The first check comes after one whole `interval`, unless the
// container is in its `start_period`.
import { asMap } from '../json.ts';
import type { RunningSettings } from '../takeover/settings.ts';

/** Docker's default interval. */
const USUAL_INTERVAL_MS = 30_000;

export interface HealthInterval {
  readonly intervalMs: number;
  readonly startPeriodMs: number;
  readonly isLong: boolean;
}

export function readHealthInterval({ others }: RunningSettings): HealthInterval {
  const healthcheck = asMap(others?.['healthcheck']);
  const readMs = (key: string): number => Number(healthcheck[key] ?? 0) / 1e6;
  const intervalMs = readMs('interval');
  return { intervalMs, startPeriodMs: readMs('start_period'), isLong: intervalMs > USUAL_INTERVAL_MS };
}
