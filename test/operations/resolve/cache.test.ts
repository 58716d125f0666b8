// A stack that is resolved at two revisions in turn, as a held or restored one is.
import { afterEach, beforeEach, expect, it, vi } from 'vitest';
import { OperationContext } from '../../../src/operations/context.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
let secret: string;
beforeEach(() => {
  sim = new SimEnvironment();
  secret = 'first-value';
  sim.deps = { ...sim.deps, providers: { env: { read: async () => secret } } };
  sim.ctx = new OperationContext(sim.deps);
});
afterEach(() => sim.dispose());

/** Returns a function that resolves the stack at the new commit. */
async function commit(command: string) {
  sim.source.push({
    'shop/stack.yaml': '{ apiVersion: windlass/v1, kind: Stack, vars: { TOKEN: "ref+env://TOKEN" } }',
    'shop/compose.yaml': `services:\n  web:\n    image: windlass-test/busybox:1\n    command: ${command}\n    environment: ["TOKEN=\${TOKEN}"]\n`,
  });
  const snapshot = await sim.ctx.reader.read(await sim.source.fetch());
  return async () => (await sim.ctx.resolver.resolve(snapshot.fleet.stacks.get('shop')!, snapshot)).desired.digest;
}

it('runs Compose once for each revision, and stores the one that was asked for last', async () => {
  const [resolveOld, resolveNew] = [await commit('old'), await commit('new')];
  const digests = [await resolveOld(), await resolveNew()];
  expect(digests[0]).not.toBe(digests[1]);
  const compose = vi.spyOn(sim.deps.engine, 'resolve');
  expect([await resolveOld(), await resolveNew(), await resolveOld()]).toEqual([...digests, digests[0]]);
  expect(compose).not.toHaveBeenCalled();
  expect(sim.deps.store.resolved('shop')?.digest).toBe(digests[0]);
});

it('resolves the earlier revision again when its secret has changed', async () => {
  const [resolveOld, resolveNew] = [await commit('old'), await commit('new')];
  const before = await resolveOld();
  await resolveNew();
  secret = 'second-value';
  expect(await resolveOld()).not.toBe(before);
});
