// `validate` checks a commit, so it must say which changes it did not see.
import { expect, it, onTestFinished } from 'vitest';
import { App } from '../../src/app/app.ts';
import { RestoreWorld } from '../sim/restore-world.ts';
import { QUIET_CALL } from './quiet-call.ts';

it('reports uncommitted changes when an archive store is configured', async () => {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  world.sim.source.push({ 'stacks/shop/compose.yaml': 'services: { web: { image: "windlass-test/busybox:1" } }\n' });
  const source = Object.assign(world.sim.source, { listUncommitted: async () => ['stacks/shop/compose.yaml'] });
  const { result } = await new App({ ...world.ctx.deps, source }).stacks.validate({ worktree: false }, QUIET_CALL);
  expect(world.ctx.deps.archives).toBeTruthy();
  expect(result.ignoredUncommitted).toEqual(['stacks/shop/compose.yaml']);
});
