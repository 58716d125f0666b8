// Measures the time from killing a container to the first engine call that repairs it.
import { Controller } from '../src/controller/controller.ts';
import { BenchFleet, docker } from './fleet.ts';
import { median, type Row, round } from './rig.ts';

const RUNS = 5;

export async function benchHeal(): Promise<readonly Row[]> {
  const fleet = new BenchFleet(RUNS);
  try {
    const opened = await fleet.open();
    let killedAt = 0;
    const latencies: number[] = [];
    let onStart: (() => void) | null = null;
    const deps = {
      ...opened,
      engine: new Proxy(opened.engine, {
        get(target, key, receiver) {
          const value = Reflect.get(target, key, receiver);
          if (key !== 'start') return value;
          return (...args: Parameters<typeof target.start>) => {
            if (killedAt > 0) {
              latencies.push(performance.now() - killedAt);
              killedAt = 0;
              onStart?.();
            }
            return target.start(...args);
          };
        },
      }),
    };
    const controller = new Controller({ deps, pollMs: 3_600_000, intervalMs: 3_600_000, log: () => {} });
    await controller.start();
    const isReady = (): boolean =>
      fleet.names.every((name) =>
        deps.store.conditions(name).some((condition) => condition.type === 'Ready' && condition.status === 'True'),
      );
    while (!isReady()) await new Promise((resolve) => setTimeout(resolve, 100));
    // Kill each stack only once: a second repair of the same stack would back off.
    for (const name of fleet.names) {
      const started = new Promise<void>((resolve) => {
        onStart = resolve;
      });
      docker('kill', `${name}-web-1`);
      killedAt = performance.now();
      await started;
      await new Promise((resolve) => setTimeout(resolve, 3_000));
    }
    await controller.stop();
    return [
      {
        bench: 'kill-to-heal',
        kind: 'in-process',
        stacks: RUNS,
        oursMs: round(median(latencies)),
        peer: '',
        peerMs: null,
        ratio: null,
        budgetMs: 500,
        note: `docker kill returned → the engine is asked to start it; median of ${latencies.length}`,
      },
    ];
  } finally {
    await fleet.dispose();
  }
}
