// What a controller knows only in memory about its own work, for metrics.
import type { DiskReading } from '../operations/nodes/disk-readings.ts';

export interface ControllerActivity {
  /** The stacks that wait for a worker. Those that wait for a retry do not count. */
  readonly queued: number;
  readonly running: number;
  /** Whether the last fetch succeeded. */
  readonly isSourceReachable: boolean;
  readonly disks: readonly DiskReading[];
  readonly nodes: readonly { readonly node: string; readonly isReachable: boolean }[];
}

/** A `reconcile` works on one stack, and a `resync` evaluates all stacks of a node. */
export interface WorkTiming {
  readonly kind: 'reconcile' | 'resync';
  readonly node: string;
  readonly durationMs: number;
}
