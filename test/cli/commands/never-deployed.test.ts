// Tests manual commands on a stack that was never deployed or does not exist.
import { afterEach, describe, expect, it } from 'vitest';
import { SimEnvironment } from '../../sim/sim-environment.ts';
import { windlass } from '../fake-terminal.ts';

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

function fleet(script = 'echo hi') {
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push({
    'stacks/shop/compose.yaml': 'services:\n  web:\n    image: windlass-test/busybox:1\n',
    'stacks/shop/say.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: ${script}\n`,
    'stacks/shop/stack.yaml':
      'apiVersion: windlass/v1\nkind: Stack\nhooks:\n  test: [{ scale: { web: 0 } }]\n  post_install: [{ job: say }]\n',
  });
  const run = (line: string) => sim.run(windlass(sim, line.split(' ')));
  return { sim, run };
}

const MANUAL_COMMANDS = [
  'hooks run NAME test',
  'hooks run NAME post_update',
  'stack test NAME',
  'stack scale NAME web=0',
  'stack stop NAME',
  'stack start NAME',
  'stack restart NAME',
  'rollback NAME --yes',
  'backup NAME',
  'logs NAME',
];

describe('manual commands', () => {
  it.each(MANUAL_COMMANDS)('`windlass %s` on an undeployed stack suggests apply and changes nothing', async (line) => {
    const { sim, run } = fleet();
    const { code, err } = await run(line.replace('NAME', 'shop'));
    expect(err).toMatch(/error\[NOT_FOUND\]: .*`windlass apply --stack shop`/);
    expect(code).toBe(3);
    expect(sim.deps.store.runs({})).toEqual([]);
    expect(sim.deps.store.leases()).toEqual([]);
    expect(sim.deps.store.holds('shop')).toEqual([]);
    expect(sim.world.mutatingCalls()).toEqual([]);
  });

  it.each([
    ...MANUAL_COMMANDS,
    'suspend NAME',
    'resume NAME',
    'hooks show NAME',
    'hooks graph NAME test',
    'hooks log NAME test',
  ])('`windlass %s` on an unknown stack suggests the closest name', async (line) => {
    const { sim, run } = fleet();
    await sim.apply();
    const { code, err } = await run(line.replace('NAME', 'shpo'));
    expect(err).toMatch(/^error\[NOT_FOUND\]: .*shpo.* main@.*did you mean shop\?$/m);
    expect(code).toBe(3);
    expect(sim.deps.store.runs({ stack: 'shpo' })).toEqual([]);
    expect(sim.deps.store.holds('shpo')).toEqual([]);
  });

  it.each(MANUAL_COMMANDS.filter((line) => !line.startsWith('logs')))(
    '`windlass %s` does not touch an unmanaged project of the same name',
    async (line) => {
      const { sim, run } = fleet();
      await sim.apply();
      // Make the project look as if this state directory had never deployed it.
      sim.deps.state.clearStack('shop', 'reset');
      for (const { spec } of sim.world.containersOf('shop'))
        Object.assign(spec.labels, { 'com.docker.compose.project.working_dir': '/srv/shop' });
      expect((await run('plan')).out).toContain('error[PROJECT_CONFLICT]');
      await run('suspend shop');
      const before = sim.deps.store.runs({}).length;
      sim.world.clearCalls();
      const { code, err } = await run(line.replace('NAME', 'shop'));
      expect(err).toMatch(/error\[NOT_FOUND\]: .*`windlass apply --stack shop`/);
      expect(code).toBe(3);
      expect(sim.world.mutatingCalls()).toEqual([]);
      expect(sim.world.containersOf('shop').map((container) => container.state)).toContain('running');
      expect(sim.deps.store.holds('shop').map((hold) => hold.kind)).toEqual(['suspended']);
      expect(sim.deps.store.runs({})).toHaveLength(before);
    },
  );

  it('a suspended stack that was never deployed is not scaled', async () => {
    const { run } = fleet();
    await run('suspend shop');
    expect((await run('stack scale shop web=0')).err).toContain('stack shop is not deployed');
  });

  it('running hooks of an invalid, undeployed stack reports the spec error', async () => {
    const { sim, run } = fleet();
    sim.source.push({ 'stacks/shop/stack.yaml': 'kind: [' });
    const { code, err } = await run('hooks run shop test');
    expect(err).toContain('stacks/shop/stack.yaml:1:');
    expect(code).toBe(3);
  });

  it('a hook phase runs after a first deploy that failed', async () => {
    const { sim, run } = fleet('exit 3');
    expect([...(await sim.apply())!.failures.keys()]).toEqual(['shop']);
    const { code, err } = await run('hooks run shop test');
    expect(err).toContain('test of shop: succeeded');
    expect(code).toBe(0);
  });
});
