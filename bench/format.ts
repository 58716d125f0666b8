// One line of text for each kind of result.
import type { MemoryRow } from './memory.ts';
import type { TransferRow } from './restic-replica.ts';
import type { Row } from './rig.ts';
import type { LossRow } from './rollout.ts';
import type { SoakRow } from './soak.ts';
import type { TrafficRow } from './traffic/traffic.ts';

export type AnyRow = Row | SoakRow | MemoryRow | LossRow | TransferRow | TrafficRow;

const formatBudget = (value: number, budget: number | null, unit: string): string =>
  budget === null ? '' : `budget ${budget} ${unit}: ${value <= budget ? 'met' : 'MISSED'}`;

function listResults(row: AnyRow): readonly string[] {
  if ('sample' in row) return Object.entries(row.sample).map(([name, value]) => `${name} ${value}`);
  if ('unit' in row) return [`${row.value} ${row.unit}`, formatBudget(row.value, row.budget, row.unit)];
  if ('lost' in row) return [`lost ${row.lost.join(' ')} of ${row.requests}`];
  if ('oursBytes' in row)
    return [
      `${row.oursBytes} bytes`,
      `${Math.round((100 * row.oursBytes) / row.peerBytes)} % of ${row.peerBytes} bytes (${row.peer})`,
      formatBudget(row.oursBytes, row.budgetBytes, 'bytes'),
    ];
  const size = `${row.kind.padEnd(10)} ${String(row.stacks).padStart(6)}`;
  if ('oursMib' in row) return [size, `${row.oursMib} MiB`, formatBudget(row.oursMib, row.budgetMib, 'MiB')];
  const peer =
    row.peerMs === null ? '' : `${Math.round((100 * row.oursMs) / row.peerMs)} % of ${row.peerMs} ms (${row.peer})`;
  return [size, `${row.oursMs} ms`, peer, formatBudget(row.oursMs, row.budgetMs, 'ms')];
}

export const formatRow = (row: AnyRow): string =>
  [row.bench.padEnd(28), ...listResults(row), row.note].filter(Boolean).join('   ');
