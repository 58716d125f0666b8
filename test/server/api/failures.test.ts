// What the dashboard reads about a broken stack: the change that broke it, the actions that are ruled out, and the source.
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { findCure } from '../../../src/core/fault.ts';
import { createUnrestoredHold } from '../../../src/operations/reconcile/request-holds.ts';
import type { RestoreRecord } from '../../../src/state/records/restore.ts';
import { windlass } from '../../cli/fake-terminal.ts';
import { compose, serveFleet } from './served-fleet.ts';

const FAILURE = '/stacks/shop/diff/failure';
const REFUSALS = '/stacks/shop/refusals';
const CRASH = 'command: [sh, -c, "exit 1"],';
const CHECKED = 'healthcheck: { test: [CMD, "true"] },';
const HEADER = 'apiVersion: windlass/v1\nkind: Stack\n';

const declareShop = (port: number, more = '') => ({
  'stacks/shop/compose.yaml': `services:
  web: { image: "windlass-test/busybox:1", ${more} volumes: ["./site.conf:/site.conf:ro"], environment: { PORT: "${port}", PASSWORD: "hunter-${port}" } }
`,
  'stacks/shop/site.conf': `listen ${port}\npassword = swordfish-${port}\n`,
});

it.each([
  { state: 'undeployed', reason: 'CrashLoop', command: CRASH, settings: '' },
  { state: 'rolled-back', reason: 'RolledBack', command: CRASH, settings: 'onFailure: rollback\n' },
  { state: 'deployed', reason: 'Unhealthy', command: CHECKED, settings: '' },
])(
  'shows the fields and files of a change that is $state, without secrets',
  async ({ state, reason, command, settings }) => {
    const { sim, server, get } = await serveFleet((sim) => {
      sim.source.push({ ...declareShop(80), 'stacks/shop/stack.yaml': HEADER + settings });
    });
    const good = sim.deps.store.applied('shop')?.revision;
    expect((await get(FAILURE)).body).toBeNull();
    const failing = sim.source.push(declareShop(81, command));
    if (state === 'deployed') {
      await sim.apply();
      sim.world.setHealth('shop-web-1', 'unhealthy');
    }
    await server.startController();
    const isBroken = () =>
      sim.deps.store.conditions('shop').some((condition) => condition.reason === reason) &&
      (state === 'undeployed' || sim.deps.store.attempt('shop') === null);
    for (let tries = 0; tries < 100 && !isBroken(); tries++) await sim.run(sim.clock.sleep(5_000));

    const { body } = await sim.run(get(FAILURE));
    expect(body).toMatchObject({ state, good, failing, run: { revision: failing } });
    expect(body.services).toMatchObject([{ service: 'web', change: 'modified', contents: ['/site.conf'] }]);
    expect(body.services[0].fields).toContainEqual({ path: 'environment.PORT', before: '80', after: '81' });
    expect(body.files.files[0].lines).toEqual(expect.arrayContaining(['-listen 80', '+listen 81']));
    expect(JSON.stringify(body)).not.toMatch(/hunter|swordfish/);
    const { body: overview } = await sim.run(get('/stacks/shop/overview'));
    expect(overview.hasFailingChange).toBe(true);
    expect((await sim.run(get('/stacks/shop'))).body.nextStep).toEqual({ reason, help: overview.problem.help });
    if (state !== 'rolled-back') expect((await windlass(sim, ['get', 'shop'])).out).toContain(overview.problem.help);
  },
);

it('names the variable of a host file whose edit fails, although no commit has changed', async () => {
  let dotenv = '';
  const { sim, get } = await serveFleet((sim) => {
    dotenv = join(sim.dir, 'checkout/stacks/shop/.env');
    mkdirSync(join(dotenv, '..'), { recursive: true });
    writeFileSync(dotenv, 'SCRIPT="sleep infinity"\nTOKEN=first-token-0123\n');
    sim.useOverlay(join(sim.dir, 'checkout'));
    // biome-ignore lint/suspicious/noTemplateCurlyInString: Compose interpolates it
    sim.source.push({ 'stacks/shop/compose.yaml': compose('command: [sh, -c, "${SCRIPT}"], env_file: .env') });
  });
  expect((await windlass(sim, ['apply', '--yes'])).code).toBe(0);
  writeFileSync(dotenv, 'SCRIPT="exit 1"\nTOKEN=second-token-0123\n');
  expect((await windlass(sim, ['apply', '--yes'])).code).toBe(1);
  const { body } = await sim.run(get(FAILURE));
  expect(body).toMatchObject({ state: 'undeployed', good: body.failing });
  expect(body.services[0].fields).toContainEqual({ path: 'environment.TOKEN', before: '(secret)', after: '(secret)' });
  expect(JSON.stringify(body)).not.toContain('token-0123');
  const { causes, problem } = (await sim.run(get('/stacks/shop/overview'))).body;
  expect(causes).toMatchObject([{ kind: 'host-file' }]);
  expect(problem.help).toContain(causes[0].name);
  expect(problem.help).not.toContain('windlass rollback');
  expect((await windlass(sim, ['rollback', 'shop'])).err).toContain(
    `does not undo the change of the host file ${dotenv}`,
  );
});

it('foretells the refusals of the actions, with their cures', async () => {
  const { sim, get, post } = await serveFleet();
  const { error: noTarget } = (await get('/stacks/shop/rollback')).body;
  expect((await get(REFUSALS)).body).toEqual({
    rollback: { code: noTarget.code, message: noTarget.message, help: 'to run another version, push it' },
    rollbackTo: null,
    resume: null,
    backup: null,
    restart: null,
    job: null,
  });

  sim.deps.store.putHold('shop', createUnrestoredHold('restore-shop', 'shop', sim.clock.nowMs()));
  const { error } = (await post('/stacks/shop/resume')).body;
  const { body: held } = await get(REFUSALS);
  expect(held.resume).toEqual({ code: error.code, message: error.message, help: error.data.cure });
  expect(findCure(error)).toBe(error.data.cure);
  expect(held.rollbackTo.code).toBe('LOCK_HELD');
});

it('advises no command on the host that an unfinished restore would refuse too', async () => {
  const { sim, get } = await serveFleet();
  const restore = { id: 'r1', startedAtMs: 1, endedAtMs: 0, plan: { target: 'shop' } } as RestoreRecord;
  sim.deps.state.request.restores.put('r1', restore);
  sim.deps.store.putHold('shop', createUnrestoredHold('restore-shop', 'shop', sim.clock.nowMs()));
  const { body } = await get(REFUSALS);
  for (const action of ['resume', 'rollback', 'rollbackTo'])
    expect(body[action].help, action).toContain('keep the controller running');
});

it('rules out what needs containers for a stack that was never deployed', async () => {
  const { sim, get } = await serveFleet();
  sim.source.push({ 'stacks/blog/compose.yaml': compose() });
  await sim.deps.source.fetch();
  const { body } = await get('/stacks/blog/refusals');
  for (const action of ['rollback', 'backup', 'restart', 'job']) expect(body[action]?.code, action).toBe('NOT_FOUND');
});

it("names the source, and the time of the controller's last fetch", async () => {
  const { sim, server, get } = await serveFleet();
  const { url, ref } = sim.source.spec;
  expect((await get('/source')).body).toMatchObject({ url, ref, fetchedAtMs: null });
  const id = sim.source.push({ 'README.md': 'The fleet' });
  const startedAtMs = sim.clock.nowMs();
  await server.startController();
  await sim.run(sim.clock.sleep(1_000));
  const { body } = await get('/source');
  expect(body.tip.id).toBe(id);
  expect(body.fetchedAtMs).toBeGreaterThanOrEqual(startedAtMs);
});

it('leaves out the settings that an earlier, good commit has changed', async () => {
  const { sim, get } = await serveFleet((sim) => {
    sim.source.push(declareShop(80));
  });
  sim.source.push({ 'stacks/shop/stack.yaml': `${HEADER}drift: warn\n` });
  sim.source.push({
    ...declareShop(81, CRASH),
    'stacks/shop/stack.yaml': `${HEADER}drift: warn\noneShotAttempts: 7\n`,
  });
  await windlass(sim, ['apply', '--yes']);
  expect((await sim.run(get(FAILURE))).body.settings).toMatchObject([{ path: 'oneShotAttempts' }]);
});
