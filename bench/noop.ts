// Measures a no-op reconcile, which evaluates all stacks from one observation. The peer is `docker compose up -d` per
// stack.
import { execFileSync } from 'node:child_process';
import { OperationContext } from '../src/operations/context.ts';
import { deploy } from '../src/operations/deploy/deploy.ts';
import type { EvaluatedStack } from '../src/operations/reconcile/evaluated-stack.ts';
import { needsWork } from '../src/operations/reconcile/needs-work.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import { SimWorld } from '../test/sim/docker/world.ts';
import { BenchFleet } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const REAL_LIMIT = 200;

export async function benchNoop(size: number): Promise<readonly Row[]> {
  const isRealEngine = size <= REAL_LIMIT;
  const fleet = new BenchFleet(size);
  try {
    const opened = await fleet.open();
    const deps = isRealEngine
      ? opened
      : { ...opened, engine: openSimContainerEngine(new SimWorld({ clock: opened.clock })) };
    const ctx = new OperationContext(deps);
    const snapshot = await ctx.reader.read(await deps.source.fetch());
    const names = [...snapshot.fleet.stacks.keys()];
    const first = await ctx.revisions.evaluate(names, snapshot, await ctx.observer.observe('all'));
    const stacks = first.filter((stack): stack is EvaluatedStack => stack.kind === 'evaluated');
    if (stacks.length !== size) throw new Error(`only ${stacks.length} of ${size} stacks could be evaluated`);
    const outcome = await deploy({ ctx, stacks, layers: [names], trigger: 'bench' });
    if (outcome.failures.size > 0) throw new Error([...outcome.failures.values()][0]?.message);

    const timeResync = async (context: OperationContext): Promise<number> => {
      const startedAt = performance.now();
      const index = await context.observer.observe('known');
      const evaluations = await context.revisions.evaluate(names, snapshot, index);
      const ms = performance.now() - startedAt;
      const outOfSync = evaluations.filter((stack) => stack.kind !== 'evaluated' || needsWork(stack));
      if (outOfSync.length > 0) throw new Error(`not a no-op: ${outOfSync[0]?.name}`);
      return ms;
    };
    await timeResync(ctx);
    const warm = [
      await timeResync(ctx),
      await timeResync(ctx),
      await timeResync(ctx),
      await timeResync(ctx),
      await timeResync(ctx),
    ];

    // Cold: nothing in memory, everything in the state store, as after a restart of the controller.
    const startedAt = performance.now();
    const cold = new OperationContext(deps);
    const coldSnapshot = await cold.reader.read(await deps.source.fetch());
    await cold.revisions.evaluate(names, coldSnapshot, await cold.observer.observe('all'));
    const coldMs = performance.now() - startedAt;

    const peerMs = isRealEngine ? await timeComposeLoop(fleet) : null;
    const setup = isRealEngine ? 'real engine' : 'simulated list call, real git, state store and diff';
    return [
      {
        bench: 'noop-warm',
        kind: isRealEngine ? 'in-process' : 'simulated',
        stacks: size,
        oursMs: round(median(warm)),
        peer: isRealEngine ? 'docker compose up -d, one after the other' : '',
        peerMs: peerMs === null ? null : round(peerMs),
        ratio: peerMs === null ? null : round(peerMs / median(warm)),
        budgetMs: 500,
        note: `${setup}; median of 5`,
      },
      {
        bench: 'noop-cold',
        kind: isRealEngine ? 'in-process' : 'simulated',
        stacks: size,
        oursMs: round(coldMs),
        peer: '',
        peerMs: null,
        ratio: null,
        budgetMs: 10_000,
        note: setup,
      },
    ];
  } finally {
    await fleet.dispose();
  }
}

/** Times Compose on the running projects, so every call is a no-op. */
async function timeComposeLoop(fleet: BenchFleet): Promise<number> {
  const startedAt = performance.now();
  for (const name of fleet.names)
    execFileSync('docker', ['compose', '-p', name, '-f', fleet.projectFile(name), 'up', '-d'], { stdio: 'ignore' });
  return performance.now() - startedAt;
}
