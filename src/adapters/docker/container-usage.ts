// Measures the CPU and memory that a container uses.
import { readAtMost } from '../../core/async/read-at-most.ts';
import { asFault } from '../../core/fault.ts';
import { parseJsonMap } from '../../core/json.ts';
import type { ContainerUsage } from '../../ports/container-engine.ts';
import { type ApiClient, toAbortFault } from './api/client.ts';
import { containerPath } from './state-reader.ts';

interface CpuSample {
  readonly cpu_usage?: { readonly total_usage?: number };
  /** The time of all cores together. */
  readonly system_cpu_usage?: number;
  readonly online_cpus?: number;
}

export interface ApiStats {
  readonly cpu_stats?: CpuSample;
  readonly precpu_stats?: CpuSample;
  readonly memory_stats?: {
    readonly usage?: number;
    readonly limit?: number;
    /** The names are those of cgroup v1 and v2. */
    readonly stats?: { readonly total_inactive_file?: number; readonly inactive_file?: number };
  };
}

const MAX_STATS_BYTES = 1024 * 1024;

/**
 * Reads one sample of a container's CPU and memory use. It uses `stream` to get a connection of its own, because
 * ordinary requests share a few connections, and reconciling must not have to wait for one.
 */
export async function readUsage(client: ApiClient, id: string, signal?: AbortSignal): Promise<ContainerUsage | null> {
  const request = { method: 'GET', path: containerPath(id, '/stats'), query: { stream: false }, signal } as const;
  try {
    const body = await readAtMost(await client.stream(request), MAX_STATS_BYTES);
    const stats = body && parseJsonMap(body.toString());
    return stats && computeUsage(stats);
  } catch (error) {
    const fault = signal?.aborted ? toAbortFault(signal) : asFault(error, 'ENGINE_UNREACHABLE');
    if (fault.data['status'] === 404 || fault.data['status'] === 409) return null;
    throw fault;
  }
}

/** The engine sends empty samples for a container that is not running. */
export function computeUsage({
  cpu_stats: now,
  precpu_stats: before,
  memory_stats: memory,
}: ApiStats): ContainerUsage | null {
  if (!now?.system_cpu_usage || !before?.system_cpu_usage) return null;
  const used = (now.cpu_usage?.total_usage ?? 0) - (before.cpu_usage?.total_usage ?? 0);
  const elapsed = now.system_cpu_usage - before.system_cpu_usage;
  const cache = memory?.stats?.total_inactive_file ?? memory?.stats?.inactive_file ?? 0;
  return {
    cpuPercent: used > 0 && elapsed > 0 ? (used / elapsed) * (now.online_cpus ?? 1) * 100 : 0,
    memoryBytes: memory?.usage === undefined ? null : memory.usage - (cache < memory.usage ? cache : 0),
    memoryLimitBytes: memory?.limit ?? null,
  };
}
