// Measures the processor time of the first `history` after a deploy, which names the commit behind each of its rows.
// By hand, that takes `git log` and Compose's model of the stack before and after the commit.
//
// Each stack reads a `.env` from outside git, so that a new version of a stack does not prove that a commit made it.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { measureCpuMs } from './cpu-time.ts';
import { BenchFleet } from './fleet.ts';
import { runWindlass } from './program.ts';
import { compareTimes, type Row } from './rig.ts';
import { IMAGE } from './volume-data.ts';

/** The default of `history --limit`. */
const ROWS = 20;
const BUDGET = 0.3;

const buildComposeFile = (version: number): string => `services:
  web:
    image: ${IMAGE}
    command: sleep 2147483647
    network_mode: none
    stop_grace_period: 0s
    environment: { VERSION: "${version}", SITE: "\${SITE}" }
`;

function compareByHand(fleet: BenchFleet, names: readonly string[]): void {
  for (const name of names) {
    const cwd = join(fleet.repo, 'stacks', name);
    const commit = execFileSync('git', ['log', '-1', '--format=%H', '.'], { cwd, encoding: 'utf8' }).trim();
    for (const revision of [`${commit}^`, commit]) {
      const input = execFileSync('git', ['show', `${revision}:./compose.yaml`], { cwd });
      execFileSync('docker', ['compose', '-f', '-', 'config'], { cwd, input });
    }
  }
}

export async function benchHistory(size: number): Promise<readonly Row[]> {
  const fleet = new BenchFleet(size, 'wlt-bench-history');
  const listed = fleet.names.slice(0, ROWS);

  function deployAndMeasure(bench: string, names: readonly string[], version: number): Row {
    const files = names.map((name) => [`stacks/${name}/compose.yaml`, buildComposeFile(version)]);
    const change = fleet.commit(Object.fromEntries(files));
    fleet.commit({ 'README.md': `version ${version}` });
    runWindlass(fleet, 'apply', '--yes', '--settle', '0s');
    const oursMs = measureCpuMs(() => {
      const output = runWindlass(fleet, 'history', '-o', 'json');
      const runs = JSON.parse(output) as readonly { readonly commit?: { readonly id: string } }[];
      if (runs.filter(({ commit }) => commit?.id === change).length !== listed.length)
        throw new Error(`the history does not name commit ${change} in ${listed.length} rows`);
    });
    const byHandMs = measureCpuMs(() => compareByHand(fleet, listed));
    return {
      bench,
      kind: 'command',
      stacks: size,
      peer: 'git log, and docker compose config twice for each row',
      ...compareTimes(oursMs, byHandMs, BUDGET),
      note: `processor time; ${listed.length} rows`,
    };
  }

  try {
    writeFileSync(
      join(fleet.dir, 'windlass.yaml'),
      `apiVersion: windlass/v1\nkind: Controller\noverlay: ${fleet.repo}\n`,
    );
    fleet.commit({
      '.gitignore': '.env\n',
      ...Object.fromEntries(fleet.names.map((name) => [`stacks/${name}/.env`, `SITE=${name}.example\n`])),
    });
    return [
      deployAndMeasure('history-after-install', fleet.names, 1),
      deployAndMeasure('history-after-update', listed, 2),
    ];
  } finally {
    await fleet.dispose();
  }
}
