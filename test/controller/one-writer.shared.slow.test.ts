// A container that hands its data over never runs beside its successor, also after a failed deploy or a revert.
import { describe, expect, it, onTestFinished } from 'vitest';
import { Controller } from '../../src/controller/controller.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const image = 'windlass-test/web:1';
const afterJob = (name: string) => ({ [name]: { condition: 'service_completed_successfully' } });

/** `owner` has the data. The database waits for a one-shot, and a migration waits for the database. */
const shop = (mount: string, names: readonly string[], owner: string, migration: string) => ({
  'shop/compose.yaml': JSON.stringify({
    services: {
      prepare: { image: 'windlass-test/busybox:1', command: ['true'] },
      ...Object.fromEntries(
        names.map((name) => [name, { image, depends_on: afterJob('prepare'), volumes: name === owner ? [mount] : [] }]),
      ),
      migrate: {
        image: 'windlass-test/busybox:1',
        command: ['sh', '-c', migration],
        environment: { HOST: owner },
        depends_on: [owner],
      },
      app: { image, environment: { HOST: owner }, depends_on: afterJob('migrate') },
    },
    volumes: { data: {} },
  }),
});

describe.each(['data:/data', '/srv/shop:/data'])('the data at %s', (mount) => {
  it.each([
    ['a renamed service', ['postgres'], 'true'],
    ['a renamed service whose migration fails', ['postgres'], 'exit 1'],
    ['another service', ['db', 'postgres'], 'true'],
    ['another service whose migration fails', ['db', 'postgres'], 'exit 1'],
  ])('has one writer when it goes to %s, and back', async (_case, names, migration) => {
    const sim = new SimEnvironment();
    const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 1e9, log: () => {} });
    const watch = new AbortController();
    onTestFinished(async () => {
      await sim.run(controller.stop());
      watch.abort();
      sim.dispose();
    });
    const writers = new Set<string>();
    const history: string[] = [];
    const hasData = new Set<string>();
    void (async () => {
      for await (const { action, service, id } of sim.deps.engine.events(watch.signal)) {
        const container = sim.world.containersOf('shop').find((candidate) => candidate.id === id);
        if (container?.spec.mounts.length) hasData.add(id);
        if (action === 'die') writers.delete(service);
        if (action === 'start' && hasData.has(id)) history.push([...writers.add(service)].join(' and '));
      }
    })();
    const push = async (files: Record<string, string>) => {
      sim.source.push(files);
      await sim.run(sim.clock.sleep(30_000));
    };
    const before = shop(mount, ['db'], 'db', 'true');
    sim.source.push(before);
    await sim.run(controller.start());
    await sim.run(sim.clock.sleep(10_000));
    await push(shop(mount, names, 'postgres', migration));
    expect(history).toEqual(['db', 'postgres']);
    await push(before);
    expect(history).toEqual(['db', 'postgres', 'db']);
    expect(sim.deps.store.conditions('shop').find(({ type }) => type === 'Ready')?.status).toBe('True');
  });
});
