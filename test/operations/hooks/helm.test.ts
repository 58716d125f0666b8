// Tests the hook behaviour that Helm users expect, through the CLI. The comparison table is in src/hooks/README.md.
import { afterEach, describe, expect, it } from 'vitest';
import { windlass } from '../../cli/fake-terminal.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const IMAGE = 'windlass-test/busybox:1';
const web = (more = '') => `services:\n  web:\n    image: ${IMAGE}\n${more}`;
const hooks = (phases: string): string => `apiVersion: windlass/v1\nkind: Stack\nhooks: ${phases}\n`;
const job = (script: string, more = ''): string =>
  `apiVersion: windlass/v1\nkind: Job\nservice: web\nscript: ${JSON.stringify(script)}\n${more}`;

const sims: SimEnvironment[] = [];
afterEach(() => {
  for (const sim of sims.splice(0)) sim.dispose();
});

/** Sets up a simulated Windlass with a fleet made of the given files. */
function fleet(files: Record<string, string>) {
  const sim = new SimEnvironment();
  sims.push(sim);
  sim.source.push(files);
  return {
    sim,
    push: (more: Record<string, string | null>) => sim.source.push(more),
    run: (...args: string[]) => sim.run(windlass(sim, args)),
    /** Lists the names of the stack's running containers. */
    running: (): readonly string[] =>
      sim.world
        .containersOf('shop')
        .filter((container) => container.state === 'running')
        .map((container) => container.name),
    phases: (): readonly string[] =>
      (sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks ?? []).map((hook) => `${hook.phase} ${hook.outcome}`),
    tails: (): readonly string[] =>
      (sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks ?? []).flatMap((hook) =>
        hook.actions.flatMap((action) => action.tail),
      ),
  };
}

const shop = (phases: string, jobs: Record<string, string>, compose = web()): Record<string, string> => ({
  'stacks/shop/compose.yaml': compose,
  'stacks/shop/stack.yaml': hooks(phases),
  ...Object.fromEntries(Object.entries(jobs).map(([name, text]) => [`stacks/shop/${name}.job.yaml`, text])),
});

describe('Helm-compatible hook behaviour', () => {
  it('a failed pre_install creates no service containers', async () => {
    const { run, running, phases } = fleet(
      shop('{pre_install: [{job: check}], post_install: [{job: seed}]}', { check: job('exit 1'), seed: job('true') }),
    );
    const { code, err } = await run('apply', '--yes');
    expect([code, err]).toEqual([1, expect.stringMatching(/HOOK_FAILED.*pre_install/s)]);
    expect(running()).toEqual([]);
    expect(phases()).toEqual(['pre_install failed']);
  });

  it('a failed pre_update leaves the running containers unchanged', async () => {
    const { run, push, sim, running, phases } = fleet(shop('{pre_update: [{job: check}]}', { check: job('exit 1') }));
    expect((await run('apply', '--yes')).code).toBe(0);
    const before = sim.world.container('shop-web-1').id;
    push({ 'stacks/shop/compose.yaml': web('    environment: { MODE: fast }\n') });
    expect((await run('apply', '--yes')).code).toBe(1);
    expect(running()).toEqual(['shop-web-1']);
    expect(sim.world.container('shop-web-1').id).toBe(before);
    expect(phases()).toEqual(['pre_update failed']);
  });

  it('post_install waits until everything is ready, as with --wait', async () => {
    const check = '    healthcheck: { test: ["CMD", "true"] }\n';
    // Omit `service`, because the simulator would give the job that service's behaviour.
    const seed = job('true').replace('service: web', `image: ${IMAGE}`);
    const { run, sim, phases } = fleet(shop('{post_install: [{job: seed}]}', { seed }, web(check)));
    sim.world.setBehaviour('shop/web', behaviours.slowStart(20_000));
    expect((await run('apply', '--yes')).code).toBe(0);
    const [hook] = sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks ?? [];
    const { startedAtMs } = sim.world.container('shop-web-1');
    expect((hook?.startedAtMs ?? 0) - startedAtMs).toBeGreaterThanOrEqual(20_000);
    expect(phases()).toEqual(['post_install succeeded']);
  });

  it('a failed post_install fails the deploy, and the retry starts with that phase', async () => {
    const { run, push, sim, running, phases } = fleet(shop('{post_install: [{job: seed}]}', { seed: job('exit 3') }));
    const { code, err } = await run('apply', '--yes');
    expect([code, err]).toEqual([1, expect.stringMatching(/HOOK_FAILED.*seed/s)]);
    expect(running()).toEqual(['shop-web-1']);
    sim.world.clearCalls();
    push({ 'stacks/shop/seed.job.yaml': job('true') });
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(phases()).toEqual(['post_install succeeded']);
    expect(sim.world.mutatingCalls().map((call) => call.method)).not.toContain('up');
  });

  it('pre_uninstall and post_uninstall run around the removal', async () => {
    const { run, push, sim } = fleet({
      ...shop('{pre_uninstall: [{job: drain}], post_uninstall: [{job: tell}]}', {
        drain: job('echo draining'),
        tell: job('echo gone'),
      }),
      'stacks/blog/compose.yaml': web(),
      'stacks/news/compose.yaml': web(),
      'stacks/wiki/compose.yaml': web(),
    });
    expect((await run('apply', '--yes')).code).toBe(0);
    push({
      'stacks/shop/compose.yaml': null,
      'stacks/shop/stack.yaml': null,
      'stacks/shop/drain.job.yaml': null,
      'stacks/shop/tell.job.yaml': null,
    });
    const { code, err } = await run('apply', '--yes');
    expect([code, err]).toEqual([0, err]);
    const ran = sim.deps.store.runs({ stack: 'shop', limit: 1 })[0];
    expect([ran?.operation, ...(ran?.hooks ?? []).map((hook) => `${hook.phase} ${hook.outcome}`)]).toEqual([
      'uninstall',
      'pre_uninstall succeeded',
      'post_uninstall succeeded',
    ]);
    expect(sim.world.containersOf('shop').filter((container) => container.name === 'shop-web-1')).toEqual([]);
  });

  it('pre_rollback and post_rollback run instead of update hooks', async () => {
    const { run, push, phases } = fleet(
      shop('{pre_update: [{job: a}], pre_rollback: [{job: a}], post_rollback: [{job: a}]}', { a: job('true') }),
    );
    expect((await run('apply', '--yes')).code).toBe(0);
    push({ 'stacks/shop/compose.yaml': web('    environment: { MODE: fast }\n') });
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(phases()).toEqual(['pre_update succeeded']);
    const { code, err } = await run('rollback', 'shop', '--yes');
    expect([code, err]).toEqual([0, err]);
    expect(phases()).toEqual(['pre_rollback succeeded', 'post_rollback succeeded']);
  });

  it('the environment of an app job is rendered with the stack variables', async () => {
    const app = 'apiVersion: windlass/v1\nkind: App\nversion: "1"\n';
    const { sim, run } = fleet({
      'apps/shop/app.yaml': `${app}vars: {size: {default: "10"}}\nhooks: {post_install: [{job: seed}]}\n`,
      'apps/shop/compose.yaml': web(),
      'apps/shop/seed.job.yaml': job('true', 'environment: { SIZE: "{{ vars.size }}", OF: "{{ stack.name }}" }\n'),
      'stacks/shop.yaml': 'apiVersion: windlass/v1\nkind: Stack\napp: shop\nvars: {size: "20"}\n',
    });
    const shown = JSON.parse((await run('hooks', 'show', 'shop', '-o', 'json')).out);
    expect(shown[0].actions[0].job.environment).toEqual({ SIZE: '20', OF: 'shop' });
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(sim.deps.store.runs({ stack: 'shop', limit: 1 })[0]?.hooks).toHaveLength(1);
  });

  it('phases can share a list through a YAML anchor', async () => {
    const { run, push, phases } = fleet(
      shop('\n  post_install: &seed [{job: seed}]\n  post_update: *seed', { seed: job('echo seeded') }),
    );
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(phases()).toEqual(['post_install succeeded']);
    push({ 'stacks/shop/compose.yaml': web('    environment: { MODE: fast }\n') });
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(phases()).toEqual(['post_update succeeded']);
  });

  it('job output stays in the history after the container is deleted', async () => {
    const { sim, run, tails } = fleet(
      shop('{post_install: [{job: seed}]}', { seed: job('echo 12 rows', 'delete_policy: succeeded\n') }),
    );
    expect((await run('apply', '--yes')).code).toBe(0);
    expect(tails()).toEqual(['12 rows']);
    expect(sim.world.containersOf('shop').map((container) => container.name)).toEqual(['shop-web-1']);
  });

  it('drift repair and no-op deploys run no hooks', async () => {
    const { sim, run, phases } = fleet(
      shop('{pre_update: [{job: a}], post_update: [{job: a}], post_deployed: [{job: a}]}', { a: job('true') }),
    );
    expect((await run('apply', '--yes')).code).toBe(0);
    sim.world.remove('shop-web-1');
    expect((await run('apply', '--yes')).code).toBe(0);
    expect((await run('apply', '--yes')).code).toBe(0);
    const [newest] = sim.deps.store.runs({ stack: 'shop', limit: 1 });
    expect(newest).toMatchObject({ operation: 'heal', outcome: 'succeeded' });
    expect(phases()).toEqual([]);
  });
});
