// Measures the controller's peak memory with N stacks on one node, on its first start and after a restart.
import type { Row } from './rig.ts';
import { simulateController } from './simulated-controller.ts';

const BUDGET_MIB = 250;

export interface MemoryRow extends Pick<Row, 'bench' | 'kind' | 'stacks' | 'note'> {
  readonly oursMib: number;
  readonly budgetMib: number;
}

export async function benchMemory(stacks: number): Promise<readonly MemoryRow[]> {
  const { first, restart } = await simulateController({ stacks, nodes: 1, folders: 'real' });
  const toRow = (bench: string, oursMib: number, activity: string): MemoryRow => ({
    bench,
    kind: 'simulated',
    stacks,
    oursMib,
    budgetMib: BUDGET_MIB,
    note: `peak RSS of ${activity} and three resyncs; one node; includes the simulated engine, and no Compose process`,
  });
  return [
    toRow('memory-first', first.peakMib, 'the first deploy'),
    toRow('memory-restarted', restart.peakMib, 'a restart'),
  ];
}
