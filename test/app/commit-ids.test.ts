// The commit IDs that one command prints are accepted by the others.
import { expect, it, onTestFinished } from 'vitest';
import { findDeployedRevision } from '../../src/app/deployments/commit-ids.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { SimEnvironment } from '../sim/sim-environment.ts';

const shop = (tag: number) => ({
  'stacks/shop/compose.yaml': `services: { web: { image: "windlass-test/web:${tag}" } }`,
});

it('takes the abbreviated revision and the change of a run in `wait` and `rollback`', async () => {
  const sim = new SimEnvironment();
  onTestFinished(() => sim.dispose());
  const run = async (line: string) => (await windlass(sim, line.split(' '))).code;
  const change = sim.source.push(shop(1));
  const revision = sim.source.push({ 'README.md': 'one' });
  await run('apply --yes');
  sim.source.push({ 'README.md': 'two' });
  await run('apply --yes');
  const ids = [revision, change].map((id) => id.slice(0, 7));
  for (const id of ids) expect(await run(`wait shop --revision ${id} --timeout 1s`)).toBe(0);
  sim.source.push(shop(2));
  await run('apply --yes');
  expect(await run(`wait shop --revision ${ids[0]} --timeout 1s`)).toBe(1);
  for (const id of ids) expect(await findDeployedRevision(sim.ctx, 'shop', id)).toBe(revision);
  expect(await run('rollback shop --to 0000000 --yes')).not.toBe(0);
  expect(await run(`rollback shop --to ${ids[1]} --yes`)).toBe(0);
  // The images are recorded under the deployed revision.
  expect(sim.deps.store.applied('shop')).toMatchObject({ revision, commitId: change });
});
