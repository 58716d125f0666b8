// Measures the launch of the built program with `windlass --version`.
import { execFileSync } from 'node:child_process';
import { getProgram } from './program.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 7;

function timeProcess(program: string, ...args: readonly string[]): number {
  const times = Array.from({ length: RUNS }, () => {
    const startedAt = performance.now();
    execFileSync(program, args, { stdio: 'ignore' });
    return performance.now() - startedAt;
  });
  return median(times);
}

export async function benchVersion(): Promise<Row> {
  const oursMs = timeProcess(getProgram(), '--version');
  const peerMs = timeProcess(process.execPath, '-e', '0');
  return {
    bench: 'version',
    kind: 'command',
    stacks: 0,
    oursMs: round(oursMs),
    peer: 'node -e 0',
    peerMs: round(peerMs),
    ratio: round(peerMs / oursMs),
    budgetMs: 150,
    note: `median of ${RUNS}`,
  };
}
