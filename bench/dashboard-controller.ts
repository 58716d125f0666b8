// Runs a controller with its HTTP server for `dashboard.ts`, and times reconcile passes when that asks for it.
// Only the engine is simulated.
//   node bench/dashboard-controller.ts REPOSITORY STATE-DIRECTORY, with an IPC channel and WINDLASS_API_TOKEN

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readSmallFile } from '../src/adapters/files/small-file.ts';
import { App } from '../src/app/app.ts';
import { openDependencies } from '../src/bootstrap/dependencies.ts';
import { keepHeapSmall } from '../src/cli/heap-limit.ts';
import { Controller } from '../src/controller/controller.ts';
import { OperationContext } from '../src/operations/context.ts';
import { startServer } from '../src/server/server.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import { SimWorld } from '../test/sim/docker/world.ts';
import { seedFleet } from './seed.ts';

export interface PassOrder {
  readonly durationMs: number;
  /** The number of stacks that are suspended or resumed before each pass. */
  readonly changes: number;
}

/** A pass on the simulator never waits, so without a pause the server would get no time for its streams. */
const PAUSE_MS = 50;

const [repository = '', stateDir = ''] = process.argv.slice(2);
const opened = await openDependencies({
  stateDir,
  source: { name: 'bench', url: repository, ref: 'main' },
  settleMs: 200,
  settleSamples: 2,
});
const deps = { ...opened, engine: openSimContainerEngine(new SimWorld({ clock: opened.clock })) };

const never = new AbortController().signal;
const names = await seedFleet(new OperationContext(deps));

keepHeapSmall();
const controller = new Controller({ deps, pollMs: null, intervalMs: 3_600_000, log: () => {} });
await controller.start();
await controller.resync('bench');
const hasCondition = (name: string, wanted: string): boolean =>
  deps.store.conditions(name).some(({ type, status }) => type === wanted && status === 'True');
const notReady = names.find((name) => !hasCondition(name, 'Ready') || hasCondition(name, 'Drifted'));
if (notReady !== undefined) throw new Error(`${notReady} is not ready`);
const token = { setting: 'WINDLASS_API_TOKEN', value: process.env['WINDLASS_API_TOKEN'] ?? '' };
const { url } = await startServer({
  readFile: readSmallFile,
  app: new App(deps),
  settings: { listen: { host: '127.0.0.1', port: 0 }, tokens: [{ name: 'bench', role: 'read-only', source: token }] },
  dashboardDirectory: join(import.meta.dirname, '../dist/dashboard'),
  version: deps.settings.version,
  redact: deps.redact,
  hide: deps.hide,
  log: () => {},
  stop: never,
  forceStop: never,
});

/** Returns the time per pass that the process was busy, which includes the server's work between the passes. */
async function timePasses({ durationMs, changes }: PassOrder): Promise<number> {
  const startedAt = performance.now();
  const before = performance.eventLoopUtilization();
  let passes = 0;
  while (performance.now() - startedAt < durationMs) {
    for (const name of names.slice(0, changes)) toggleSuspension(name);
    await controller.resync('bench');
    await sleep(PAUSE_MS);
    passes += 1;
  }
  return performance.eventLoopUtilization(before).active / passes;
}

function toggleSuspension(stack: string): void {
  const { store, clock } = deps;
  if (store.holds(stack).length > 0) store.deleteHold(stack, 'suspended', '');
  else store.putHold(stack, { kind: 'suspended', reason: '', untilMs: 0, service: '', sinceMs: clock.nowMs() });
}

process.on('message', async (order: PassOrder) => process.send!(await timePasses(order)));
process.on('disconnect', () => process.exit(0));
process.send!(url);
