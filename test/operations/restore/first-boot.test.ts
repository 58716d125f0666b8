// Tests the first boot of a plain stack, whose replay job reads its dump from a folder.
import { expect, it } from 'vitest';
import type { Applied } from '../../../src/core/state/applied.ts';
import { locateBindSource } from '../../../src/core/state/relative-bind.ts';
import { restore } from '../../../src/operations/restore/restore.ts';
import { getTreeDir } from '../../../src/operations/stack-paths.ts';
import { RestoreWorld } from '../../sim/restore-world.ts';
import { DOUBLE, planned, worlds } from './restore-fixture.ts';

const FILES = {
  'shop/compose.yaml': `services:
  db: { image: "windlass-test/busybox:1", container_name: shop-sql, volumes: ["./dump:/dump", "/etc/localtime:/etc/localtime:ro"] }
  web: { image: "windlass-test/busybox:1", depends_on: [db], volumes: ["media:/media"] }
volumes: { media: {} }
`,
  'shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nbackup: { dump: [say], restore: [say] }\n',
  'shop/say.job.yaml': 'apiVersion: windlass/v1\nkind: Job\nservice: db\nvolumes: ["./dump:/dump"]\nscript: echo hi\n',
};

it.each([
  ['a stack that may reach the host', {}, { allow: ['shop'] }],
  ['a stack with a grant', {}, { allow: [], grants: { shop: { paths: ['/etc/localtime:ro'] } } }],
  ['the copy of a drill', { target: 'shop-drill', enclosed: [] }, { allow: ['shop'] }],
])('starts only the server of %s, and gives its job the staged folder', async (_, request, access) => {
  const world = new RestoreWorld();
  worlds.push(world);
  const { settings, store } = world.ctx.deps;
  Object.assign(settings, { hostAccess: { ...access, controllerPaths: [], helperImages: [] } });
  world.sim.source.push(FILES);
  await world.sim.apply();
  const change = { ...DOUBLE, version: 7, bootServices: ['db'] };
  const archive = await world.archive('shop', { volumes: {}, folders: { 'shop/dump': 'rows' }, change });
  const plan = await planned(world, { archive, safety: 'none', ...request });
  expect(plan.volumes).toEqual([]);

  let boot: Applied | undefined;
  const note = () => {
    boot ??= store.applied(`${plan.target}-boot1`) ?? undefined;
  };
  await world.sim.run(restore(world.ctx, plan, { signal: new AbortController().signal, backup: world.backup, note }));
  const { desired } = boot!;
  expect(desired.services.map(({ name }) => name)).toEqual(['db']);
  expect(desired.services[0]?.networks[0]?.aliases).toContain('shop-sql');
  expect(locateBindSource(desired, './dump')).toBe(
    `${getTreeDir(settings.stateDir, plan.target)}/${plan.folders[0]?.to}`,
  );
});
