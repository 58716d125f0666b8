// Times `protect --dry-run` on a fleet in which each stack has a volume, beside the same survey by hand: one stack after
// the other, it reads the Compose model, the mounts, the size of the volume, the processes and the ports that listen.
import { execFileSync } from 'node:child_process';
import { BenchFleet, docker } from './fleet.ts';
import { getEnvironment, getProgram, runWindlass } from './program.ts';
import { compareTimes, measureMs, type Row } from './rig.ts';
import { COMPOSE_FILE } from './volume-data.ts';

const BUDGET = 1;

function surveyByHand(fleet: BenchFleet): void {
  for (const name of fleet.names) {
    const container = `${name}-web-1`;
    docker('compose', '-f', fleet.projectFile(name), 'config');
    docker('inspect', container);
    docker('top', container);
    docker('exec', container, 'sh', '-c', 'du -sk /data; cat /proc/net/tcp');
  }
}

/** Throws unless the proposal backs up each stack, and has found that none listens on a port. */
function runProtect(fleet: BenchFleet): void {
  const options = { env: getEnvironment(fleet), cwd: fleet.repo, encoding: 'utf8', stdio: 'pipe' } as const;
  const output = execFileSync(getProgram(), ['protect', '--dry-run', '-o', 'json'], { ...options, maxBuffer: 2 ** 26 });
  const { stacks, unasked } = JSON.parse(output) as Record<'stacks' | 'unasked', readonly unknown[]>;
  if (stacks.length !== fleet.names.length || unasked.length !== fleet.names.length)
    throw new Error(`protect has surveyed ${stacks.length} stacks, and read the ports of ${unasked.length}`);
}

export async function benchProtect(size: number): Promise<readonly Row[]> {
  const fleet = new BenchFleet(size, 'wlt-bench-protect');
  try {
    fleet.commit(Object.fromEntries(fleet.names.map((name) => [`stacks/${name}/compose.yaml`, COMPOSE_FILE])));
    runWindlass(fleet, 'apply', '--yes', '--settle', '0s');
    const byHandMs = await measureMs(() => surveyByHand(fleet));
    const oursMs = await measureMs(() => runProtect(fleet));
    return [
      {
        bench: 'protect',
        kind: 'command',
        stacks: size,
        peer: 'docker compose config, inspect, top and exec',
        ...compareTimes(oursMs, byHandMs, BUDGET),
        note: 'one service and one volume for each stack',
      },
    ];
  } finally {
    await fleet.dispose();
    docker('volume', 'rm', '-f', ...fleet.names.map((name) => `${name}_data`));
  }
}
