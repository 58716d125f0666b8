// Measures a deploy's overhead over `docker compose up -d --wait`, and the time from a push to the converge step.
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Controller } from '../src/controller/controller.ts';
import { OperationContext } from '../src/operations/context.ts';
import { deploy } from '../src/operations/deploy/deploy.ts';
import type { EvaluatedStack } from '../src/operations/resolve/evaluated-stack.ts';
import { BenchFleet, buildComposeFile, docker } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 5;
const PEER = 'wlt-bench-peer';

export async function benchDeploy(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(1);
  const peerDir = mkdtempSync(join(tmpdir(), 'wlt-bench-peer-'));
  try {
    const deps = await fleet.open(0);
    const ctx = new OperationContext(deps);
    const name = fleet.names[0]!;
    const ours: number[] = [];
    const peers: number[] = [];
    // Alternating versions: every run recreates both services, on both sides.
    for (let run = 0; run <= RUNS; run++) {
      const text = buildComposeFile(1 + (run % 2));
      const commit = fleet.commit({ [`stacks/${name}/compose.yaml`]: text });
      const startedAt = performance.now();
      await deps.source.fetch();
      const snapshot = await ctx.reader.read(commit);
      const stacks = (await ctx.revisions.evaluate([name], snapshot, await ctx.observer.observe([name]))).filter(
        (stack): stack is EvaluatedStack => stack.kind === 'evaluated',
      );
      const outcome = await deploy({ ctx, stacks, layers: [[name]], trigger: 'bench' });
      if (outcome.failures.size > 0) throw [...outcome.failures.values()][0];
      if (run > 0) ours.push(performance.now() - startedAt);
      writeFileSync(join(peerDir, 'compose.yaml'), text);
      const peerStartedAt = performance.now();
      execFileSync('docker', ['compose', '-p', PEER, '-f', join(peerDir, 'compose.yaml'), 'up', '-d', '--wait'], {
        stdio: 'ignore',
      });
      if (run > 0) peers.push(performance.now() - peerStartedAt);
    }
    const rows: Row[] = [
      {
        bench: 'deploy',
        kind: 'in-process',
        stacks: 1,
        oursMs: round(median(ours)),
        peer: 'docker compose up -d --wait',
        peerMs: round(median(peers)),
        ratio: round(median(peers) / median(ours)),
        budgetMs: round(median(peers) + 150),
        note: `from the fetch until 2 recreated services run, settle 0; median of ${RUNS}`,
      },
    ];

    const latencies: number[] = [];
    let startedAt = 0;
    let onConverge: (() => void) | null = null;
    const controller = new Controller({
      deps,
      pollMs: 3_600_000,
      intervalMs: 3_600_000,
      log: () => {},
      progress: () => ({
        onStepStart: (_phase, _target, step) => {
          if (step !== 'converge' || startedAt === 0) return;
          latencies.push(performance.now() - startedAt);
          startedAt = 0;
          onConverge?.();
        },
      }),
    });
    await controller.start();
    for (let run = 0; run < RUNS; run++) {
      const started = new Promise<void>((resolve) => {
        onConverge = resolve;
      });
      fleet.commit({
        [`stacks/${name}/compose.yaml`]: buildComposeFile(1 + (run % 2))
          .replace('services:', `# ${run}\nx-run: ${run}\nservices:`)
          .replace('init: true', `init: true\n    labels: {run: "${run}"}`),
      });
      startedAt = performance.now();
      await started;
      await new Promise((resolve) => setTimeout(resolve, 6_000));
    }
    await controller.stop();
    rows.push({
      bench: 'push-to-converge',
      kind: 'in-process',
      stacks: 1,
      oursMs: round(median(latencies)),
      peer: '',
      peerMs: null,
      ratio: null,
      budgetMs: 300,
      note: `commit in a local repository → the converge step starts; median of ${latencies.length}`,
    });
    return rows;
  } finally {
    try {
      const ids = docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${PEER}`)
        .split('\n')
        .filter(Boolean);
      if (ids.length > 0) docker('rm', '-f', ...ids);
      docker('network', 'rm', `${PEER}_default`);
    } catch {
      // The peer's network does not exist if the benchmark failed before its first run.
    }
    rmSync(peerDir, { recursive: true, force: true });
    await fleet.dispose();
  }
}
