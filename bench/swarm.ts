// Measures a no-op `windlass plan` of the built program beside a no-op `docker stack deploy` of each stack.
//
// The Swarm has one manager. The baseline asks no registry and does not wait for tasks.
import { execFileSync } from 'node:child_process';
import { loadavg } from 'node:os';
import { join } from 'node:path';
import { waitUntil } from '../test/hosts/processes.ts';
import { startSwarm } from '../test/hosts/swarm.ts';
import { BenchFleet } from './fleet.ts';
import { getProgram } from './program.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 5;
const BUDGET_RATIO = 4;
const COMPOSE_FILE = `services:
  web: &base
    image: windlass-test/busybox:1
    command: sleep 2147483647
    init: true
    stop_grace_period: 0s
    deploy: { endpoint_mode: dnsrr }
  side: *base
`;

function measure(work: () => void): number {
  const startedAt = performance.now();
  work();
  return performance.now() - startedAt;
}

export async function benchSwarm(size: number): Promise<readonly Row[]> {
  const program = getProgram();
  const swarm = await startSwarm(['manager'], { images: ['windlass-test/busybox:1'] });
  const fleet = new BenchFleet(0);
  try {
    const names = Array.from({ length: size }, (_, index) => `wlt-bench-${index}`);
    fleet.commit({
      'fleet.yaml': 'apiVersion: windlass/v1\nkind: Fleet\ndefaults: { runtime: swarm, adopt: true }\n',
      ...Object.fromEntries(names.map((name) => [`stacks/${name}/compose.yaml`, COMPOSE_FILE])),
    });
    const env = {
      ...process.env,
      DOCKER_HOST: swarm.manager.directAddress,
      WINDLASS_SOURCE: fleet.repo,
      WINDLASS_STATE: join(fleet.dir, 'state'),
    };
    const run = (command: string, ...args: readonly string[]): string =>
      execFileSync(command, args, { env, cwd: fleet.dir, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] });
    const windlass = (...args: readonly string[]): string => run(program, ...args);
    const deployAll = (): void => {
      for (const name of names)
        run('docker', 'stack', 'deploy', '--detach', '--resolve-image', 'never', '-c', fleet.projectFile(name), name);
    };
    const countRunning = (): number =>
      run('docker', 'service', 'ls', '--format', '{{.Replicas}}').split('1/1').length - 1;

    deployAll();
    // The engine starts few containers at a time, so the time limit of a wait applies to each step.
    for (let running = 0; running < 2 * size; running = countRunning())
      await waitUntil('another service to run', () => countRunning() > running, 2_000);
    windlass('apply', '--yes', '--settle', '200ms');
    // The two alternate, so that other load affects both. The exit code fails the benchmark unless the plan is empty.
    const runs = Array.from({ length: RUNS }, () => ({
      oursMs: measure(() => windlass('plan', '--detailed-exitcode')),
      peerMs: measure(deployAll),
    }));
    const [oursMs, peerMs] = [median(runs.map((times) => times.oursMs)), median(runs.map((times) => times.peerMs))];
    return [
      {
        bench: 'swarm-noop-plan',
        kind: 'command',
        stacks: size,
        oursMs: round(oursMs),
        peer: 'docker stack deploy per stack',
        peerMs: round(peerMs),
        ratio: round(peerMs / oursMs),
        budgetMs: round(peerMs / BUDGET_RATIO),
        note: `whole processes, one manager; median of ${RUNS}; load average ${round(loadavg()[0] ?? 0)}`,
      },
    ];
  } finally {
    await fleet.dispose();
    await swarm.stop();
  }
}
