// Measures how much a node that drops all packets delays a push to the other two. The nodes are real hosts behind sshd.
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { openDependencies } from '../src/bootstrap/dependencies.ts';
import { Controller } from '../src/controller/controller.ts';
import type { Dependencies } from '../src/operations/dependencies.ts';
import { startHosts } from '../test/hosts/host-set.ts';
import { BenchFleet, buildComposeFile } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 5;
const BUDGET_RATIO = 1.2;
const NODES = ['one', 'two', 'silent'] as const;
const ANSWERING = ['one', 'two'];
const TIMEOUT_MS = 120_000;
/** Lets the engine events of one deploy pass before the next push. */
const PAUSE_MS = 1_000;

const renderStacks = (nodes: readonly string[], run: number): Record<string, string> =>
  Object.fromEntries(
    nodes.flatMap((node) => [
      [`stacks/${node}/compose.yaml`, buildComposeFile().replace('init:', `labels: {run: "${run}"}\n    init:`)],
      [`stacks/${node}/stack.yaml`, `apiVersion: windlass/v1\nkind: Stack\nnode: ${node}\n`],
    ]),
  );

async function waitUntilReady({ store }: Dependencies, nodes: readonly string[], commit: string): Promise<void> {
  const deadlineMs = performance.now() + TIMEOUT_MS;
  for (const node of nodes)
    for (;;) {
      const ready = store.conditions(`${node}@${node}`).find(({ type }) => type === 'Ready');
      if (ready?.status === 'True' && ready.revision === commit) break;
      if (performance.now() > deadlineMs) throw new Error(`the stack on ${node} is not Ready: ${ready?.message}`);
      await sleep(20);
    }
}

export async function benchNodes(): Promise<readonly Row[]> {
  const set = await startHosts(NODES, { images: ['windlass-test/busybox:1'] });
  const fleet = new BenchFleet(0);
  let controller: Controller | undefined;
  try {
    const first = fleet.commit(renderStacks(NODES, 0));
    const deps = await openDependencies({
      stateDir: join(fleet.dir, 'state'),
      source: { name: 'bench', url: fleet.repo, ref: 'main' },
      engines: Object.fromEntries(NODES.map((node) => [node, set.hosts[node].getSettings('ssh')])),
      settleMs: 200,
      settleSamples: 2,
    });
    fleet.deps = deps;
    controller = new Controller({ deps, pollMs: 3_600_000, intervalMs: 3_600_000, log: () => {} });
    await controller.start();
    await waitUntilReady(deps, NODES, first);
    let run = 0;
    const measurePushes = async (beforeFirst?: () => Promise<void>): Promise<readonly number[]> => {
      const times: number[] = [];
      for (let count = 0; count < RUNS; count++) {
        await sleep(PAUSE_MS);
        if (count === 0) await beforeFirst?.();
        const commit = fleet.commit(renderStacks(ANSWERING, ++run));
        const startedAt = performance.now();
        await waitUntilReady(deps, ANSWERING, commit);
        times.push(performance.now() - startedAt);
      }
      return times;
    };
    const usualMs = median(await measurePushes());
    const times = await measurePushes(() => set.hosts.silent.dropPackets());
    return [
      {
        bench: 'push-with-silent-node',
        kind: 'in-process',
        stacks: NODES.length,
        oursMs: round(median(times)),
        peer: 'all nodes reachable',
        peerMs: round(usualMs),
        ratio: Math.round((100 * usualMs) / median(times)) / 100,
        budgetMs: round(BUDGET_RATIO * usualMs),
        note: `commit → both other stacks Ready over ssh; median of ${RUNS}; ${round(times[0] ?? 0)} ms before the outage is noticed`,
      },
    ];
  } finally {
    await controller?.stop();
    await fleet.dispose();
    await set.stop();
  }
}
