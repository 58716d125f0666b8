// Checks the commits, times and images that a stack's status names against what has happened to the stack.

import { expect, it, onTestFinished } from 'vitest';
import { nameVersion } from '../../src/app/backups/list.ts';
import { listRefusals } from '../../src/app/serving/refusals.ts';
import { getStack } from '../../src/app/stacks/details.ts';
import { listEvents } from '../../src/app/stacks/events.ts';
import { findFailingChange, findWaitingChange } from '../../src/app/stacks/failing-change.ts';
import { listRuns } from '../../src/app/stacks/history.ts';
import { listStacks } from '../../src/app/stacks/status.ts';
import { getDeployTime } from '../../src/core/state/applied.ts';
import { findCondition } from '../../src/core/status/condition.ts';
import { formatReason } from '../../src/core/status/format-reason.ts';
import { createRestoredHold } from '../../src/operations/reconcile/request-holds.ts';
import { readSummary } from '../../src/operations/status/read-summary.ts';
import { windlass } from '../cli/fake-terminal.ts';
import { declare, READY } from './node-fleet.ts';
import { NotifyFleet } from './notifications/notify-fleet.ts';

const OLD = 'windlass-test/busybox:1';
const NEW = 'windlass-test/web:1';

const shop = (image: string, script = 'sleep 99999', settings = '') =>
  declare('shop', settings, JSON.stringify({ services: { web: { image, command: ['sh', '-c', script] } } }));

class Shop extends NotifyFleet {
  /** The commit that made the first version. It is deployed together with a later one that is about something else. */
  first = '';

  static async deploy(): Promise<Shop> {
    const fleet = new Shop();
    onTestFinished(() => fleet.dispose());
    fleet.first = fleet.push(shop(OLD));
    fleet.push({ 'README.md': 'The fleet' });
    await fleet.start();
    await fleet.until({ shop: READY });
    return fleet;
  }

  read = () => this.sim.run(getStack(this.sim.ctx, { stack: 'shop' }));

  async run(...args: string[]): Promise<string> {
    const { code, out, err } = await windlass(this.sim, args);
    expect(code, err).toBe(0);
    return out;
  }
}

it('keeps the commit and the time of a deploy through a heal, and names that commit in a rollback', async () => {
  const fleet = await Shop.deploy();
  const { store } = fleet.sim.deps;
  const deployedAtMs = store.applied('shop')!.atMs;
  const unrelated = fleet.push({ 'README.md': 'Our fleet' });
  await fleet.wait(180_000);
  fleet.sim.world.kill('shop-web-1');
  await fleet.wait(120_000);
  expect(store.applied('shop')?.revision).toBe(unrelated);
  expect(getDeployTime((await fleet.read()).applied!)).toBe(deployedAtMs);
  expect(await fleet.run('get', 'shop')).toMatch(new RegExp(`^deployed +${fleet.first.slice(0, 12)} .*, 5m ago`, 'm'));
  expect(listStacks(fleet.sim.ctx).find(({ name }) => name === 'shop')?.summary.running?.commitId).toBe(fleet.first);

  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  expect(getDeployTime(store.applied('shop')!)).toBeGreaterThan(deployedAtMs);
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  const { summary } = await fleet.read();
  const target = `back to ${fleet.first.slice(0, 7)}`;
  expect(summary.running?.commit?.id).toBe(fleet.first);
  expect(summary.running?.commitId).toBe(fleet.first);
  expect(summary.problem?.message).toContain(target);
  expect(summary.holds[0]?.message).toContain(target);
  expect(summary.holds[0]?.rollback?.commitId).toBe(fleet.first);
  const events = store.events({ stack: 'shop', limit: 50 }).filter(({ reason }) => reason.startsWith('Roll'));
  expect(events).not.toHaveLength(0);
  for (const { message } of events) expect(message).toContain(target);
});

it('does not show a change of tag as a tag that has moved', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.run('resume', 'shop');
  await fleet.until({ shop: 'False RolledBack' });
  const { failed } = (await fleet.read()).summary;
  expect(failed?.state).toBe('rolled-back');
  expect(failed?.images).toBeUndefined();
  expect((await fleet.sim.run(findFailingChange(fleet.sim.ctx, { stack: 'shop' })))?.images).toEqual([]);
});

it('gives the failure of another hook its own age, and one event', async () => {
  const fleet = await Shop.deploy();
  const { world, clock, deps } = fleet.sim;
  const hook = (phase: string) => `${phase}: [{ exec: { service: web, command: [${phase}] } }]`;
  let failing = 'pre_update';
  world.execResult = (_, command) => ({ exitCode: command[0] === failing ? 5 : 0, lines: [] });
  fleet.push(shop(NEW, undefined, `hooks: { ${hook('pre_update')}, ${hook('post_update')} }`));
  await fleet.until({ shop: 'False HookFailed' });
  await fleet.wait(600_000);
  const fixedAtMs = clock.nowMs();
  failing = 'post_update';
  await fleet.run('reconcile', 'shop');
  await fleet.wait(120_000);
  const { problem } = (await fleet.read()).summary;
  expect(problem?.message).toContain('post_update');
  expect(problem?.sinceMs).toBeGreaterThanOrEqual(fixedAtMs);
  await fleet.wait(300_000);
  expect((await fleet.read()).summary.problem?.sinceMs).toBe(problem?.sinceMs);
  const events = deps.store.events({ stack: 'shop', limit: 50 });
  expect(events.filter(({ message }) => message.includes('post_update'))).toHaveLength(1);
});

it('names the image that the containers have while a deploy fails', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  const services = (await fleet.run('get', 'shop')).match(/^service .*/gm);
  expect(services).toEqual([expect.stringContaining(NEW)]);
});

it('compares the stack with git in the same way in the list and in the details', async () => {
  const fleet = await Shop.deploy();
  const expectSync = async (sync: string): Promise<void> => {
    expect((await fleet.read()).summary.sync).toBe(sync);
    expect(listStacks(fleet.sim.ctx).find(({ name }) => name === 'shop')?.summary.sync).toBe(sync);
  };
  await expectSync('synced');
  fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  await expectSync('pending');
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  await expectSync('pending');
  const drifted = findCondition((await fleet.read()).conditions, 'Drifted');
  expect(formatReason(drifted!.reason)).toBe('No drift');
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await expectSync('synced');
});

it('describes only the present container when a rolled back and suspended stack goes down', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW, 'echo boom; sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  expect((await fleet.read()).keptLog?.lines).toEqual(['boom']);
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  await fleet.until({ shop: 'Unknown Suspended' });
  fleet.sim.world.kill('shop-web-1');
  await fleet.wait(20_000);
  const { keptLog, conditions, liveServices } = await fleet.read();
  expect(keptLog).toBeUndefined();
  expect(findCondition(conditions, 'Drifted')?.status).toBe('Unknown');
  expect(liveServices?.[0]?.running).toBe(0);
});

it('dates a suspension and its end correctly while the newest commit is invalid', async () => {
  const fleet = await Shop.deploy();
  const { store, clock } = fleet.sim.deps;
  const listTimes = (reason: string): number[] =>
    store.events({ stack: 'shop', limit: 50 }).flatMap((event) => (event.reason === reason ? event.atMs : []));
  fleet.push(shop(OLD, undefined, 'nonsense: true'));
  await fleet.until({ shop: 'False InvalidSpec' });
  await fleet.run('suspend', 'shop', '--reason', 'once');
  await fleet.run('resume', 'shop');
  expect(listTimes('Resumed')).toHaveLength(1);
  await fleet.wait(60_000);
  await fleet.run('suspend', 'shop', '--reason', 'again');
  const suspendedAtMs = clock.nowMs();
  await fleet.wait(60_000);
  fleet.push(shop(NEW));
  await fleet.until({ shop: 'Unknown Suspended' });
  expect(listTimes('Suspended')).toHaveLength(2);
  expect(Math.max(...listTimes('Suspended'))).toBeLessThanOrEqual(suspendedAtMs);
});

it('gives a second rollback its own age', async () => {
  const fleet = await Shop.deploy();
  const second = fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  fleet.push(shop(NEW, 'sleep 88888'));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes', '--to', fleet.first);
  await fleet.until({ shop: 'False RolledBack' });
  await fleet.wait(300_000);
  const askedAtMs = fleet.sim.clock.nowMs();
  await fleet.run('rollback', 'shop', '--yes', '--to', second);
  await fleet.wait(30_000);
  const { problem } = (await fleet.read()).summary;
  expect(problem?.message).toContain(second.slice(0, 7));
  expect(problem?.sinceMs).toBeGreaterThanOrEqual(askedAtMs);
});

it('names one commit for a version in its diff, conditions, archives and plan', async () => {
  const fleet = await Shop.deploy();
  const { sim, first } = fleet;
  const { revision } = sim.deps.store.applied('shop')!;
  expect(revision).not.toBe(first);
  expect(await fleet.run('get', 'shop')).toMatch(new RegExp(`^Healthy .* ${first.slice(0, 7)}`, 'm'));
  fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  expect((await sim.run(findFailingChange(sim.ctx, { stack: 'shop' })))?.good).toBe(first);
  expect(await sim.run(nameVersion(sim.ctx, 'shop', revision))).toEqual({ commitId: first });
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  expect((await windlass(sim, ['plan', 'shop'])).out).toContain(`rolled back to ${first.slice(0, 7)}`);
});

it('counts the attempts at one change as the history does, across an unrelated commit', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  await fleet.wait(60_000);
  fleet.push({ 'README.md': 'Our fleet' });
  await fleet.wait(60_000);
  const { attempt, conditions } = await fleet.read();
  const runs = fleet.sim.deps.store.runs({ stack: 'shop', operations: ['deploy'] });
  expect(attempt?.count).toBe(runs.filter(({ digest }) => digest === attempt?.digest).length);
  expect(findCondition(conditions, 'Reconciling')?.message).toBe('retrying automatically');
  const listed = listStacks(fleet.sim.ctx).find(({ name }) => name === 'shop');
  expect(listed?.summary.running?.isPartlyReplaced).toBe(true);
});

it('lets a held rollback run to its end when a fix is pushed', async () => {
  const fleet = await Shop.deploy();
  const listRollbacks = () => fleet.sim.deps.store.runs({ stack: 'shop', operations: ['rollback'] });
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes', '--hold', '--no-wait');
  while (listRollbacks().length === 0) await fleet.wait(100);
  expect(listRollbacks()[0]?.outcome).toBe('running');
  fleet.push(shop(NEW, 'sleep 88888'));
  await fleet.until({ shop: 'False RolledBack' });
  expect(listRollbacks().map(({ outcome }) => outcome)).toEqual(['succeeded']);
});

it('does not call the target of a rollback older, since it may be newer', async () => {
  const fleet = await Shop.deploy();
  const second = fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes', '--hold');
  await fleet.until({ shop: 'False RolledBack' });
  fleet.push(shop(NEW, 'sleep 88888'));
  await fleet.wait(30_000);
  const { err } = await windlass(fleet.sim, ['rollback', 'shop', '--yes', '--to', second]);
  expect(err).toContain('this rollback replaces it with another version');
});

it('advises neither a flag nor a fix where a healthy stack has no earlier version', async () => {
  const { sim } = await Shop.deploy();
  const { rollback, rollbackTo } = await sim.run(listRefusals(sim.ctx, { stack: 'shop' }));
  expect(rollback?.message).toBe('stack shop has had only one working version');
  expect(rollback?.help).toBe('to run another version, push it');
  expect(rollbackTo).toBeNull();
});

it('offers no rollback on the host for a held stack that has no earlier version', async () => {
  const { sim } = await Shop.deploy();
  sim.deps.store.putHold('shop', {
    kind: 'held',
    because: 'restored',
    reason: 'restored',
    sinceMs: 1,
    untilMs: 0,
    service: '',
  });
  const { rollback, rollbackTo } = await sim.run(listRefusals(sim.ctx, { stack: 'shop' }));
  expect(rollback?.message).toBe('stack shop has had only one working version');
  expect(rollbackTo?.code).toBe('LOCK_HELD');
  expect((await windlass(sim, ['rollback', 'shop', '--yes'])).err).not.toContain('check the name');
});

it('names a suspension and an outage beside an invalid commit', async () => {
  const fleet = await Shop.deploy();
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  fleet.push(shop(OLD, undefined, 'nonsense: true'));
  await fleet.until({ shop: 'False InvalidSpec' });
  fleet.sim.world.kill('shop-web-1');
  await fleet.wait(20_000);
  const { nextStep } = (await fleet.read()).summary;
  expect(nextStep?.help).toContain(
    'a service is down, and nothing is deployed or repaired until you run `windlass resume',
  );
  expect(await fleet.run('get')).toContain('suspended: looking into it');
});

it('compares the settings of a failed and of a waiting change with the same commit', async () => {
  const fleet = await Shop.deploy();
  const { sim } = fleet;
  const settings = 'drift: warn';
  fleet.push(shop(OLD, undefined, settings));
  await fleet.until({ shop: READY });
  fleet.push(shop(NEW, 'sleep 1; exit 1', settings));
  await fleet.until({ shop: 'False CrashLoop' });
  await fleet.run('rollback', 'shop', '--yes', '--hold');
  await fleet.until({ shop: 'False RolledBack' });
  fleet.push(shop(NEW, undefined, settings));
  await fleet.wait(30_000);
  expect((await sim.run(findFailingChange(sim.ctx, { stack: 'shop' })))?.settings).toEqual([]);
  expect((await sim.run(findWaitingChange(sim.ctx, { stack: 'shop' })))?.settings).toEqual([]);
});

it.each(['suspended', 'held'])('calls a %s stack out of sync in the list while a change waits', async (kind) => {
  const fleet = await Shop.deploy();
  const { ctx, deps, clock } = fleet.sim;
  const readSync = () => listStacks(ctx).find(({ name }) => name === 'shop')?.summary.sync;
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  fleet.push(shop(NEW));
  await fleet.wait(30_000);
  if (kind === 'held') {
    deps.store.putHold('shop', createRestoredHold('archive', clock.nowMs()));
    deps.store.deleteHold('shop', 'suspended', '');
    fleet.push({ 'README.md': 'Our fleet' });
    await fleet.until({ shop: 'False Held' });
    await fleet.wait(10_000);
  }
  expect((await fleet.read()).summary.sync).toBe('pending');
  expect(readSync()).toBe('pending');
  fleet.push(shop(OLD));
  await fleet.wait(30_000);
  expect(readSync()).not.toBe('pending');
  expect((await fleet.read()).summary.sync).toBe(readSync());
});

it('keeps blaming the crashing release after a rollback that goes further back', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  const crashing = fleet.push(shop(NEW, 'echo boom; sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  await fleet.run('rollback', 'shop', '--yes', '--hold');
  await fleet.wait(30_000);
  const { running, failed, waiting, nextStep } = (await fleet.read()).summary;
  expect(running?.commit?.id).toBe(fleet.first);
  expect(failed?.commit?.id).toBe(crashing);
  expect(waiting).toBeNull();
  expect(nextStep?.action).toBe('fix');
});

it('dates a rolled back change by its own deploy while another one waits', async () => {
  const fleet = await Shop.deploy();
  const { sim } = fleet;
  const second = fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  fleet.push(shop(NEW, 'sleep 88888'));
  await fleet.wait(30_000);
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.run('resume', 'shop');
  await fleet.until({ shop: 'False RolledBack' });
  expect((await sim.run(findFailingChange(sim.ctx, { stack: 'shop' })))?.run?.revision).toBe(second);
});

it.each([
  { fix: 'another version', image: NEW, sync: 'pending' },
  { fix: 'a revert', image: OLD, sync: 'synced' },
])('says that a queued rollback runs first, although $fix was pushed before it', async ({ image, sync }) => {
  const fleet = await Shop.deploy();
  const { sim } = fleet;
  const crashing = fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  fleet.push(shop(image));
  await fleet.wait(30_000);
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.wait(10_000);
  const { resume, summary } = await fleet.read();
  expect(resume?.deploys).toBeUndefined();
  expect(summary.nextStep?.help).toBe('run `windlass resume shop`; the rollback then runs');
  await fleet.run('resume', 'shop');
  await fleet.until({ shop: 'False RolledBack' });
  await fleet.wait(10_000);
  expect((await sim.run(findFailingChange(sim.ctx, { stack: 'shop' })))?.run?.revision).toBe(crashing);
  expect((await fleet.read()).summary.sync).toBe(sync);
  expect(listStacks(sim.ctx).find(({ name }) => name === 'shop')?.summary.sync).toBe(sync);
});

it('names no version of the stack for the run of a whole request', async () => {
  const fleet = await Shop.deploy();
  const [deploy] = fleet.sim.deps.store.runs({ stack: 'shop' });
  const request = { trigger: 'request r1', causes: [{ kind: 'request', name: 'r1' }], changes: ['one', 'two'] };
  fleet.sim.deps.store.putRun({
    ...deploy,
    ...request,
    id: 'whole',
    operation: 'restore',
    startedAtMs: deploy.startedAtMs + 1,
  });
  const history = await fleet.run('history', 'shop', '--limit', '1');
  expect(history).toMatch(/restore +- +succeeded .* the whole request/);
  expect(history).not.toContain(fleet.first.slice(0, 7));
});

const FLEET = 'apiVersion: windlass/v1\nkind: Fleet\n';
const INVALID_FLEET = { 'fleet.yaml': `${FLEET}bogus: 1\n` };
const FREEZE = 'windows: [{ deny: "* * * * *", duration: 3h }]';

it('blames the same commit before, while and after fleet.yaml is invalid', async () => {
  const fleet = await Shop.deploy();
  fleet.push({ 'fleet.yaml': FLEET });
  const crashing = fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  const invalid = fleet.push(INVALID_FLEET);
  await fleet.until({ shop: 'False InvalidSpec' });
  // A command has its own process, which remembers none of the controller's searches.
  const { ctx, deps } = fleet.sim;
  const source = new Proxy(deps.source, {
    get: (target, key) => (typeof target[key] === 'function' ? target[key].bind(target) : target[key]),
  });
  const fresh = new Proxy(ctx, { get: (target, key) => (key === 'deps' ? { ...deps, source } : target[key]) });
  const { running, failed, waiting } = await fleet.sim.run(readSummary(fresh, 'shop'));
  expect(running?.commit?.id).toBe(fleet.first);
  expect(failed?.commit?.id).toBe(crashing);
  expect(waiting?.commit.id).toBe(invalid);
  fleet.push({ 'fleet.yaml': FLEET });
  await fleet.until({ shop: 'False CrashLoop' });
  const { summary } = await fleet.read();
  expect(summary.failed?.commit?.id).toBe(crashing);
  expect(summary.waiting).toBeNull();
});

it.each(['before', 'with'])(
  'names a change that was pushed %s an invalid fleet.yaml, and not the repair',
  async (when) => {
    const fleet = await Shop.deploy();
    const { sim } = fleet;
    fleet.push({ 'fleet.yaml': FLEET });
    await fleet.run('suspend', 'shop', '--reason', 'looking into it');
    const change = fleet.push({ ...shop(NEW), ...(when === 'with' && INVALID_FLEET) });
    fleet.push({ ...INVALID_FLEET, 'README.md': 'Our fleet' });
    await fleet.wait(30_000);
    fleet.push({ 'fleet.yaml': FLEET });
    await fleet.wait(30_000);
    const { waiting } = (await fleet.read()).summary;
    expect(waiting?.commit.id).toBe(change);
    expect(waiting?.state).toBe('valid');
    expect((await sim.run(findWaitingChange(sim.ctx, { stack: 'shop' })))?.services).toHaveLength(1);
    await fleet.run('resume', 'shop');
    await fleet.until({ shop: READY });
    expect(listStacks(sim.ctx).find(({ name }) => name === 'shop')?.summary.running?.commitId).toBe(change);
  },
);

it.each([
  ['crashed', 'sleep 20; exit 1'],
  ['rolled-back', 'sleep 88888'],
])(
  'notes in the history that a deployed version has %s, and finds its rollback by its commit',
  async (later, script) => {
    const fleet = await Shop.deploy();
    const { sim } = fleet;
    const web = { image: NEW, command: ['sh', '-c', script], restart: 'always' };
    const bad = fleet.push(declare('shop', '', JSON.stringify({ services: { web } })));
    await fleet.wait(150_000);
    fleet.push({ 'README.md': 'Our fleet' });
    await fleet.wait(5_000);
    const { revision } = sim.deps.state.stack.previous.get('shop')!;
    await fleet.run('rollback', 'shop', '--to', fleet.first.slice(0, 7), '--yes');
    await fleet.until({ shop: 'False RolledBack' });
    expect(sim.deps.store.applied('shop')?.revision).toBe(revision);
    const runs = await sim.run(listRuns(sim.ctx, { stack: 'shop', limit: 100 }));
    const deploys = runs.filter(({ operation }) => operation === 'deploy');
    expect(deploys.map(({ laterFailure }) => laterFailure)).toEqual([later, undefined]);
    const found = await sim.run(listEvents(sim.ctx, { stack: 'shop', search: bad, limit: 100 }));
    expect(found.map(({ reason }) => reason)).toContain('RollbackRequested');
  },
);

it('promises no deploy for a resume while another stack keeps the change waiting', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  await fleet.run('suspend', 'shop', '--reason', 'looking into it');
  const api = JSON.stringify({ services: { web: { image: OLD, command: ['sh', '-c', 'exit 1'] } } });
  fleet.push({ ...declare('api', '', api), ...shop(NEW, 'sleep 88888', 'dependsOn: [api]') });
  await fleet.wait(30_000);
  expect((await fleet.read()).summary.nextStep?.help).toContain('is then next, and its deploy ends the rollback');
  await fleet.run('resume', 'shop');
  await fleet.until({ shop: 'False DependencyNotReady' });
  expect(findCondition((await fleet.read()).conditions, 'Reconciling')?.reason).toBe('DependencyNotReady');
});

it('says that a resume leaves the change to the next deploy window', async () => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes', '--hold');
  fleet.push(shop(NEW, 'sleep 88888', FREEZE));
  await fleet.wait(30_000);
  const { waiting, nextStep } = (await fleet.read()).summary;
  expect(waiting?.closedWindow).toBeDefined();
  expect(nextStep?.action).toBe('resume');
  expect(nextStep?.help).toContain(waiting?.closedWindow);
  await fleet.run('resume', 'shop');
  await fleet.until({ shop: 'False OutsideWindow' });
});

it('leaves the settings of a later commit out of the change that was rolled back', async () => {
  const fleet = await Shop.deploy();
  const { sim } = fleet;
  const change = fleet.push(shop(NEW));
  fleet.push(shop(NEW, undefined, 'drift: warn'));
  await fleet.until({ shop: READY });
  await fleet.run('rollback', 'shop', '--yes');
  await fleet.until({ shop: 'False RolledBack' });
  const failing = await sim.run(findFailingChange(sim.ctx, { stack: 'shop' }));
  expect(failing?.failing).toBe(change);
  expect(failing?.settings).toEqual([]);
});

it.each([
  ['a rollback', true],
  ['a crash', false],
])('does not call the first attempt at a fix a retry, after %s', async (_, rollsBack) => {
  const fleet = await Shop.deploy();
  fleet.push(shop(NEW, 'sleep 1; exit 1'));
  await fleet.until({ shop: 'False CrashLoop' });
  if (rollsBack) {
    await fleet.run('rollback', 'shop', '--yes');
    await fleet.until({ shop: 'False RolledBack' });
  }
  const fix = fleet.push(shop(NEW));
  const reasons = new Set();
  for (let step = 0; step < 120; step++) {
    await fleet.wait(250);
    const { conditions, attempt } = await fleet.read();
    if (attempt?.revision === fix) reasons.add(findCondition(conditions, 'Reconciling')?.reason);
  }
  expect([...reasons]).toEqual(['Progressing']);
  await fleet.until({ shop: READY });
});

it('keeps the age of a crash loop through a commit to another stack', async () => {
  const fleet = await Shop.deploy();
  const service = { image: OLD, restart: 'unless-stopped', command: ['sh', '-c', 'exit 3'] };
  fleet.push(declare('shop', '', JSON.stringify({ services: { web: service } })));
  await fleet.until({ shop: 'False CrashLoop' });
  const failedAtMs = fleet.sim.clock.nowMs();
  await fleet.wait(600_000);
  const unrelated = fleet.push({ 'README.md': 'Our fleet' });
  await fleet.wait(120_000);
  await fleet.until({ shop: 'False CrashLoop' });
  const { conditions, summary } = await fleet.read();
  expect(findCondition(conditions, 'Ready')?.revision).toBe(unrelated);
  expect(findCondition(conditions, 'Ready')?.sinceMs).toBeLessThanOrEqual(failedAtMs);
  expect(summary.problem?.sinceMs).toBeLessThanOrEqual(failedAtMs);
});
