// An archive holds the secrets that its data ran with, and a restore takes none back unannounced.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { listArchiveRoots, selectRoots } from '../../../src/core/archive/archive-tree.ts';
import type { Restore } from '../../../src/core/spec/kinds/request.ts';
import { readArchive } from '../../../src/operations/archive/read-archive.ts';
import { backup } from '../../../src/operations/backup/backup.ts';
import { OperationContext } from '../../../src/operations/context.ts';
import { executeRequestOperation, planRequestOperation } from '../../../src/operations/requests/request-operation.ts';
import { reviewRequestSecrets } from '../../../src/operations/requests/request-secrets.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { never, RestoreWorld } from '../../sim/restore-world.ts';

const FILES = {
  'shop/stack.yaml':
    'apiVersion: windlass/v1\nkind: Stack\nvars: { KEY: "ref+vault://KEY", TOKEN: "ref+env://TOKEN" }\n',
  'shop/compose.yaml': `services:
  app:
    image: windlass-test/busybox:1
    environment: { KEY: "\${KEY}", TOKEN: "\${TOKEN}", SALT: "\${SALT}" }
    volumes: ["data:/data"]
volumes: { data: {} }
`,
};

const toValues = (age: string) => ({ KEY: `${age}-key`, TOKEN: `${age}-token`, SALT: `${age}-salt` });

/** Deploys a stack with old values from the vault, the controller's environment and a host file. */
async function deployShop() {
  const world = new RestoreWorld();
  onTestFinished(() => world.dispose());
  const { sim } = world;
  const overlay = join(sim.dir, 'overlay');
  mkdirSync(join(overlay, 'shop'), { recursive: true });
  sim.useOverlay(overlay);
  world.restart();
  let values = toValues('old');
  const source = { isAway: (): boolean => false };
  sim.deps = { ...sim.deps, providers: { env: { read: async () => (source.isAway() ? null : values.TOKEN) } } };
  sim.ctx = new OperationContext(sim.deps);
  const rotate = (age: string): void => {
    values = toValues(age);
    world.secrets.set('stack/shop KEY', values.KEY);
    writeFileSync(join(overlay, 'shop/.env'), `SALT=${values.SALT}\n`);
  };
  const deploy = async () => expect((await sim.apply())?.failures).toEqual(new Map());
  rotate('old');
  sim.source.push(FILES);
  await deploy();
  const plan = (request: Restore) => sim.run(planRequestOperation(sim.ctx, request, never));
  return {
    world,
    source,
    rotate,
    deploy,
    plan,
    readEnvironment: async () =>
      (await sim.run(sim.deps.engine.readSettings(sim.world.container('shop-app-1').id))).container.environment,
    /** Returns a request to restore the new archive. */
    async backUp(): Promise<Restore> {
      const { archive } = await sim.run(backup(sim.ctx, 'shop', { signal: never }));
      return { apiVersion: 'windlass/v1', kind: 'Restore', stack: 'shop', archive, reason: '', expires: '' };
    },
    async restore(request: Restore, afterPlanning = () => {}): Promise<string> {
      const planned = await plan(request);
      if (planned.kind === 'wait') throw new Error(planned.why);
      afterPlanning();
      return sim.run(executeRequestOperation(sim.ctx, sim.clock.id(), planned.work, { signal: never }));
    },
  };
}

it('archives the deployed values of every source while newer ones wait, also for a restored stack', async () => {
  const { rotate, deploy, backUp, restore, readEnvironment } = await deployShop();
  rotate('newer');
  const request = await backUp();
  await deploy();
  expect(await readEnvironment()).toMatchObject(toValues('newer'));
  await restore(request);
  expect(await readEnvironment()).toMatchObject(toValues('old'));
  await restore(await backUp());
  expect(await readEnvironment()).toMatchObject(toValues('old'));
});

it('reads a vault value from the containers if the deploy recorded none', async () => {
  const { world, backUp, restore, readEnvironment } = await deployShop();
  world.sim.deps.state.stack.runningInputs.delete('shop');
  world.secrets.set('stack/shop KEY', 'newer-key');
  await restore(await backUp());
  expect(await readEnvironment()).toMatchObject(toValues('old'));
});

it('names each secret that differs, and keeps those that the request names', async () => {
  const { world, rotate, deploy, backUp, plan, restore, readEnvironment } = await deployShop();
  const review = (request: Restore) => world.sim.run(reviewRequestSecrets(world.sim.ctx, request, never));
  const request = await backUp();
  expect(await review(request)).toEqual({ lines: [], returning: [] });
  rotate('newer');
  await deploy();
  const names = ['KEY', 'ref+env://TOKEN', 'shop/.env'];
  const { lines, returning } = await review(request);
  expect(returning).toEqual(names);
  expect(lines.join()).toContain('SALT');
  expect(lines.join()).not.toMatch(/(old|newer)-/);
  expect(await review({ ...request, only: ['data'] })).toEqual({ lines: [expect.stringContaining('KEY')] });
  expect(await plan({ ...request, keepSecrets: ['KYE'] })).toMatchObject({ kind: 'wait', code: 'USAGE' });
  await restore({ ...request, keepSecrets: names });
  expect(await readEnvironment()).toMatchObject(toValues('newer'));
});

it('takes back no secret that changes after the signing or the planning', async () => {
  const { world, backUp, plan, restore, readEnvironment } = await deployShop();
  const request = { ...(await backUp()), archivedSecrets: [] };
  await restore(request, () => world.secrets.set('stack/shop KEY', 'newer-key'));
  expect(await readEnvironment()).toMatchObject({ KEY: 'newer-key' });
  expect(await plan(request)).toMatchObject({ kind: 'wait', why: expect.stringContaining('--archived-secret KEY') });
});

it('brings no deleted host file back unannounced', async () => {
  const { world, backUp, plan } = await deployShop();
  const request = { ...(await backUp()), archivedSecrets: [] };
  rmSync(join(world.sim.dir, 'overlay/shop/.env'));
  expect(await plan(request)).toMatchObject({ why: expect.stringContaining('--archived-secret shop/.env') });
});

it('keeps a replaced value that was never deployed, even without a safety archive', async () => {
  const { world, backUp, restore } = await deployShop();
  const request = await backUp();
  world.secrets.set('stack/shop KEY', 'newer-key');
  const outcome = await restore({ ...request, archivedSecrets: ['KEY'], safety: 'none' });
  expect(world.secrets.get('stack/shop KEY')).toBe('old-key');
  const [, command = ''] = /`windlass (vault get .*?) \|/.exec(outcome) ?? [];
  expect((await windlass(world.sim, command.split(' '))).out.trim()).toBe('newer-key');
});

it('waits for the source of a kept secret instead of taking the archived value', async () => {
  const { source, rotate, deploy, backUp, plan, restore, readEnvironment } = await deployShop();
  const request = { ...(await backUp()), keepSecrets: ['ref+env://TOKEN'] };
  rotate('newer');
  await deploy();
  source.isAway = () => true;
  expect(await plan(request)).toMatchObject({ kind: 'wait' });
  source.isAway = () => false;
  await restore(request);
  expect(await readEnvironment()).toMatchObject({ KEY: 'old-key', TOKEN: 'newer-token' });
});

it('archives a deployed value whose source went away during the deploy', async () => {
  const { world, source, rotate, deploy, backUp, restore, readEnvironment } = await deployShop();
  const listIds = () => [...world.sim.world.engine.containers.values()].map(({ id }) => id).join();
  const before = listIds();
  rotate('newer');
  source.isAway = () => listIds() !== before;
  await deploy();
  const request = await backUp();
  source.isAway = () => false;
  rotate('newest');
  await restore(request);
  expect(await readEnvironment()).toMatchObject(toValues('newer'));
});

it('offers the value that waited in an archive, after the secret has changed again', async () => {
  const { world, rotate, backUp, restore } = await deployShop();
  const { sim } = world;
  rotate('newer');
  const request = await backUp();
  rotate('newest');
  const { lines } = await sim.run(reviewRequestSecrets(sim.ctx, request, never));
  expect(lines[1]).toContain('KEY, ref+env://TOKEN, shop/.env');
  const [spare] = /KEY\.waiting-\w+/.exec(await restore(request)) ?? [];
  expect(world.secrets.get(`stack/shop ${spare}`)).toBe('newer-key');

  const roots = listArchiveRoots((await sim.run(readArchive(sim.deps.archives!, request.archive))).manifest);
  expect(selectRoots(roots, '').filter(({ path }) => path.includes('.windlass-secrets'))).toEqual([]);
  expect(selectRoots(roots, '.windlass-waiting')).toHaveLength(2);
});

it("writes no archived value into a mount of the repository's root", async () => {
  const { world, rotate, deploy, backUp, restore, readEnvironment } = await deployShop();
  world.sim.source.push({ 'shop/compose.yaml': FILES['shop/compose.yaml'].replace('["', '["..:/www:ro", "') });
  await deploy();
  const request = await backUp();
  rotate('newer');
  await restore(request);
  expect(await readEnvironment()).toMatchObject({ TOKEN: 'old-token' });
  expect(Object.keys(world.sim.deps.store.written('shop')).join()).not.toContain('.windlass-secrets');
});

it('archives a bound file as its container sees it, while another secret waits', async () => {
  const { world, deploy, backUp } = await deployShop();
  const { sim } = world;
  const file = join(sim.dir, 'overlay/shop/keyring');
  writeFileSync(file, 'one key');
  sim.source.push({ 'shop/compose.yaml': FILES['shop/compose.yaml'].replace('["', '["./keyring:/keyring:ro", "') });
  await deploy();
  writeFileSync(file, 'two keys');
  world.secrets.set('stack/shop KEY', 'newer-key');
  expect((await sim.run(reviewRequestSecrets(sim.ctx, await backUp(), never))).returning).toEqual(['KEY']);
});

it('names a SOPS file that git has changed since the archive', async () => {
  const { world, deploy, backUp } = await deployShop();
  const { sim } = world;
  const push = (data: string) => {
    const value = `ENC[AES256_GCM,data:${data},iv:aXY=,tag:dGFn,type:str]`;
    sim.source.push({
      'shop/keys.yaml': `key: ${value}\nsops:\n  mac: ${value}\n  version: 3.9.0\n`,
      'shop/compose.yaml': FILES['shop/compose.yaml'].replace('{ KEY', `{ VERSION: ${data}, KEY`),
    });
  };
  push('b2xk');
  await deploy();
  const request = await backUp();
  push('bmV3');
  await deploy();
  expect((await sim.run(reviewRequestSecrets(sim.ctx, request, never))).returning).toEqual(['shop/keys.yaml']);
});
