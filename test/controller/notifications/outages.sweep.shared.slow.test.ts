// Crosses each state of a stack with each way in which its running version can fail. Each cell gives one alert and one recovery.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { sweep } from '../../sweep.ts';
import { FAILURES, OutageFleet, type Runtime } from './outage-fleet.ts';

let fleet: OutageFleet;
afterEach(() => fleet.dispose());

const STATES: Record<string, () => Promise<unknown>> = {
  ready: async () => {},
  suspended: () => fleet.hold({ kind: 'suspended' }, 'Unknown Suspended'),
  'held by a restore': () => fleet.hold({ kind: 'held', because: 'restored' }, 'False Held'),
  invalid: () => fleet.change({ 'stacks/shop/compose.yaml': 'services: [' }, 'InvalidSpec'),
  'outside its window': () =>
    fleet.change(
      fleet.shop({ version: 2, settings: 'windows: [{ allow: "0 0 29 2 *", duration: 1m }]' }),
      'OutsideWindow',
    ),
  'waiting for a dependency': () =>
    fleet.change(
      { ...fleet.shop({ version: 2, settings: 'dependsOn: [db]' }), ...fleet.declare('db', 'missing:1') },
      'DependencyNotReady',
    ),
  'failing its pre hook': () =>
    fleet.change(
      {
        ...fleet.shop({ version: 2, settings: 'hooks: { pre_update: [{ job: fail }] }' }),
        'stacks/shop/fail.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: side\nscript: "false"\n',
      },
      'HookFailed',
    ),
  'failing to update another service': () => {
    fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.exit1);
    return fleet.change(fleet.shop({ side: 2 }), 'CrashLoop', 'Failed');
  },
  'rolled back': () => {
    fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.exit1);
    return fleet.change(fleet.shop({ version: 2, settings: 'onFailure: rollback' }), 'RolledBack');
  },
  'dropped from git and kept': async () => {
    await fleet.change(fleet.shop({ settings: 'prune: false' }), 'Succeeded');
    fleet.push({ 'stacks/shop': null, ...fleet.declare('db', 'web:1') });
  },
  'cut off from git': async () => {
    fleet.sim.source.reachable = false;
  },
  'behind a refused commit': async () => fleet.sim.source.push(fleet.shop({ version: 2 }), []),
  'without a revision after a restart': async () => {
    fleet.sim.source.reachable = false;
    fleet.sim.source.tip = async () => null;
    await fleet.restart();
  },
};

describe.each<Runtime>(['compose', 'swarm'])('on %s', (runtime) => {
  const states = sweep(
    Object.keys(STATES),
    runtime === 'swarm' ? ['ready'] : ['held by a restore', 'rolled back', 'cut off from git'],
  );

  beforeEach(() => {
    fleet = new OutageFleet(runtime);
  });

  // The failures follow each other on one stack, which also shows that an outage leaves nothing behind.
  it.each(states)(
    'a stack that is %s',
    async (state) => {
      await fleet.install();
      await STATES[state]?.();
      await fleet.pass(45_000);
      expect(fleet.takeOutages()).toEqual([]);
      const cells: Record<string, string[]> = {};
      for (const [name, failure] of Object.entries(FAILURES[runtime])) {
        await failure.begin(fleet);
        await fleet.pass(60_000);
        const alerts = fleet.takeOutages();
        const shown = fleet.readHealthy()?.status;
        if (failure.restarts) await fleet.restart();
        await fleet.pass(5_000);
        await failure.end(fleet);
        await fleet.untilRecovered();
        cells[name] = [...alerts, `Healthy ${shown}`, ...fleet.takeOutages()];
      }
      const expected = ['firing', 'Healthy False', 'resolved'];
      expect(cells).toEqual(Object.fromEntries(Object.keys(cells).map((name) => [name, expected])));
    },
    600_000,
  );
});
