// The servers that a failed pre hook has started on the files of the failed revision.
import { expect, it } from 'vitest';
import { HookFleet, job, shop } from '../../controller/hook-fleet.ts';

const fleet = new HookFleet();

const version = (text: string, actions: string) => ({
  ...shop({
    web: 'volumes: ["./site.conf:/site.conf:ro"]',
    hooks: `  pre_update: [${actions}]\n`,
    settings: 'oneShotAttempts: 1\n',
    work: job('false'),
  }),
  'shop/site.conf': text,
});

it.each([
  ['replaces one that the hook started again', '{ scale: { web: 0 } }, { job: work }', true],
  ['keeps one that ran throughout', '{ scale: { side: 0 } }, { job: work }', false],
])('a revert %s', async (_, actions, isReplaced) => {
  await fleet.deploy(version('old', actions));
  await fleet.fail(version('new', actions), 'HookFailed');
  const { id, state } = fleet.container('web')!;
  expect([state, fleet.sim.deps.state.stack.editedFiles.get('shop') !== null]).toEqual(['running', isReplaced]);
  await fleet.deploy(version('old', actions));
  expect(fleet.container('web')?.id !== id).toBe(isReplaced);
});
