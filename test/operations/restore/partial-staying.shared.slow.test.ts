// Tests that a partial restore leaves alone what stays: which hook actions it skips, and which secrets it deploys.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import { describePartialRestore } from '../../../src/core/request/partial-restore.ts';
import { runHookManually } from '../../../src/operations/lifecycle/run-hook.ts';
import { reviewParts } from '../../../src/operations/restore/partial/review-parts.ts';
import { withRunningSecrets } from '../../../src/operations/restore/partial/running-secrets.ts';
import { faultOf, never, RestoreWorld } from '../../sim/restore-world.ts';
import {
  COMPOSE,
  deploy,
  deployPrograms,
  execute,
  observe,
  plan,
  planWork,
  readData,
  STACK,
} from './partial-fixture.ts';

const JOBS = {
  load: { service: 'db' },
  migrate: { service: 'web' },
  tune: { service: 'radio' },
  index: { service: 'radio', volumes: ['songs:/songs'] },
  query: { service: 'radio', environment: { DB_HOST: 'db' } },
  tool: { service: 'tool' },
};
const TOOL = '  tool: { image: windlass-test/busybox:1, profiles: [tools], volumes: [rows:/db] }\n';
const ALL = Object.keys(JOBS).map((job) => ({ job }));

function deployHooks(hooks: object, edit = (compose: string) => compose) {
  const jobs = Object.entries(JOBS).map(([name, job]) => [
    `${name}.job.yaml`,
    JSON.stringify({ apiVersion: 'windlass/v1', kind: 'Job', script: 'echo hi', ...job }),
  ]);
  const world = new RestoreWorld();
  world.sim.world.addImage('windlass-test/redis:7');
  const files = {
    ...Object.fromEntries(jobs),
    'compose.yaml': edit(COMPOSE)
      .replace('rows:/rows', 'rows:/db')
      .replace('  radio: {', `${TOOL}$& network_mode: none,`),
    'stack.yaml': `${STACK}hooks: ${JSON.stringify(hooks)}\n`,
  };
  return deployPrograms(files, world);
}

type Deployed = Awaited<ReturnType<typeof deployHooks>>;

async function review({ world, archive }: Deployed, part: string, hooks: 'auto' | 'cautious' | 'run' = 'auto') {
  const { facts } = await world.sim.run(reviewParts(world.ctx, { stack: 'shop', archive, hooks }, [part], never));
  return { ...facts, running: facts.hooks.flatMap(({ actions }) => actions) };
}

const listRunActions = (world: RestoreWorld): readonly string[] =>
  world.sim.deps.store
    .runs({ stack: 'shop' })
    .flatMap(({ hooks = [] }) => hooks.flatMap(({ actions }) => actions.map(({ name }) => name)));

it('judges each job by its mounts, the services that it uses and its database', async () => {
  const shop = await deployHooks({ post_restore: ALL });
  expect((await review(shop, 'uploads')).running).toEqual([]);
  expect((await review(shop, 'uploads', 'run')).running).toHaveLength(ALL.length);
  expect((await review(shop, 'db')).running).toEqual(['job load', 'job migrate', 'job query', 'job tool']);
  expect((await review(shop, 'songs', 'cautious')).running).toEqual(['job index']);
  const doubtful = await review(shop, 'songs');
  expect(doubtful.running).toEqual(['job tune', 'job index']);
  expect(doubtful.undecidedActions).toEqual(['job tune in post_restore']);
  expect(doubtful.exposed).toEqual(['radio']);
  expect(describePartialRestore(doubtful)).toContain('Stays as it is: rows, uploads');
});

it('recognises SQLite by its file, and does not guess if it cannot look', async () => {
  const shop = await deployHooks({ post_restore: [{ job: 'tune' }] });
  const search = vi.spyOn(shop.world.ctx.deps.payloads!, 'findFile');
  search.mockImplementation(async (data) =>
    data.kind === 'volume' && data.name === 'shop_radio' ? 'a.sqlite3' : null,
  );
  expect((await review(shop, 'songs')).running).toEqual([]);
  expect((await review(shop, 'volume:radio', 'cautious')).running).toEqual(['job tune']);
  search.mockRejectedValue(new Fault('PAYLOAD_FAILED', 'no'));
  expect((await faultOf(review(shop, 'songs'))).code).toBe('PAYLOAD_FAILED');
});

it('skips the actions that a skipped one undoes or feeds', async () => {
  const branch = JSON.parse(
    '{ "if": { "value": "ref+hook://outputs/n", "empty": true }, "then": [{ "sleep": "2s" }] }',
  );
  const shop = await deployHooks({
    pre_restore: [{ job: 'index' }, { sleep: '1s' }],
    post_restore: [{ job: 'query' }, branch],
  });
  expect((await review(shop, 'songs')).running).toEqual(['sleep 1s']);
});

it('finds a SQLite file in a subfolder although the application also uses Redis', async () => {
  const shop = await deployHooks({ post_restore: [{ job: 'migrate' }] }, (compose) =>
    compose.replace('busybox:1', 'redis:7').replace('uploads:/uploads', 'radio:/data'),
  );
  vi.spyOn(shop.world.ctx.deps.payloads!, 'findFile').mockImplementation(async (_data, _names, depth) =>
    depth > 1 ? 'gitea/gitea.db' : null,
  );
  expect((await review(shop, 'volume:radio')).running).toEqual(['job migrate']);
});

it('does not say that a database stays if a doubtful job may connect to it', async () => {
  const shop = await deployHooks({ post_restore: [{ job: 'migrate' }] }, (compose) =>
    compose.replace('[db]', '[radio]'),
  );
  expect((await review(shop, 'uploads')).exposed).toContain('rows');
});

it('keeps the post phase of a migration, and skips what only post_deployed undoes', async () => {
  const shop = await deployHooks({ pre_restore: [{ job: 'index' }], post_deployed: [{ job: 'query' }] });
  expect((await review(shop, 'songs')).running).toEqual([]);
  await deploy(shop.world, {
    'compose.yaml': COMPOSE.replace('radio:/radio', 'radio:/db').replace('  radio: {', `${TOOL}$& network_mode: none,`),
    'stack.yaml': `${STACK}onDataLeft: warn\nhooks: { pre_update: [{ job: tune }], post_update: [{ job: index }] }\n`,
  });
  expect((await review(shop, 'volume:radio')).running).toEqual(['job tune', 'job index']);
});

it('waits if a later deploy lets a hook write a part that was signed to stay', async () => {
  const { world, archive } = await deployHooks({});
  const request = { archive, only: ['songs'], hooks: 'auto', stays: ['radio', 'rows', 'uploads'] };
  const deployJob = (job: string) =>
    deploy(world, { 'stack.yaml': `${STACK}hooks: { post_restore: [{ job: ${job} }] }\n` });
  await deployJob('tune');
  expect(await plan(world, request)).toEqual({ kind: 'wait', why: expect.stringContaining('radio') });
  await deployJob('index');
  expect((await plan(world, request)).kind).toBe('plan');
});

it('runs the rest of a phase, and names the command for a skipped action', async () => {
  const { world, archive } = await deployHooks({ post_restore: [{ job: 'load' }, { sleep: '1s' }] });
  const outcome = await execute(world, await planWork(world, { archive, only: ['uploads'], hooks: 'auto' }));
  expect(listRunActions(world)).toEqual(['sleep 1s']);
  expect(outcome).toContain('`windlass hooks run shop post_restore 1`');

  const snapshot = await world.ctx.reader.read(world.sim.deps.store.applied('shop')!.revision);
  const runAction = (action: string) =>
    world.sim.run(runHookManually(world.ctx, snapshot, 'shop', 'post_restore', { signal: never, action }));
  expect((await runAction('1'))?.actions).toMatchObject([{ name: 'job load' }]);
  expect((await faultOf(runAction('3'))).code).toBe('NOT_FOUND');
});

it('does not run a skipped `always` action when it fails', async () => {
  const always = [{ job: 'load' }, { sleep: '1s' }].map((action) => ({ ...action, always: true }));
  const { world, archive } = await deployHooks({ post_restore: always });
  const work = await planWork(world, { archive, only: ['uploads'], hooks: 'auto' });
  world.sim.world.failNext('up', new Fault('COMPOSE_FAILED', 'no'));
  await faultOf(execute(world, work));
  expect(listRunActions(world)).toEqual(['sleep 1s']);
});

it('keeps the running secret, and leaves the waiting one to the next deploy', async () => {
  const { world, archive } = await deployPrograms();
  const { id } = await observe(world, 'web');
  world.secrets.set('stack/shop PASSWORD', 'still-waiting');
  await execute(world, await planWork(world, { archive, only: ['db'] }));
  expect(readData(world).rows).toBe('old rows');
  expect((await observe(world, 'web')).id).toBe(id);
  await world.sim.apply();
  expect((await observe(world, 'web')).id).not.toBe(id);
});

it('gives the running secret to the first boot too', async () => {
  const { world } = await deployPrograms();
  const running = world.secrets.get('stack/shop PASSWORD');
  world.secrets.set('stack/shop PASSWORD', 'still-waiting');
  const { deps } = await world.sim.run(withRunningSecrets(world.ctx, 'shop', never));
  deps.state.stack.secretRedirects.put('shop-boot1', 'shop');
  expect(await deps.vault?.find('PASSWORD', ['stack/shop-boot1', 'fleet'])).toBe(running);
});

it('waits while a changed env file on the host has not been deployed', async () => {
  const host = mkdtempSync(join(tmpdir(), 'windlass-env-'));
  onTestFinished(() => rmSync(host, { recursive: true }));
  const file = join(host, 'app.env');
  writeFileSync(file, 'TOKEN=the-running-one\n');
  const world = new RestoreWorld();
  world.sim.useOverlay(null, [host]);
  world.restart();
  const compose = COMPOSE.replace('depends_on: [db]', `env_file: "${file}"`);
  const { archive } = await deployPrograms({ 'compose.yaml': compose }, world);
  writeFileSync(file, 'TOKEN=another-one\n');
  expect(await plan(world, { archive, only: ['db'] })).toEqual({ kind: 'wait', why: expect.stringContaining(file) });
  writeFileSync(file, 'TOKEN=the-running-one\n');
  expect((await plan(world, { archive, only: ['db'] })).kind).toBe('plan');
});
