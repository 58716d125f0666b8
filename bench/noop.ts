// The no-op reconcile: judge every stack from one look at the engine. Peer: `docker compose up -d` per stack, what a loop of scripts does.
import { execFileSync } from 'node:child_process';
import { needsWork, OperationContext } from '../src/operations/context.ts';
import { deploy } from '../src/operations/deploy/deploy.ts';
import type { EvaluatedStack } from '../src/operations/reconcile/evaluated-stack.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import { SimWorld } from '../test/sim/docker/world.ts';
import { BenchFleet } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const REAL_LIMIT = 200;

export async function benchNoop(size: number): Promise<readonly Row[]> {
  const real = size <= REAL_LIMIT;
  const fleet = new BenchFleet(size);
  try {
    const opened = await fleet.open();
    const house = real ? opened : { ...opened, engine: openSimContainerEngine(new SimWorld({ clock: opened.clock })) };
    const bench = new OperationContext(house);
    const at = await bench.reader.read(await house.source.fetch());
    const names = [...at.fleet.stacks.keys()];
    const first = await bench.evaluate(names, at, await bench.observer.observe('all'));
    const judged = first.filter((one): one is EvaluatedStack => one.kind === 'judged');
    if (judged.length !== size) throw new Error(`${judged.length} of ${size} stacks were judged`);
    const outcome = await deploy({ ctx: bench, stacks: judged, layers: [names], trigger: 'bench' });
    if (outcome.failures.size > 0) throw new Error([...outcome.failures.values()][0]?.message);

    const sweep = async (workbench: OperationContext): Promise<number> => {
      const began = performance.now();
      const index = await workbench.observer.observe('known');
      const surveyed = await workbench.evaluate(names, at, index);
      const ms = performance.now() - began;
      const busy = surveyed.filter((one) => one.kind !== 'judged' || needsWork(one));
      if (busy.length > 0) throw new Error(`not a no-op: ${busy[0]?.name}`);
      return ms;
    };
    await sweep(bench);
    const warm = [await sweep(bench), await sweep(bench), await sweep(bench), await sweep(bench), await sweep(bench)];

    // Cold: nothing in memory, everything in the state store, as after a restart of the controller.
    const began = performance.now();
    const cold = new OperationContext(house);
    const again = await cold.reader.read(await house.source.fetch());
    await cold.evaluate(names, again, await cold.observer.observe('all'));
    const coldMs = performance.now() - began;

    const peerMs = real ? await composeLoop(fleet) : null;
    const where = real ? 'real engine' : 'simulated list call, real git, state store and diff';
    return [
      {
        bench: 'noop-warm',
        stacks: size,
        oursMs: round(median(warm)),
        peer: real ? 'docker compose up -d, one after the other' : '',
        peerMs: peerMs === null ? null : round(peerMs),
        ratio: peerMs === null ? null : round(peerMs / median(warm)),
        budgetMs: 500,
        note: `${where}; median of 5`,
      },
      {
        bench: 'noop-cold',
        stacks: size,
        oursMs: round(coldMs),
        peer: '',
        peerMs: null,
        ratio: null,
        budgetMs: 10_000,
        note: where,
      },
    ];
  } finally {
    await fleet.dispose();
  }
}

/** Over the projects that run: every call finds nothing to do. */
async function composeLoop(fleet: BenchFleet): Promise<number> {
  const began = performance.now();
  for (const name of fleet.names)
    execFileSync('docker', ['compose', '-p', name, '-f', fleet.projectFile(name), 'up', '-d'], { stdio: 'ignore' });
  return performance.now() - began;
}
