// The servers that a failed pre hook has started on the files of the failed revision.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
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

it('a revert replaces a container whose mount point the failed revision has replaced', async () => {
  const hooks = '  pre_update: [{ job: work }]\n';
  const release = (mounts: string) =>
    shop({ web: `volumes: ["./conf:/conf"${mounts}]`, hooks, settings: 'oneShotAttempts: 1\n', work: job('false') });
  const old = { ...release(', "./extra:/conf/extra:ro"'), 'shop/conf/main': 'main', 'shop/extra': 'extra' };
  await fleet.deploy(old);
  const { id } = fleet.container('web')!;
  writeFileSync(join(fleet.sim.dir, 'stacks/shop/tree/shop/conf/extra'), '');
  await fleet.fail({ ...release(''), 'shop/extra': null, 'shop/conf/extra': 'extra' }, 'HookFailed');
  await fleet.deploy({ ...old, 'shop/conf/extra': null });
  expect(fleet.container('web')?.id).not.toBe(id);
});
