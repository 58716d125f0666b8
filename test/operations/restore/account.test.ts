// Tests that the account of a request says what its plan does.

import { expect, it } from 'vitest';
import { App } from '../../../src/app/app.ts';
import { findDeployedCommit } from '../../../src/app/clone/known-stacks.ts';
import type { CommandContext } from '../../../src/cli/command.ts';
import { knowsRequest } from '../../../src/cli/commands/requests/read-account.ts';
import { buildAccount } from '../../../src/core/request/account.ts';
import { formatItemName } from '../../../src/core/request/item-name.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { uninstall } from '../../../src/operations/lifecycle/uninstall.ts';
import { accountForRequest, storeAccount } from '../../../src/operations/requests/request-account.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';
import { execute, plan, planWork, toRequest } from './partial-fixture.ts';
import { worlds } from './restore-fixture.ts';

const IMAGE = 'image: windlass-test/busybox:1';
const COPY = { target: 'copy', ports: { web: ['8081:80'] } };
const PLUGGED = [{ plug: 'rows', provider: 'store' }];
const toDocument = (kind: string, fields: object): string =>
  JSON.stringify({ apiVersion: 'windlass/v1', kind, ...fields });

async function deployPlugged(moreMounts = '') {
  const world = new RestoreWorld();
  worlds.push(world);
  world.sim.source.push({
    'apps/server/app.yaml': toDocument('App', { name: 'server', version: '1', provides: { sql: { host: 'db' } } }),
    'apps/server/compose.yaml': `services: { db: { ${IMAGE} } }`,
    'apps/site/app.yaml': toDocument('App', { name: 'site', version: '1', plugs: { rows: { interface: 'sql' } } }),
    'apps/site/compose.yaml': `services: { web: { ${IMAGE}, ports: ["8080:80"], volumes: [data:/data${moreMounts}] } }
volumes: { data: {} }`,
    'stacks/store.yaml': toDocument('Stack', { app: 'server' }),
    'stacks/shop.yaml': toDocument('Stack', { app: 'site', integrate: { rows: 'store' } }),
  });
  await world.sim.apply();
  world.data.set('shop_data', 'old');
  const backUp = async () => (await world.sim.run(backup(world.ctx, 'shop', { signal: never }))).archive;
  const archive = await backUp();
  const readAccount = async (fields: object) => {
    const planned = await plan(world, { archive, ...fields });
    const work = planned.kind === 'plan' ? planned.work : null;
    return world.sim.run(accountForRequest(world.ctx, toRequest({ archive, ...fields }), work, never));
  };
  return { world, archive, backUp, readAccount };
}

it('names the data, version, ports and providers of a stack that goes back', async () => {
  const { world, readAccount } = await deployPlugged();
  for (const fields of [{}, { only: ['data'] }, { kind: 'Recover', stacks: ['shop'] }]) {
    const [effects] = (await readAccount(fields)).stacks;
    expect(effects?.isNew).toBe(false);
    expect(effects?.replaced).toEqual([{ kind: 'volume', name: 'shop_data' }]);
    expect(effects?.version.commit).toBe(world.sim.deps.store.applied('shop')?.revision);
    expect(effects?.ports).toEqual([{ service: 'web', mapping: '8080:80' }]);
    expect(effects?.providers).toEqual(PLUGGED);
  }
  // The 20 lines of an ordinary restore leave three for its account.
  expect((await readAccount({})).lines).toHaveLength(3);
});

it('names the live provider of a copy, and promises no backup of a stack that does not exist', async () => {
  const { readAccount } = await deployPlugged();
  const clone = { ...COPY, kind: 'Clone', integrate: { rows: 'store' } };
  for (const fields of [COPY, clone, { ...clone, archive: undefined }]) {
    const { stacks, lines } = await readAccount(fields);
    expect(stacks[0]?.isNew).toBe(true);
    expect(stacks[0]?.replaced).toEqual([]);
    expect(stacks[0]?.ports).toEqual([{ service: 'web', mapping: '8081:80' }]);
    expect(stacks[0]?.providers).toEqual(PLUGGED);
    expect(lines.join()).not.toContain('backed up first');
  }
});

it('names the provider of a copy that waits for its port', async () => {
  const { isPlanned, lines } = await (await deployPlugged()).readAccount({ target: 'copy' });
  expect(isPlanned).toBe(false);
  expect(lines.join()).toContain('copy is plugged into store');
});

it('foresees for a pull request the effects that the plan has', async () => {
  const { world, archive, readAccount } = await deployPlugged();
  const clone = { ...COPY, kind: 'Clone', integrate: { rows: 'store' } };
  for (const fields of [{}, { only: ['data'] }, { kind: 'Recover', stacks: ['shop'] }, COPY, clone]) {
    const foreseen = await world.sim.run(accountForRequest(world.ctx, toRequest({ archive, ...fields }), null, never));
    const planned = await readAccount(fields);
    expect(planned.isPlanned).toBe(true);
    expect(foreseen.stacks).toEqual(planned.stacks);
  }
});

it('foresees that a restore reaches the data of a removed stack', async () => {
  const { world, archive } = await deployPlugged();
  await world.sim.run(uninstall(world.ctx, world.sim.deps.store.applied('shop')!, 'prune', never));
  const { stacks } = await world.sim.run(accountForRequest(world.ctx, toRequest({ archive }), null, never));
  expect(stacks[0]?.isNew).toBe(true);
  expect(stacks[0]?.notes.join()).toContain('shop_data');
});

it('names a host folder that is not restored, but can be written', async () => {
  const { readAccount } = await deployPlugged(', /srv/export:/export, "/srv/fonts:/fonts:ro", /dev/dri:/dev/dri');
  expect((await readAccount({ safety: 'none' })).stacks[0]?.writable).toEqual(['/srv/export']);
});

it('names no commit that the repository lacks', async () => {
  const { world, archive, backUp, readAccount } = await deployPlugged();
  await execute(world, await planWork(world, { archive, safety: 'none' }));
  expect((await readAccount({ archive: await backUp() })).stacks[0]?.version.commit).toBeNull();
});

it("knows the repository's commit of a restored stack", async () => {
  const { world, archive } = await deployPlugged();
  await execute(world, await planWork(world, { archive, safety: 'none' }));
  const stacks = await world.sim.run(new App(world.sim.deps).stacks.list());
  const restored = stacks.filter(({ restoredFrom }) => restoredFrom);
  expect(findDeployedCommit(restored)).toBe(world.sim.source.head);
});

it('keeps for the outcome the account that the signer read', async () => {
  const { world, archive, readAccount } = await deployPlugged();
  const fields = { archive, ...COPY };
  await world.sim.run(storeAccount(world.ctx, 'r1', toRequest(fields), await planWork(world, fields), never));
  expect(world.sim.deps.state.request.discards.get('r1')?.account).toEqual(await readAccount(COPY));
});

it("does not take an empty state on a laptop for the controller's", async () => {
  const { world, archive } = await deployPlugged();
  const laptop = new RestoreWorld();
  worlds.push(laptop);
  const knows = ({ sim }: RestoreWorld): Promise<boolean> => {
    const context = { hasState: async () => true, openApp: async () => new App(sim.deps) } as unknown as CommandContext;
    return sim.run(knowsRequest(context, 'fleet', toRequest({ archive })));
  };
  expect(await knows(world)).toBe(true);
  expect(await knows(laptop)).toBe(false);
});

it('names a recovered stack once in its results', () => {
  expect(formatItemName('db3, db3')).toBe('db3, services');
});

it("says what a signer's clone cannot know", () => {
  const { lines } = buildAccount(toRequest({ ...COPY, archive: 'ab' }), null);
  expect(lines[0]).toContain('Any data of copy');
  expect(lines[1]).toContain('does not know the version, ports and secrets');
});
