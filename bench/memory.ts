// Measures the controller's peak and idle memory with N stacks, on its first start and after a restart.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { BenchFleet } from './fleet.ts';
import type { Row } from './rig.ts';

const BUDGET_MIB = 200;

export interface MemoryRow extends Omit<Row, 'oursMs' | 'peerMs' | 'budgetMs'> {
  readonly oursMib: number;
  readonly budgetMib: number;
}

export async function benchMemory(size: number): Promise<readonly MemoryRow[]> {
  const fleet = new BenchFleet(size);
  try {
    const measure = (bench: string, activity: string): MemoryRow => {
      const { status, stdout, stderr } = spawnSync(
        process.execPath,
        [join(import.meta.dirname, 'controller-process.ts'), fleet.repo, join(fleet.dir, 'state'), ...fleet.names],
        { encoding: 'utf8' },
      );
      if (status !== 0) throw new Error(`the controller failed: ${stderr}`);
      const { idleMib, peakMib } = JSON.parse(stdout) as { readonly idleMib: number; readonly peakMib: number };
      return {
        bench,
        kind: 'simulated',
        stacks: size,
        oursMib: idleMib,
        peer: '',
        ratio: null,
        budgetMib: BUDGET_MIB,
        note: `RSS of the controller after two idle minutes; peak ${peakMib} MiB ${activity}; includes the simulated engine`,
      };
    };
    return [
      measure('memory-first', 'while resolving and deploying all stacks'),
      measure('memory-restarted', 'while redeploying all stacks to an empty engine'),
    ];
  } finally {
    await fleet.dispose();
  }
}
