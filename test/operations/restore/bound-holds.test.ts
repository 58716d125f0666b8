// Tests that the hold of a restore outlasts the host files of the commit that it began with.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import { endBoundHold } from '../../../src/operations/reconcile/bound-holds.ts';
import { createRestoredHold } from '../../../src/operations/reconcile/request-holds.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

it.each(['before', 'after'])('keeps a hold until a fix, if a renamed env file appears %s its commit', async (when) => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const host = join(sim.dir, 'env');
  mkdirSync(host);
  sim.useOverlay(null, [host]);
  const { store, state, source } = sim.deps;
  const write = (name: string) => writeFileSync(join(host, name), 'MODE=a\n');
  const push = (name: string, tag = 1) =>
    sim.source.push({
      'shop/compose.yaml': `services: { web: { image: "windlass-test/web:${tag}", env_file: "${join(host, name)}" } }`,
    });
  const isHeldAfterRestart = async (commit: string) => {
    const ctx = new OperationContext(sim.deps);
    state.source.acceptedCommits.put(source.spec.name, commit);
    await endBoundHold(ctx, 'shop', await ctx.reader.read(commit));
    return store.holds('shop').length > 0;
  };
  write('old');
  const whileDeclared = (await sim.ctx.reader.read(push('old'))).fleet.stacks.get('shop')!.sourceDigest;
  store.putHold('shop', { ...createRestoredHold('archive', sim.clock.nowMs()), whileDeclared });

  if (when === 'before') write('new');
  const renamed = push('new');
  expect(await isHeldAfterRestart(renamed)).toBe(true);
  write('new');
  rmSync(join(host, 'old'));
  expect(await isHeldAfterRestart(renamed)).toBe(true);
  expect(await isHeldAfterRestart(sim.source.push({ 'README.md': 'text' }))).toBe(true);

  rmSync(join(host, 'new'));
  write('fixed');
  expect(await isHeldAfterRestart(push('fixed', 2))).toBe(false);
});
