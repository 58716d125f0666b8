// Runs a controller for `memory.ts` and prints its memory use as one JSON line. Only the engine is simulated.
//   node bench/controller-process.ts REPOSITORY STATE-DIRECTORY STACK…
import { setTimeout as sleep } from 'node:timers/promises';
import { openDependencies } from '../src/bootstrap/dependencies.ts';
import { HEAP_CHECK_INTERVAL_MS, keepHeapSmall } from '../src/cli/heap-limit.ts';
import { Controller } from '../src/controller/controller.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import { SimWorld } from '../test/sim/docker/world.ts';

const [repository = '', stateDir = '', ...names] = process.argv.slice(2);
const RESYNCS = 5;
const rssMib = (): number => Math.round(process.memoryUsage.rss() / 2 ** 20);

keepHeapSmall();
const opened = await openDependencies({
  stateDir,
  source: { name: 'bench', url: repository, ref: 'main' },
  settleMs: 200,
  settleSamples: 2,
});
const world = new SimWorld({ clock: opened.clock });
const deps = { ...opened, engine: openSimContainerEngine(world) };
const controller = new Controller({ deps, pollMs: 3_600_000, intervalMs: 3_600_000, log: () => {} });
let peakMib = 0;
const sampler = setInterval(() => {
  peakMib = Math.max(peakMib, rssMib());
}, 100);
await controller.start();
// After a restart the stored conditions are Ready before the controller has observed the engine.
const isReady = (name: string): boolean =>
  world.containersOf(name).length > 0 &&
  deps.store.conditions(name).some((condition) => condition.type === 'Ready' && condition.status === 'True');
while (!names.every(isReady)) await sleep(1_000);
for (let resync = 0; resync < RESYNCS; resync++) {
  await controller.resync('bench');
  await sleep(200);
}
await sleep(4 * HEAP_CHECK_INTERVAL_MS);
clearInterval(sampler);
process.stdout.write(`${JSON.stringify({ peakMib, idleMib: rssMib() })}\n`);
await controller.stop();
await opened.close();
process.exit(0);
