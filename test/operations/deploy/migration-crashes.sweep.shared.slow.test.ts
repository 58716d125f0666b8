// Crashes deploys with migrations at every engine call, on the simulator.

import { expect, it } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { countTo, everyNth, sweep } from '../../sweep.ts';
import { apply, DATA, oneShot, type Release, render, server, trace, waitsFor } from './migration-fixture.ts';

const MIGRATE = { job: 'migrate', retries: 1 };

/** The state closes at the crashing call, or the dying process would still record a failure of its hook. */
function applyUntilCrash(sim: SimEnvironment, call: number, when: 'before' | 'after'): Promise<unknown> {
  const { world } = sim;
  const recordCall = world.recordCall.bind(world);
  world.crashAt(call, when);
  return new Promise((resolve) => {
    world.recordCall = (...args) => {
      const recorded = recordCall(...args);
      if (recorded.trap) resolve(sim.crash());
      return recorded;
    };
    sim.apply().then(resolve, resolve);
  });
}

it.each<[string, Release, RegExp]>([
  [
    'a job has its dependency',
    { hooks: { pre_update: [MIGRATE] }, services: { app: server(2, { ...DATA, depends_on: ['db'] }), db: server(2) } },
    /^\+db2 (\+migrate -migrate )+-app1 \+app2$/,
  ],
  [
    'the old version never follows the migration',
    {
      hooks: { pre_update: [{ scale: { app: 0 } }, MIGRATE, { job: 'check', retries: 1 }] },
      jobs: { check: {} },
      services: { app: server(2, DATA) },
    },
    /^(-app1 \+app1 )?-app1 (\+migrate -migrate )+(\+check -check )+\+app2$/,
  ],
  [
    'a one-shot has the files to itself',
    { services: { app: server(2, { ...DATA, ...waitsFor('upgrade') }), upgrade: oneShot(2, 'sleep 1', DATA) } },
    /^-app1 \+upgrade2 -upgrade2 \+app2$/,
  ],
])(
  'after a crash at any engine call, %s',
  { tags: 'release-too', timeout: 180_000 },
  async (_name, update, expected) => {
    /** Returns the number of engine calls. */
    const deploy = async (crash?: [number, 'before' | 'after']): Promise<number> => {
      const sim = new SimEnvironment();
      try {
        await apply(sim, { services: { app: server(1, DATA) } });
        sim.source.push(render(update));
        const read = trace(sim);
        const before = sim.world.count();
        if (crash) {
          await applyUntilCrash(sim, ...crash);
          await sim.clock.advance(60_000);
        }
        expect([...((await sim.apply())?.failures.values() ?? [])], `crash at ${crash}`).toEqual([]);
        expect(read(), `crash at ${crash}`).toMatch(expected);
        return sim.world.count() - before;
      } finally {
        sim.dispose();
      }
    };
    const calls = await deploy();
    const crashes = countTo(calls).flatMap((call) =>
      (['before', 'after'] as const).map((when): [number, typeof when] => [call, when]),
    );
    for (const crash of sweep(crashes, everyNth(5))) await deploy(crash);
  },
);
