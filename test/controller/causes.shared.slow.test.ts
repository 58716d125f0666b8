// Runs and alerts name what really started a deploy, and heals blame nobody for Windlass's own stops.
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { createFileSecretProvider } from '../../src/adapters/secrets/file.ts';
import { Fault } from '../../src/core/fault.ts';
import { OperationContext } from '../../src/operations/context.ts';
import { readSummary } from '../../src/operations/status/read-summary.ts';
import { OutageFleet } from './notifications/outage-fleet.ts';

let fleet: OutageFleet;
let dotenv: string;

beforeEach(() => {
  fleet = new OutageFleet();
  const { sim } = fleet;
  mkdirSync(join(sim.dir, 'checkout/stacks/shop'), { recursive: true });
  sim.useOverlay(join(sim.dir, 'checkout'));
  dotenv = join(sim.dir, 'checkout/stacks/shop/.env');
  writeFileSync(dotenv, 'MODE=good\n');
  writeFileSync(join(sim.dir, 'smtp'), 'first-value');
  const file = createFileSecretProvider({ directory: sim.dir, redactor: { add() {} } });
  sim.deps = { ...sim.deps, providers: { file } };
  fleet.overrides = { providers: { file } };
  sim.ctx = new OperationContext(sim.deps);
});
afterEach(() => fleet.dispose());

const shop = (version = 1, settings = '') =>
  fleet.shop({
    version,
    web: 'env_file: .env, labels: { smtp: $SMTP }',
    settings: `vars: { SMTP: "ref+file://smtp" }\n${settings}`,
  });
const listRuns = () => fleet.sim.deps.store.runs({ stack: 'shop' });
const COMMIT = { kind: 'commit' };
const getHostFile = () => ({ kind: 'host-file', name: dotenv });
const CRASH = { kind: 'exit', code: 1, afterMs: 100 } as const;
const isReady = () => fleet.readReady()?.status === 'True';

/** Makes a change while no controller runs, and returns the run of the next one. */
async function runAfter(change: () => unknown) {
  const count = listRuns().length;
  await fleet.stop();
  change();
  await fleet.restart();
  await fleet.until(() => listRuns().length > count && isReady());
  return listRuns()[0];
}

describe('the causes of a run', () => {
  beforeEach(() => fleet.install(shop()));

  it('are a host file, although a later commit has touched the folder of the stack', async () => {
    const run = await runAfter(() => {
      writeFileSync(dotenv, 'MODE=other\n');
      fleet.push({ 'stacks/shop/README.md': 'text' });
    });
    expect(run?.causes).toEqual([getHostFile()]);
  });

  it('are a commit, a host file and a secret that arrive together, without a value', async () => {
    const run = await runAfter(() => {
      writeFileSync(dotenv, 'MODE=other\n');
      writeFileSync(join(fleet.sim.dir, 'smtp'), 'second-value');
      fleet.push(shop(2));
    });
    expect(run?.causes).toEqual([COMMIT, getHostFile(), { kind: 'secret', name: 'smtp' }]);
  });

  it('leave out an earlier edit that changed nothing', async () => {
    writeFileSync(dotenv, 'MODE=good\n# a comment\n');
    await fleet.pass(10_000);
    await fleet.change(shop(2), 'Succeeded');
    expect(listRuns()[0]?.causes).toEqual([COMMIT]);
  });

  it('name no commit if an earlier release has not recorded the inputs', async () => {
    const run = await runAfter(() => {
      fleet.sim.deps.state.stack.appliedInputs.delete('shop');
      writeFileSync(dotenv, 'MODE=other\n');
      fleet.push({ 'README.md': 'text' });
    });
    expect(run?.causes).toEqual([]);
  });

  it('are drift for a heal', async () => {
    expect((await runAfter(() => fleet.sim.world.remove('shop-web-1')))?.causes).toEqual([{ kind: 'drift' }]);
  });

  it('are the same for a deploy by hand', async () => {
    await fleet.stop();
    writeFileSync(dotenv, 'MODE=other\n');
    await fleet.sim.apply();
    expect(listRuns()[0]?.causes).toEqual([getHostFile()]);
  });
});

describe('an alert', () => {
  it('names the host file that broke the stack, through retries and an unrelated commit, and no author', async () => {
    await fleet.install(shop());
    fleet.sim.world.setBehaviour('shop/web', CRASH);
    writeFileSync(dotenv, 'MODE=bad\n');
    await fleet.pass(120_000);
    fleet.push({ 'stacks/shop/README.md': 'text' });
    await fleet.pass(120_000);
    const [failure, ...others] = fleet.take();
    expect(failure).toMatchObject({ status: 'firing', topic: 'deploy', causes: [getHostFile()] });
    expect(failure?.commit).toBeUndefined();
    expect(failure?.message).toContain(dotenv);
    expect(others).toEqual([]);
    expect(fleet.readReady()?.message).not.toContain('push');
    const failed = listRuns().filter(({ outcome }) => outcome === 'failed');
    expect(failed.length).toBeGreaterThan(1);
    for (const { causes } of failed) expect(causes).toEqual([getHostFile()]);

    fleet.sim.world.setBehaviour('shop/web', null);
    writeFileSync(dotenv, 'MODE=good\n');
    await fleet.until(isReady);
    await fleet.untilRecovered();
    const recovery = fleet.take().find(({ status }) => status === 'resolved');
    expect(recovery?.causes).toEqual([getHostFile()]);
    expect(recovery?.commit).toBeUndefined();
  });

  it('names the last change of a stack that goes down after a deploy whose cause is unknown', async () => {
    await fleet.install(shop());
    const run = await runAfter(() => {
      fleet.sim.deps.state.stack.appliedInputs.delete('shop');
      writeFileSync(dotenv, 'MODE=other\n');
    });
    expect(run?.causes).toEqual([]);
    fleet.take();
    fleet.sim.world.setBehaviour('shop/web', CRASH);
    fleet.sim.world.kill('shop-web-1');
    await fleet.pass(300_000);
    expect(fleet.take().find(({ topic }) => topic === 'health')?.commit).toBeDefined();
  });

  it('names the host file that broke a rolled back stack, as do the event and the next step', async () => {
    const { world, deps } = fleet.sim;
    await fleet.install(shop(1, 'onFailure: rollback'));
    world.setBehaviour('windlass-test/web:2', CRASH);
    await fleet.change(shop(2, 'onFailure: rollback'), 'RolledBack');
    await fleet.pass(10_000);
    fleet.take();
    world.engine.behaviours.set('shop/web', CRASH);
    writeFileSync(dotenv, 'MODE=bad\n');
    await fleet.pass(40_000);
    const [failure] = fleet.take();
    expect(failure).toMatchObject({ status: 'firing', causes: [getHostFile()] });
    expect(failure?.commit).toBeUndefined();
    expect(deps.store.events({ stack: 'shop', limit: 100 }).some(({ message }) => message.includes(dotenv))).toBe(true);
    const help = (await fleet.sim.run(readSummary(fleet.sim.ctx, 'shop'))).nextStep?.help;
    expect(help).toContain(dotenv);
    expect(help).not.toMatch(/push|windlass rollback/);
  });

  it('reports a service that a deploy breaks while an earlier failure is still open, once', async () => {
    await fleet.install(shop());
    await fleet.change(shop(1, 'unknown: setting'), 'InvalidSpec');
    await fleet.pass(10_000);
    fleet.sim.world.setBehaviour('windlass-test/web:2', CRASH);
    fleet.push(shop(2));
    await fleet.pass(120_000);
    expect(fleet.take()).toMatchObject([
      { status: 'firing', reason: 'InvalidSpec' },
      { status: 'firing', topic: 'deploy', causes: [COMMIT] },
    ]);
  });

  it('names no commit if a host file has made the stack invalid', async () => {
    await fleet.install(shop());
    rmSync(dotenv);
    await fleet.until(() => !isReady());
    await fleet.pass(10_000);
    const [failure] = fleet.take();
    expect(failure?.status).toBe('firing');
    expect(failure?.commit).toBeUndefined();
  });

  it('names the author of a commit that failed, and of its revert, but not in a later outage', async () => {
    await fleet.install(shop());
    fleet.sim.world.setBehaviour('windlass-test/web:2', CRASH);
    for (const version of [2, 1]) {
      const id = fleet.push(shop(version));
      await fleet.pass(300_000);
      const [message] = fleet.take();
      expect(message).toMatchObject({ commit: { id }, causes: [COMMIT] });
      expect(message?.message).toContain(`(${message?.commit?.author.replace(/ <.*/, '')})`);
    }
    fleet.relaunch(CRASH);
    await fleet.pass(120_000);
    const outage = fleet.take().find(({ topic }) => topic === 'health');
    expect(outage?.message).not.toContain(outage?.commit?.author.replace(/ <.*/, ''));
  });
});

it('counts no heal of a container that a failed deploy has stopped', async () => {
  await fleet.install(shop());
  const { engine, state, store } = fleet.sim.deps;
  const side = fleet.sim.world.container('shop-side-1');
  const up = engine.up.bind(engine);
  vi.spyOn(engine, 'up').mockImplementation(async (...input) => {
    if (listRuns()[0]?.operation !== 'deploy') return up(...input);
    await engine.stop(side.id, new AbortController().signal);
    throw new Fault('ENGINE_REFUSED', 'no space');
  });
  fleet.push(shop(2));
  const listHeals = () => store.events({ stack: 'shop', limit: 100 }).filter(({ reason }) => reason === 'DriftHealed');
  await fleet.until(() => listHeals().length > 5);
  expect(state.stack.healTimes.get('shop')).toBeNull();
  expect(listHeals()[0]?.message).not.toContain('stack stop');
});

it('starts no rollback for an edit of a host file, which no commit can undo', async () => {
  await fleet.install(shop(1, 'onFailure: rollback'));
  fleet.sim.world.engine.behaviours.set('shop/web', CRASH);
  writeFileSync(dotenv, 'MODE=bad\n');
  await fleet.until(() => listRuns().filter(({ outcome }) => outcome === 'failed').length > 1);
  expect(fleet.sim.deps.state.stack.rollbacks.get('shop')).toBeNull();
});

describe('a `docker compose up` from another folder', () => {
  /** Does what Compose does first when it recreates a container. */
  function createReplacement(service = 'web') {
    const { spec, id } = fleet.sim.world.container(`shop-${service}-1`);
    const labels = {
      ...spec.labels,
      'com.docker.compose.config-hash': 'other',
      'com.docker.compose.project.working_dir': '/srv/fleet/shop',
    };
    return fleet.sim.world.engine.create({ ...spec, labels, name: `${id.slice(0, 12)}_shop-${service}-1` });
  }
  const exists = (id: string) => fleet.sim.world.containersOf('shop').some((container) => container.id === id);
  beforeEach(() => fleet.install(shop()));

  it('is undone as soon as it has finished, while a crash of another service is healed at once', async () => {
    const { world } = fleet.sim;
    const { id } = createReplacement();
    await fleet.pass(2_000);
    world.crash('shop-side-1');
    await fleet.pass(2_000);
    expect(world.container('shop-side-1').state).toBe('running');
    await fleet.pass(30_000);
    expect(exists(id)).toBe(true);
    world.stop('shop-web-1');
    world.remove('shop-web-1');
    world.rename(id, 'shop-web-1');
    world.start(id);
    await fleet.until(() => !exists(id), 3_000);
  });

  it('is undone at once if it has failed to start a container', async () => {
    const container = createReplacement();
    container.error = 'port is already allocated';
    await fleet.until(() => !exists(container.id), 3_000);
  });

  it('gets only a short time if it has left the service down with nothing to wait for', async () => {
    const { id } = createReplacement();
    fleet.sim.world.stop('shop-web-1');
    await fleet.pass(2_000);
    expect(exists(id)).toBe(true);
    await fleet.until(() => !exists(id), 3_000);
  });

  it('gets that time anew after an old container has taken long to stop', async () => {
    const { id } = createReplacement();
    await fleet.pass(30_000);
    fleet.sim.world.stop('shop-web-1');
    await fleet.pass(2_000);
    expect(exists(id)).toBe(true);
    await fleet.until(() => !exists(id), 3_000);
  });

  it('gets only a short time after Ctrl-C, although a container that it has started is running', async () => {
    const { world } = fleet.sim;
    const [side, { id }] = [createReplacement('side'), createReplacement()];
    world.remove('shop-side-1');
    world.remove('shop-web-1');
    world.start(side.id);
    await fleet.until(() => !exists(id), 5_000);
  });

  it('gets no more than a minute', async () => {
    const { id } = createReplacement();
    await fleet.pass(55_000);
    expect(fleet.readReady()?.reason).toBe('DriftDetected');
    await fleet.until(() => !exists(id), 8_000);
  });
});
