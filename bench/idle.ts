// Measures the resident memory of an idle controller on a real engine: after it has deployed a fleet, and after a restart.
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { BenchFleet } from './fleet.ts';
import type { MemoryRow } from './memory.ts';
import { commitPlainStacks } from './plain-stacks.ts';
import { withController } from './running-controller.ts';

const BUDGET_MIB = 92;
/** The controller returns unused memory every 30 s, and fetches its source every minute. */
const IDLE_MS = 65_000;

export async function benchIdle(stacks: number): Promise<readonly MemoryRow[]> {
  const fleet = new BenchFleet(stacks, 'wlt-bench-idle');
  const measure = (bench: string, lastEntry: RegExp, count: number): Promise<MemoryRow> =>
    withController(fleet, async ({ pid, waitForLog }) => {
      await waitForLog(lastEntry, count);
      await sleep(IDLE_MS);
      const status = readFileSync(`/proc/${pid}/status`, 'utf8');
      const readMib = (field: string): number =>
        Math.round(Number(new RegExp(`^${field}:\\s*(\\d+)`, 'm').exec(status)?.[1]) / 1024);
      return {
        bench,
        kind: 'controller',
        stacks,
        oursMib: readMib('VmRSS'),
        budgetMib: BUDGET_MIB,
        note: `RSS after ${IDLE_MS / 1_000} s without work; ${readMib('RssFile')} MiB of it are the files of Node.js`,
      };
    });
  try {
    commitPlainStacks(fleet);
    return [await measure('idle-deployed', /Deployed/, stacks), await measure('idle-restarted', / ready$/, 1)];
  } finally {
    await fleet.dispose();
  }
}
