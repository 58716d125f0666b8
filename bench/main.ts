// `npm run bench`: measures Windlass and a comparable command (the peer) in one run, and prints one row per result.
//   npm run bench -- [--only NAME,…] [--stacks N] [--commits N] [--json]
// Each row states its kind (see rig.ts). Only `command` rows include the start of the program.

import { execFileSync } from 'node:child_process';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { benchAsk } from './ask.ts';
import { benchBackup, benchBackupDowntime } from './backup.ts';
import { benchCommands } from './commands.ts';
import { benchCommit } from './commit.ts';
import { benchCopiesOfLargeFiles, benchCopiesOfManyFiles } from './copies.ts';
import { benchDashboard } from './dashboard.ts';
import { benchDatabases } from './databases.ts';
import { benchDeploy } from './deploy.ts';
import { benchFlood } from './flood.ts';
import { type AnyRow, formatRow } from './format.ts';
import { benchGate, benchGateRefusal } from './gate.ts';
import { benchHeal } from './heal.ts';
import { benchHistory } from './history.ts';
import { benchIdle } from './idle.ts';
import { benchLibrary, benchLibraryOverSsh, benchSmallFiles } from './large-library.ts';
import { benchMemory } from './memory.ts';
import { benchNodes } from './nodes.ts';
import { benchOpenBackup } from './open-backup.ts';
import { benchPlanEngine } from './plan-engine.ts';
import { benchProtect } from './protect.ts';
import { benchReactions } from './reactions.ts';
import { benchRehearse } from './rehearse.ts';
import { benchRemedies } from './remedies.ts';
import { benchResticReplica } from './restic-replica.ts';
import { benchRestore } from './restore.ts';
import { benchRollout } from './rollout.ts';
import { benchScale } from './scale.ts';
import { benchSigning } from './signing.ts';
import { benchSoak } from './soak.ts';
import { benchSwarm } from './swarm.ts';
import { benchTrackedFiles } from './tracked-files.ts';
import { benchTraffic } from './traffic/traffic.ts';
import { benchVersion } from './version.ts';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    stacks: { type: 'string' },
    commits: { type: 'string', default: '500' },
    json: { type: 'boolean', default: false },
  },
});
const stacks = values.stacks === undefined ? undefined : Number(values.stacks);
if (stacks !== undefined && !(Number.isInteger(stacks) && stacks >= 1 && stacks <= 10_000)) {
  process.stderr.write('bench: --stacks must be an integer from 1 to 10000\n');
  process.exit(3);
}
const commits = Number(values.commits);
if (!Number.isInteger(commits) || commits < 2) {
  process.stderr.write('bench: --commits must be an integer of at least 2\n');
  process.exit(3);
}

const BENCHMARKS: Record<string, () => Promise<readonly AnyRow[]>> = {
  commands: () => benchCommands(stacks ?? 100),
  protect: () => benchProtect(stacks ?? 100),
  history: () => benchHistory(stacks ?? 100),
  signing: () => benchSigning(),
  version: async () => [await benchVersion()],
  'plan-engine': async () => [await benchPlanEngine()],
  deploy: () => benchDeploy(),
  commit: () => benchCommit(stacks ?? 1_000),
  heal: () => benchHeal(),
  reactions: () => benchReactions(),
  idle: () => benchIdle(stacks ?? 100),
  remedies: () => benchRemedies(),
  rollout: () => benchRollout(),
  nodes: () => benchNodes(),
  swarm: () => benchSwarm(stacks ?? 20),
  memory: () => benchMemory(stacks ?? 1_000),
  scale: () => benchScale(stacks ?? 10_000),
  dashboard: () => benchDashboard(stacks ?? 1_000),
  soak: () => benchSoak(commits),
  flood: () => benchFlood(),
  backup: () => benchBackup(),
  'restic-replica': () => benchResticReplica(),
  traffic: () => benchTraffic(),
  library: () => benchLibrary(),
  'library-ssh': () => benchLibraryOverSsh(),
  'small-files': () => benchSmallFiles(),
  'copies-large-files': () => benchCopiesOfLargeFiles(),
  'copies-many-files': () => benchCopiesOfManyFiles(),
  restore: () => benchRestore(),
  rehearse: () => benchRehearse(),
  gate: () => benchGate(),
  'gate-refusal': () => benchGateRefusal(),
  'open-backup': () => benchOpenBackup(),
  ask: () => benchAsk(),
  databases: () => benchDatabases(),
  'tracked-files': () => benchTrackedFiles(),
  'backup-downtime': () => benchBackupDowntime(),
};

/** The commands that install a benchmark's missing programs. */
const SET_UP: Record<string, readonly [string, ...string[]]> = {
  dashboard: [process.execPath, 'scripts/setup/test-tools.ts', '--browser'],
  'restic-replica': ['scripts/restic'],
  gate: ['scripts/restic'],
  'gate-refusal': ['scripts/restic'],
  'open-backup': ['scripts/restic'],
  traffic: ['scripts/restic'],
  library: ['scripts/restic'],
  'library-ssh': ['scripts/restic'],
  'small-files': ['scripts/restic'],
  'copies-large-files': ['scripts/restic'],
  'copies-many-files': ['scripts/restic'],
};

const names = values.only === undefined ? Object.keys(BENCHMARKS) : values.only.split(',');
if (!names.every((name) => name in BENCHMARKS)) {
  process.stderr.write(`bench: --only must be one of ${Object.keys(BENCHMARKS).join(', ')}\n`);
  process.exit(3);
}
for (const name of names) {
  process.stderr.write(`bench: ${name} …\n`);
  const [program, ...args] = SET_UP[name] ?? [];
  if (program) execFileSync(program, args, { cwd: resolve(import.meta.dirname, '..'), stdio: ['ignore', 2, 2] });
  for (const row of await BENCHMARKS[name]!())
    process.stdout.write(`${values.json ? JSON.stringify(row) : formatRow(row)}\n`);
}
process.exit(0);
