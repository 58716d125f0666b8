// Validates and parses `heartbeat` in windlass.yaml.
import { omitUndefined } from '../../core/json.ts';
import type { Diagnostic, Place } from '../../core/spec/diagnostic.ts';
import type { Controller } from '../../core/spec/kinds/controller.ts';
import type { DependencyOptions } from '../options.ts';
import { parseOptionalDuration } from './duration.ts';
import { resolvePaths } from './paths.ts';

const INTERVAL_MS = 30_000;
const MIN_INTERVAL_MS = 1_000;
const MAX_INTERVAL_MS = 24 * 60 * 60_000;

export function parseHeartbeat(config: Controller | null): Pick<DependencyOptions, 'heartbeat'> {
  if (!config?.heartbeat) return {};
  const { url, urlFile, caFile, interval } = config.heartbeat;
  const intervalMs = parseOptionalDuration(interval) ?? INTERVAL_MS;
  return { heartbeat: { ...omitUndefined({ url }), ...resolvePaths({ urlFile, caFile }), intervalMs } };
}

/** Reports what the schema cannot. */
export function checkHeartbeat({ heartbeat }: Controller, place: (path: readonly string[]) => Place): Diagnostic[] {
  if (!heartbeat) return [];
  const report = (path: readonly string[], problem: string, help: string): Diagnostic[] => [
    { severity: 'error', code: 'SPEC_INVALID', summary: `\`${path.join('.')}\` ${problem}`, help, place: place(path) },
  ];
  if ((heartbeat.url === undefined) === (heartbeat.urlFile === undefined))
    return report(['heartbeat'], 'needs exactly one URL', 'set `url`, or `urlFile` if the URL is a secret');
  const intervalMs = parseOptionalDuration(heartbeat.interval) ?? INTERVAL_MS;
  if (intervalMs < MIN_INTERVAL_MS || intervalMs > MAX_INTERVAL_MS)
    return report(['heartbeat', 'interval'], 'is not between 1s and 24h', "use half of the monitor's period");
  return [];
}
