// `npm run bench`: measures Windlass and a comparable command (the peer) in one run, and prints one row per result.
//   npm run bench -- [--only NAME] [--stacks N] [--json]
// Up to 200 stacks run on the real engine. Larger fleets use the simulator, which the row's note states.
import { parseArgs } from 'node:util';
import { benchBackup, benchBackupDowntime } from './backup.ts';
import { benchDashboard } from './dashboard.ts';
import { benchDeploy } from './deploy.ts';
import { benchHeal } from './heal.ts';
import { benchMemory, type MemoryRow } from './memory.ts';
import { benchNodes } from './nodes.ts';
import { benchNoop } from './noop.ts';
import { bench as benchPlanEngine } from './plan-engine.ts';
import type { Row } from './rig.ts';
import { benchRollout, type LossRow } from './rollout.ts';
import { benchSwarm } from './swarm.ts';
import { benchVersion } from './version.ts';

const { values } = parseArgs({
  options: { only: { type: 'string' }, stacks: { type: 'string' }, json: { type: 'boolean', default: false } },
});
const stacks = values.stacks === undefined ? undefined : Number(values.stacks);
if (stacks !== undefined && !(Number.isInteger(stacks) && stacks >= 1 && stacks <= 5_000)) {
  process.stderr.write('bench: --stacks must be an integer from 1 to 5000\n');
  process.exit(3);
}

const BENCHMARKS: Record<string, () => Promise<readonly (Row | MemoryRow | LossRow)[]>> = {
  version: async () => [await benchVersion()],
  'plan-engine': async () => {
    const { bench, oursMs, cells } = await benchPlanEngine();
    return [
      {
        bench,
        kind: 'in-process',
        stacks: cells,
        oursMs,
        peer: '',
        peerMs: null,
        ratio: null,
        budgetMs: 1_000,
        note: `${cells} cells of no-op steps`,
      },
    ];
  },
  noop: async () => {
    const sizes = stacks === undefined ? [1, 100, 1_000] : [stacks];
    const rows: Row[] = [];
    for (const size of sizes) rows.push(...(await benchNoop(size)));
    return rows;
  },
  deploy: () => benchDeploy(),
  heal: () => benchHeal(),
  rollout: () => benchRollout(),
  nodes: () => benchNodes(),
  swarm: () => benchSwarm(stacks ?? 20),
  memory: () => benchMemory(stacks ?? 1_000),
  dashboard: () => benchDashboard(stacks ?? 1_000),
  backup: () => benchBackup(),
  'backup-downtime': () => benchBackupDowntime(),
};

const names = values.only === undefined ? Object.keys(BENCHMARKS) : [values.only];
if (!names.every((name) => name in BENCHMARKS)) {
  process.stderr.write(`bench: --only must be one of ${Object.keys(BENCHMARKS).join(', ')}\n`);
  process.exit(3);
}
for (const name of names) {
  process.stderr.write(`bench: ${name} …\n`);
  for (const row of await BENCHMARKS[name]!()) {
    if (values.json) process.stdout.write(`${JSON.stringify(row)}\n`);
    else if ('lost' in row)
      process.stdout.write(`${row.bench.padEnd(40)} lost ${row.lost.join(' ')} of ${row.requests}   ${row.note}\n`);
    else if ('oursMib' in row) {
      const budget = `budget ${row.budgetMib} MiB: ${row.oursMib <= row.budgetMib ? 'met' : 'MISSED'}`;
      process.stdout.write(
        `${row.bench.padEnd(28)} ${String(row.stacks).padStart(6)}   ${row.oursMib} MiB   ${budget}   ${row.note}\n`,
      );
    } else {
      const peer = row.peerMs === null ? '' : `   ${row.peer}: ${row.peerMs} ms   ${row.ratio} ×`;
      const budget =
        row.budgetMs === null ? '' : `   budget ${row.budgetMs} ms: ${row.oursMs <= row.budgetMs ? 'met' : 'MISSED'}`;
      process.stdout.write(
        `${row.bench.padEnd(28)} ${String(row.stacks).padStart(6)}   ${row.oursMs} ms${peer}${budget}   ${row.note}\n`,
      );
    }
  }
}
process.exit(0);
