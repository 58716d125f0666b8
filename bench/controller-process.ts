// Runs a controller on simulated engines until every stack is Ready, resyncs it, and prints its cost as one JSON line.
//   controller-process FLEET-DIRECTORY STACKS real|simulated NODE…
// The third argument selects the project folders.
// The engines are saved at the end, so a second run on the same directory is a restart.
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { deserialize, serialize } from 'node:v8';
import { openDependencies } from '../src/bootstrap/dependencies.ts';
import { keepHeapSmall } from '../src/cli/heap-limit.ts';
import { Controller } from '../src/controller/controller.ts';
import { LOCAL_NODE } from '../src/core/state/placement.ts';
import type { NodePorts } from '../src/ports/node.ts';
import type { NodeConnection } from '../src/ports/node-connection.ts';
import { openSimContainerEngine } from '../test/sim/docker/container-engine.ts';
import type { SimEngine } from '../test/sim/docker/engine-state.ts';
import { SimWorld, testImages } from '../test/sim/docker/world.ts';
import { createMemoryFiles } from './memory-files.ts';
import { median } from './rig.ts';

export interface Cost {
  readonly wallMs: number;
  readonly cpuMs: number;
}

export interface ControllerCosts {
  /** From the start of the process until every stack is Ready and no work is left. */
  readonly start: Cost;
  readonly resync: Cost;
  /** The kernel's high-water mark of the resident memory. */
  readonly peakMib: number;
  readonly deploys: number;
}

const RESYNCS = 3;
const POLL_MS = 20;
const NEVER_MS = 24 * 3_600_000;

const [directory = '', stacks = '', folders = '', ...nodes] = process.argv.slice(2);

const memory = folders === 'simulated' ? createMemoryFiles() : null;

/** A resync before the first fetch does nothing, and must not count. */
const inspectedNodes = new Set<string>();

function readCost(since: Cost = { wallMs: 0, cpuMs: 0 }): Cost {
  const { user, system } = process.cpuUsage();
  return { wallMs: performance.now() - since.wallMs, cpuMs: (user + system) / 1_000 - since.cpuMs };
}

const getEngineFile = (node: string): string => join(directory, `${node}.engine`);

function openNode(node: string, world: SimWorld): NodePorts {
  if (existsSync(getEngineFile(node))) {
    const saved = deserialize(readFileSync(getEngineFile(node))) as Pick<SimEngine, 'containers' | 'networks'>;
    for (const [id, container] of saved.containers) world.engine.containers.set(id, container);
    for (const [id, network] of saved.networks) world.engine.networks.set(id, network);
  }
  // Otherwise the simulator would keep a timer for the end of each container's `sleep`.
  for (const image of testImages) world.setBehaviour(image, { kind: 'serve' });
  const engine = openSimContainerEngine(world);
  return {
    ...(opened.nodePorts?.get(LOCAL_NODE) as NodePorts),
    ...(memory && { files: memory.files }),
    engine: {
      ...engine,
      // A real listing is parsed from JSON, and shares no memory with the engine or with other listings.
      async observe(options) {
        const json = JSON.stringify(await engine.observe(options));
        world.clearCalls();
        if (Array.isArray(options.inspect) && options.inspect.length > 0) inspectedNodes.add(node);
        await sleep(0);
        return JSON.parse(json);
      },
    },
    sharesFileSystem: async () => true,
  };
}

keepHeapSmall();
const opened = await openDependencies({
  stateDir: join(directory, 'state'),
  source: { name: 'bench', url: join(directory, 'fleet'), ref: 'main' },
  nodes: Object.fromEntries(nodes.map((node) => [node, { hostname: node }])),
  settleMs: 200,
  settleSamples: 2,
});
const worlds = new Map(
  [...new Set([LOCAL_NODE, ...nodes])].map((node) => [
    node,
    new SimWorld({ clock: opened.clock, seed: node, ...(memory && { readFile: memory.readFile }) }),
  ]),
);
const nodePorts = new Map([...worlds].map(([node, world]) => [node, openNode(node, world)]));
const usedNodes = nodes.length > 0 ? nodes : [LOCAL_NODE];
const resyncing = new Set(usedNodes);
let deploys = 0;
// Otherwise each poll of the activity would search the fleet for a stack on the local node.
const local = { ...(opened.nodeConnections?.get(LOCAL_NODE) as NodeConnection), isConfigured: true };
const controller = new Controller({
  deps: { ...opened, ...nodePorts.get(LOCAL_NODE), nodePorts, nodeConnections: new Map([[LOCAL_NODE, local]]) },
  pollMs: 60_000,
  intervalMs: NEVER_MS,
  log({ level, stack, reason, message }) {
    if (reason === 'Deployed') deploys += 1;
    if (level !== 'error') return;
    process.stderr.write(`${stack ?? 'controller'}: ${message}\n`);
    process.exit(1);
  },
  onTiming({ kind, node }) {
    if (kind === 'resync' && inspectedNodes.has(node)) resyncing.delete(node);
  },
});

async function waitUntilIdle(): Promise<void> {
  for (;;) {
    const { queued, running } = controller.getActivity();
    if (resyncing.size + queued + running === 0) return;
    await sleep(POLL_MS);
  }
}

const countReady = (): number =>
  [...opened.store.allConditions()].filter(
    ([stack, conditions]) =>
      !stack.startsWith('@') && conditions.some(({ type, status }) => type === 'Ready' && status === 'True'),
  ).length;

await controller.start();
await waitUntilIdle();
const start = readCost();
if (countReady() !== Number(stacks)) throw new Error(`only ${countReady()} of ${stacks} stacks are Ready`);

const resyncs: Cost[] = [];
for (let count = 0; count < RESYNCS; count++) {
  const before = readCost();
  for (const node of usedNodes) resyncing.add(node);
  await controller.resync('bench');
  await waitUntilIdle();
  resyncs.push(readCost(before));
}
const costs: ControllerCosts = {
  start,
  resync: { wallMs: median(resyncs.map(({ wallMs }) => wallMs)), cpuMs: median(resyncs.map(({ cpuMs }) => cpuMs)) },
  peakMib: Math.round(process.resourceUsage().maxRSS / 1_024),
  deploys,
};
await controller.stop();
await opened.close();
for (const [node, { engine }] of worlds)
  writeFileSync(getEngineFile(node), serialize({ containers: engine.containers, networks: engine.networks }));
process.stdout.write(`${JSON.stringify(costs)}\n`, () => process.exit(0));
