// The version number enters manifests and two caches, but nothing that decides whether a container is recreated.
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { readBundledApps, readVersion } from '../../src/bootstrap/package-files.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { RestoreWorld } from '../sim/restore-world.ts';
import { declareFleet, SECOND_FLEET } from './digest-inputs.ts';

it.each(['0.1.0', '0.2.0', '0.3.0', '0.4.0', '0.5.0', '0.6.0', '0.7.0', '0.8.0'])(
  'applies a plan that version %s saved, and recreates nothing that it deployed',
  async (released) => {
    const world = new RestoreWorld();
    const { sim } = world;
    onTestFinished(() => sim.dispose());
    const run = async (version: string, ...args: string[]) => {
      world.restart();
      sim.deps = { ...sim.deps, settings: { ...sim.deps.settings, version, bundled: readBundledApps() } };
      const { code, out, err } = await windlass(sim, args);
      expect(code, `${out}${err}`).toBe(0);
    };
    const listRunning = () => [
      ...[sim.world, ...sim.otherWorlds.values()].flatMap(({ engine }) => [...engine.containers.keys()]),
      ...sim.world.swarm.liveTasks('cluster_web').map(({ ID }) => ID),
    ];
    const savedPlan = join(sim.dir, 'plan.json');
    const addedStack = { 'stacks/new/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' };

    declareFleet(world, SECOND_FLEET);
    await run(released, 'apply', '--yes');
    const deployed = listRunning();
    expect(deployed.length).toBeGreaterThanOrEqual(9);
    sim.source.push(addedStack);
    await run(released, 'plan', '--out', savedPlan);

    expect(readVersion()).not.toBe(released);
    await run(readVersion(), 'apply', savedPlan, '--yes');
    await run(readVersion(), 'plan', '--detailed-exitcode');
    await run(readVersion(), 'run', '--once');
    expect(listRunning()).toEqual(expect.arrayContaining(deployed));
    expect(listRunning()).toHaveLength(deployed.length + 1);
  },
);
