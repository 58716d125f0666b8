// The section of a merged pull request, while a controller deploys it on the simulated engine.
import { expect, it } from 'vitest';
import { Controller } from '../../../src/controller/controller.ts';
import { findDeployResults, readMergedChange } from '../../../src/operations/preview/deploy-results.ts';
import { createSpecSection } from '../../../src/operations/pull-requests/spec-section.ts';
import { compose, deployFleet, type Files, stackFile } from './preview-fixture.ts';

const SHOP = 'stacks/shop/compose.yaml';
const BLOG = 'stacks/blog/compose.yaml';

async function merge(changes: Files, files: Files = {}) {
  const { sim, open, push } = await deployFleet({ [SHOP]: compose(), [BLOG]: compose(), ...files });
  const input = open(changes);
  push({ 'stacks/other/compose.yaml': 'services: { api: { image: "windlass-test/busybox:1" } }' });
  const commit = push(changes);
  return {
    push,
    async reconcile() {
      const controller = new Controller({ deps: sim.deps, pollMs: 1_000, intervalMs: 3_600_000, log: () => {} });
      await sim.run(controller.start());
      await sim.run(sim.clock.sleep(30_000));
      await sim.run(controller.stop());
    },
    async read() {
      const merged = await input(commit);
      const results = await findDeployResults(merged, await readMergedChange(merged, commit));
      const section = await createSpecSection()(merged);
      return [section?.state, ...results.map(({ stack, outcome }) => `${stack} ${outcome}`)];
    },
  };
}

it('waits for the deploy and the uninstall, and keeps their result after a later change', async () => {
  const { read, reconcile, push } = await merge({ [SHOP]: compose('user: b'), [BLOG]: null });
  expect(await read()).toEqual(['pending', 'blog waiting', 'shop waiting']);
  await reconcile();
  expect(await read()).toEqual(['success', 'blog succeeded', 'shop succeeded']);
  push({ [SHOP]: compose('user: c') });
  expect(await read()).toEqual(['success', 'blog succeeded', 'shop succeeded']);
});

it('waits for the deploy that puts a changed job into effect', async () => {
  const job = 'apiVersion: windlass/v1\nkind: Job\nservice: web\ncommand: "true"\nschedule: "0 3 1 1 *"\n';
  const { read, reconcile } = await merge({
    'stacks/shop/report.job.yaml': job,
    'stacks/shop/stack.yaml': stackFile(''),
  });
  expect(await read()).toEqual(['pending', 'shop waiting']);
  await reconcile();
  expect(await read()).toEqual(['success', 'shop succeeded']);
});

it.each<[string, Files, (string | undefined)[]]>([
  ['a missing image', { [SHOP]: 'services: { web: { image: missing } }' }, ['failure', 'shop failed']],
  ['an invalid file', { [SHOP]: compose('imag: x') }, ['failure', 'shop failed']],
  ['nothing for a comment', { [SHOP]: `${compose()}# comment\n` }, [undefined]],
  ['a new setting', { 'stacks/shop/stack.yaml': stackFile('drift: warn') }, ['success', 'shop succeeded']],
  [
    'a rollback',
    {
      [SHOP]: compose('command: ["false"]\n    restart: always'),
      'stacks/shop/stack.yaml': stackFile('onFailure: rollback'),
    },
    ['failure', 'shop rolled back'],
  ],
  [
    'a suspended stack',
    { [SHOP]: compose('user: b'), 'stacks/shop/stack.yaml': stackFile('suspend: { reason: repair }') },
    ['pending', 'shop waiting'],
  ],
])('reports %s', async (_, changes, expected) => {
  const { read, reconcile } = await merge(changes);
  await reconcile();
  expect(await read()).toEqual(expected);
});

it('reports a change that a later commit replaced before it was deployed', async () => {
  const { read, reconcile, push } = await merge({ [SHOP]: compose('user: b') });
  push({ [SHOP]: compose('user: c') });
  await reconcile();
  expect(await read()).toEqual(['success', 'shop superseded']);
});
