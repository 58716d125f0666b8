// Compares a controller with N stacks to one with a tenth of the stacks and nodes. Linear growth is a factor of ten.
//
// A new stack lists all containers of its node once, because it may already run under another name. Deploys that start
// together on one node share that list, which happens less often among 100 nodes.
import type { Cost } from './controller-process.ts';
import type { MemoryRow } from './memory.ts';
import { compareTimes, type Row } from './rig.ts';
import { type SimulationCosts, simulateController } from './simulated-controller.ts';

const STACKS_PER_NODE = 100;
const GROWTH = 10;
const TIME_BUDGET = 12;

const countNodes = (stacks: number): number => Math.ceil(stacks / STACKS_PER_NODE);

const simulate = (stacks: number): Promise<SimulationCosts> =>
  simulateController({ stacks, nodes: countNodes(stacks), folders: 'simulated' });

export async function benchScale(stacks: number): Promise<readonly (Row | MemoryRow)[]> {
  const fewer = Math.ceil(stacks / GROWTH);
  const small = await simulate(fewer);
  const large = await simulate(stacks);
  const peer = `${fewer} stacks on ${countNodes(fewer)} nodes`;
  const common = { kind: 'simulated', stacks } as const;
  const setting = `${countNodes(stacks)} nodes; simulated engines and project folders`;
  const compareTime = (bench: string, select: (costs: SimulationCosts) => Cost): Row => ({
    bench,
    ...common,
    peer,
    ...compareTimes(select(large).wallMs, select(small).wallMs, TIME_BUDGET),
    note: `CPU time ${Math.round(select(large).cpuMs)} ms against ${Math.round(select(small).cpuMs)} ms; ${setting}`,
  });
  const compareMemory = (bench: string, run: keyof SimulationCosts): MemoryRow => ({
    bench,
    ...common,
    oursMib: large[run].peakMib,
    budgetMib: GROWTH * small[run].peakMib,
    note: `peak RSS, against ${small[run].peakMib} MiB with ${peer}; ${setting}`,
  });
  return [
    compareTime('scale-first-deploy', ({ first }) => first.start),
    compareTime('scale-restart', ({ restart }) => restart.start),
    compareTime('scale-resync', ({ restart }) => restart.resync),
    compareMemory('scale-memory-first', 'first'),
    compareMemory('scale-memory-restarted', 'restart'),
  ];
}
