// What an uninstall leaves behind for a later stack of the same name.
import { expect, it, onTestFinished } from 'vitest';
import { recordManualRollback } from '../../../src/operations/deploy/rollback.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

const declareShop = (version: number) => ({
  'stacks/shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    environment: [V=${version}]\n`,
});

it('reinstalls a rolled back stack from git, not from its old rollback target', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const { ctx, deps } = sim;
  for (const version of [1, 2]) {
    sim.source.push(declareShop(version));
    await sim.apply();
  }
  const tip = await sim.source.fetch();
  const rollback = await recordManualRollback(ctx, 'shop', await ctx.reader.read(tip), undefined);
  await sim.apply();
  const applied = deps.store.applied('shop')!;
  expect(applied.revision).toBe(rollback.to);

  await sim.run(uninstall(ctx, applied, 'test', new AbortController().signal));
  expect(deps.state.stack.rollbacks.get('shop')).toBeNull();
  await sim.apply();
  expect(deps.store.applied('shop')?.revision).toBe(tip);
});

it('removes a stack whose uninstall hooks fail by the printed commands, and keeps its volume', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const run = (line: string) => sim.run(windlass(sim, line.split(' ')));
  const findSkip = (text: string): string => /`windlass (prune shop --skip-hook [^`]+)`/.exec(text)?.[1] ?? 'none';
  sim.source.push({
    'stacks/shop/compose.yaml':
      'services: { web: { image: "windlass-test/busybox:1", volumes: ["data:/data"] } }\nvolumes: { data: {} }\n',
    'stacks/shop/stack.yaml': `apiVersion: windlass/v1
kind: Stack
hooks:
  pre_uninstall: [{ exec: { service: web, command: "true" } }]
  post_uninstall: [{ http: { url: "http://127.0.0.1:1/gone" } }]
`,
    'stacks/other/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n',
  });
  expect(await run('apply --yes')).toMatchObject({ code: 0 });
  sim.world.stop('shop-web-1');
  sim.source.push({ 'stacks/shop': null });
  const { digest } = JSON.parse((await run('prune shop -o json')).out) as { digest: string };
  const failure = await run(`prune shop --confirm ${digest}`);
  expect(failure.code).toBe(1);
  expect(findSkip((await run('get shop')).out)).toBe(findSkip(failure.err));
  expect((await run(`prune --skip-hook pre_uninstall --confirm ${digest}`)).code).toBe(3);
  expect((await run(`prune shop --skip-hook pre_backup --confirm ${digest}`)).code).toBe(3);
  expect(sim.world.containersOf('shop')).toHaveLength(1);

  const second = await run(findSkip(failure.err));
  expect(second.code).toBe(1);
  expect(sim.world.containersOf('shop')).toEqual([]);
  expect((await run(findSkip(second.err))).code).toBe(0);
  expect(sim.deps.store.applied('shop')).toBeNull();
  expect(sim.world.engine.volumes.has('shop_data')).toBe(true);
});
