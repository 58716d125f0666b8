// The event of a heal says what was undone, and how to keep it.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { describeHeal } from '../../../src/operations/reconcile/describe-heal.ts';
import { SimEnvironment } from '../../sim/sim-environment.ts';

let sim: SimEnvironment;
let folder: string;

async function evaluate() {
  const [stack] = await sim.evaluate();
  if (stack?.kind !== 'evaluated') throw new Error('the stack was not evaluated');
  return stack;
}

beforeEach(async () => {
  sim = new SimEnvironment();
  folder = join(sim.dir, 'checkout/shop/conf');
  mkdirSync(folder, { recursive: true });
  sim.useOverlay(join(sim.dir, 'checkout'));
  sim.source.push({
    'shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1", volumes: ["./conf:/conf:ro"] } }',
    'shop/conf/edited': 'old',
    'shop/conf/same': 'old',
  });
  await sim.apply();
});
afterEach(() => sim.dispose());

it('names `stack stop` for a container that was removed', async () => {
  sim.world.remove('shop-web-1');
  expect(await describeHeal(sim.deps, await evaluate())).toContain('`windlass stack stop shop`');
});

it('names the edited file of a container that Compose started from the checkout', async () => {
  writeFileSync(join(folder, 'edited'), 'new');
  writeFileSync(join(folder, 'same'), 'old');
  const stack = await evaluate();
  const [deployed] = stack.index.containers.get('shop') ?? [];
  const container = { ...deployed!, mounts: [{ kind: 'bind', name: '', source: folder, destination: '/conf' }] };
  const change = { repair: 'recreate', cause: 'definition-foreign', service: 'web', id: container.id } as const;
  const message = await describeHeal(sim.deps, {
    ...stack,
    index: { ...stack.index, containers: new Map([['shop', [container]]]) },
    diff: {
      ...stack.diff,
      changes: [{ ...change, name: container.name, detail: '', fields: [], argument: '', aliases: [] }],
    },
  });
  expect(message).toContain(`commit and push ${folder}/edited`);
  expect(message).not.toContain(`${folder}/same`);
  expect(message).not.toContain('stack stop');
});
