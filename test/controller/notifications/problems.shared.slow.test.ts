// Which changes of state give a message, and which do not.

import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { Fault } from '../../../src/core/fault.ts';
import type { RequestSnapshot } from '../../../src/core/request/lifecycle.ts';
import { publishEvent } from '../../../src/state/event-bus.ts';
import type { FollowedPullRequest } from '../../../src/state/records/pull-request.ts';
import { behaviours } from '../../sim/docker/behaviour.ts';
import { MemoryForge } from '../../sim/memory-forge.ts';
import { compose, declare, READY } from '../node-fleet.ts';
import { NotifyFleet, type TestReceiver } from './notify-fleet.ts';

let fleet: NotifyFleet;
let all: TestReceiver;
beforeEach(() => {
  fleet = new NotifyFleet();
  all = fleet.addReceiver('all');
});
afterEach(() => fleet.dispose());

const SHOP = 'stacks/shop/compose.yaml';
const BROKEN = 'services: [';

async function deploy(files: Record<string, string> = { [SHOP]: compose() }): Promise<void> {
  fleet.push(files);
  await fleet.start();
  await fleet.wait(6_000);
  expect(all.take().every((message) => message.startsWith('notice Deployed'))).toBe(true);
}

describe('deploys', () => {
  it('reports a deploy with its commit', async () => {
    const revision = fleet.push({ [SHOP]: compose() });
    await fleet.start();
    await fleet.wait(6_000);
    const { subject } = await fleet.sim.source.commit(revision);
    expect(all.delivered).toMatchObject([
      { status: 'notice', level: 'info', topic: 'deploy', reason: 'Deployed', stack: 'shop', revision },
    ]);
    expect(all.delivered[0]?.message).toContain(subject);
  });

  it('names the data that a deploy leaves behind', async () => {
    const mount = (volume: string) => ({
      [SHOP]: `services: { db: { image: windlass-test/web:1, volumes: ["${volume}:/data"] } }\nvolumes: { ${volume}: {} }`,
      'stacks/shop/stack.yaml': 'apiVersion: windlass/v1\nkind: Stack\nonDataLeft: warn\n',
    });
    await deploy(mount('one'));
    fleet.push(mount('two'));
    await fleet.wait(6_000);
    expect(all.delivered.filter(({ topic }) => topic === 'data')).toMatchObject([
      { status: 'notice', level: 'warning', reason: 'VolumeLeft', message: expect.stringContaining('shop_one') },
    ]);
  });

  it('gives one failure and one recovery for ten different failures across a restart', async () => {
    const errors = fleet.addReceiver('errors', { levels: ['error'] });
    const info = fleet.addReceiver('info', { levels: ['info'] });
    const other = fleet.addReceiver('other', { stacks: ['blog*'] });
    await deploy();
    for (let attempt = 0; attempt < 10; attempt++) {
      fleet.push({ [SHOP]: attempt % 3 === 2 ? BROKEN : compose(`missing:${attempt}`) });
      await fleet.wait(4_000);
      expect(fleet.readReady('shop')?.status).not.toBe('True');
      if (attempt === 4) await fleet.restart();
    }
    fleet.push({ [SHOP]: compose('busybox:1') });
    await fleet.until({ shop: READY });
    await fleet.wait(5_000);
    const pair = ['firing ImageMissing shop', 'resolved Recovered shop'];
    expect([all.take(), errors.take(), other.take()]).toEqual([pair, pair, []]);
    expect(info.take()).toEqual(['notice Deployed shop', 'notice Deployed shop']);
  });

  it('reports a failure and its rollback in one message', async () => {
    await deploy(declare('shop', 'onFailure: rollback'));
    fleet.sim.world.failNext('up', new Fault('SERVICE_CRASHED', 'web exited'), 1);
    fleet.push({ [SHOP]: compose('busybox:1') });
    await fleet.until({ shop: 'False RolledBack' });
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['firing RolledBack shop']);
  });

  it('reports an automatic rollback although a failure has been reported', async () => {
    await deploy(declare('shop', 'onFailure: rollback'));
    fleet.push({ [SHOP]: compose('missing:1') });
    await fleet.wait(4_000);
    fleet.sim.world.setBehaviour('windlass-test/web:2', behaviours.exit1);
    fleet.push({ [SHOP]: compose('web:2') });
    await fleet.until({ shop: 'False RolledBack' });
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['firing ImageMissing shop', 'firing RolledBack shop']);
  });

  it('closes the problem of a stack that is removed, in one message', async () => {
    await deploy({ ...declare('a', ''), ...declare('b', ''), ...declare('c', ''), ...declare('d', '') });
    fleet.push({ 'stacks/a/compose.yaml': BROKEN });
    await fleet.wait(4_000);
    fleet.push({ 'stacks/a/compose.yaml': null, 'stacks/a/stack.yaml': null });
    await fleet.wait(8_000);
    expect(all.take()).toEqual(['firing InvalidSpec a', 'resolved Removed a']);
  });

  it('reports an invalid fleet.yaml once, not for each stack', async () => {
    await deploy({ ...declare('a', ''), ...declare('b', '') });
    fleet.push({ 'fleet.yaml': 'kind: [' });
    await fleet.wait(4_000);
    await fleet.restart();
    fleet.push({ 'fleet.yaml': null });
    await fleet.wait(4_000);
    expect(all.take()).toEqual(['firing InvalidSpec', 'resolved Recovered']);
  });

  it('still reports a problem whose events the log has dropped', async () => {
    await deploy();
    await fleet.stop();
    fleet.push({ [SHOP]: BROKEN });
    fleet.sim.deps.store.events = () => [];
    await fleet.start();
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['firing InvalidSpec shop']);
  });

  it('reports a removal that keeps failing once, and its end', async () => {
    await deploy({ ...declare('a', ''), ...declare('b', ''), ...declare('c', ''), ...declare('d', '') });
    fleet.sim.deps.engine.down = () => Promise.reject(new Fault('ENGINE_REFUSED', 'busy'));
    await fleet.stop();
    await fleet.start();
    fleet.push({ 'stacks/a/compose.yaml': null, 'stacks/a/stack.yaml': null });
    await fleet.wait(4_000);
    await fleet.stop();
    await fleet.start();
    await fleet.wait(4_000);
    // Reopening the state also replaces the failing engine.
    await fleet.restart();
    await fleet.wait(5_000);
    expect(all.take()).toEqual(['firing UninstallFailed a', 'resolved Removed a']);
  });

  it('reports a guarded prune once for all its stacks', async () => {
    const files = { ...declare('a', ''), ...declare('b', '') };
    await deploy({ ...files, [SHOP]: compose() });
    fleet.push(Object.fromEntries(Object.keys(files).map((path) => [path, null])));
    await fleet.wait(4_000);
    fleet.push(files);
    await fleet.wait(4_000);
    expect(all.take()).toEqual(['firing PruneGuarded local', 'resolved PruneEnded local']);
  });

  it('on the first start reports the current problems but no history', async () => {
    const receivers = fleet.receivers.splice(0);
    await deploy({ [SHOP]: compose(), 'stacks/blog/compose.yaml': BROKEN });
    fleet.receivers = receivers;
    await fleet.restart();
    await fleet.wait(4_000);
    expect(all.take()).toEqual(['firing InvalidSpec blog']);
  });

  it('reports what another process deployed while no controller ran', async () => {
    await deploy();
    await fleet.stop();
    publishEvent(fleet.sim.deps, { stack: 'shop', level: 'info', reason: 'Deployed', message: '', revision: '' });
    await fleet.restart();
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['notice Deployed shop']);
  });

  it('stores and sends no secret', async () => {
    await deploy();
    fleet.sim.hidden.push('hunter2');
    all.answer = { outcome: 'retry', detail: 'echoed hunter2' };
    const event = { atMs: fleet.sim.clock.nowMs(), stack: 'shop', level: 'info', revision: '' } as const;
    fleet.sim.deps.store.appendEvent({ ...event, reason: 'Deployed', message: 'with hunter2' });
    await fleet.wait(3_000);
    const stored = JSON.stringify([...fleet.sim.deps.store.values('notify-')]);
    expect(stored).toContain('with [redacted]');
    expect(stored).not.toContain('hunter2');
  });
});

describe('running stacks', () => {
  const removeContainers = () => {
    for (const id of [...fleet.sim.world.engine.containers.keys()]) fleet.sim.world.remove(id);
  };

  it('reports a stack that stays unhealthy', async () => {
    await deploy({ [SHOP]: `${compose()}    healthcheck:\n      test: [CMD, "true"]\n      interval: 1s\n` });
    const setHealth = (health: 'healthy' | 'unhealthy') => fleet.sim.world.setHealth('shop-web-1', health);
    setHealth('unhealthy');
    await fleet.wait(15_000);
    expect(all.delivered.at(-1)).toMatchObject({ topic: 'health', level: 'error' });
    setHealth('healthy');
    await fleet.wait(15_000);
    expect(all.take()).toEqual(['firing Unhealthy shop', 'resolved Recovered shop']);
  });

  it.each(['RolledBack', 'ImageMissing'])('reports services that fail after %s', async (reason) => {
    const check = (image: string) =>
      `${compose(image)}    healthcheck:\n      test: [CMD, "true"]\n      interval: 1s\n`;
    await deploy(declare('shop', reason === 'RolledBack' ? 'onFailure: rollback' : '', check('web:1')));
    if (reason === 'RolledBack') fleet.sim.world.failNext('up', new Fault('SERVICE_CRASHED', 'web exited'), 1);
    fleet.push({ [SHOP]: check(reason === 'RolledBack' ? 'busybox:1' : 'missing:1') });
    await fleet.until({ shop: `False ${reason}` });
    await fleet.wait(3_000);
    fleet.sim.world.setHealth('shop-web-1', 'unhealthy');
    await fleet.wait(15_000);
    fleet.sim.world.setHealth('shop-web-1', 'healthy');
    await fleet.wait(15_000);
    expect(all.take()).toEqual([`firing ${reason} shop`, 'firing Unhealthy shop', 'resolved Recovered shop']);
    expect(all.delivered.at(-1)?.topic).toBe('health');
  });

  it('reports drift that is not healed because of `drift: warn`', async () => {
    await deploy(declare('shop', 'drift: warn'));
    fleet.sim.world.update('shop-web-1', { memoryBytes: 1e9 });
    await fleet.wait(35_000);
    fleet.push(declare('shop', 'drift: heal'));
    await fleet.wait(8_000);
    expect(all.take().filter((message) => !message.startsWith('notice'))).toEqual([
      'firing DriftDetected shop',
      'resolved DriftEnded shop',
    ]);
  });

  it('is silent about a heal, and reports drift that keeps coming back', async () => {
    await deploy();
    removeContainers();
    await fleet.wait(15_000);
    expect(all.take()).toEqual([]);
    for (let round = 0; round < 5; round++) {
      removeContainers();
      await fleet.wait(20_000);
    }
    expect(all.take()).toEqual(['firing PersistentDrift shop']);
  });
});

describe('outages', () => {
  it('reports a node once for all its stacks, across a restart, and ignores a blip', async () => {
    const attic = fleet.addReceiver('attic', { stacks: ['a'] });
    const local = fleet.addReceiver('local', { stacks: ['*@local'] });
    await deploy({ ...declare('a', 'node: attic'), ...declare('b', 'node: attic'), [SHOP]: compose() });
    expect([attic.take(), local.take()]).toEqual([['notice Deployed a@attic'], ['notice Deployed shop']]);
    fleet.worlds.attic.setReachable(false);
    await fleet.wait(5_000);
    fleet.worlds.attic.setReachable(true);
    await fleet.wait(40_000);
    expect(all.take()).toEqual([]);
    fleet.worlds.attic.setReachable(false);
    await fleet.wait(40_000);
    await fleet.restart();
    await fleet.wait(15_000);
    fleet.worlds.attic.setReachable(true);
    await fleet.wait(45_000);
    const pair = ['firing EngineUnreachable attic', 'resolved EngineRecovered attic'];
    expect([all.take(), attic.take(), local.take()]).toEqual([pair, pair, []]);
  });

  it('reports a Swarm without quorum once', async () => {
    await deploy({ ...declare('a', 'runtime: swarm'), ...declare('b', 'runtime: swarm'), [SHOP]: compose() });
    await fleet.until({ a: READY, b: READY });
    await fleet.wait(2_000);
    all.take();
    fleet.sim.world.swarm.condition = 'no-quorum';
    await fleet.wait(45_000);
    expect(all.delivered.at(-1)?.title).toContain('Swarm');
    fleet.sim.world.swarm.condition = 'manager';
    await fleet.wait(25_000);
    expect(all.take()).toEqual(['firing EngineUnreachable local', 'resolved EngineRecovered local']);
  });

  it('reports an unavailable vault once', async () => {
    await deploy({ ...declare('a', ''), ...declare('b', '') });
    fleet.sim.deps.engine.up = () => Promise.reject(new Fault('VAULT_UNREACHABLE', 'sealed'));
    await fleet.stop();
    await fleet.start();
    fleet.push({ ...declare('a', '', compose('busybox:1')), ...declare('b', '', compose('busybox:1')) });
    await fleet.wait(45_000);
    // Reopening the state also replaces the failing engine.
    await fleet.restart();
    await fleet.until({ a: READY, b: READY });
    await fleet.wait(12_000);
    expect(all.take().filter((message) => !message.startsWith('notice'))).toEqual([
      'firing VaultUnavailable',
      'resolved Recovered',
    ]);
  });

  it('reports a refused commit at once', async () => {
    await deploy();
    const parent = await fleet.sim.source.fetch();
    fleet.sim.source.push({ [SHOP]: compose('busybox:1') }, []);
    await fleet.wait(4_000);
    fleet.sim.source.push({ [SHOP]: compose() }, [parent]);
    await fleet.wait(4_000);
    expect(all.take()).toEqual(['firing HistoryRewritten', 'resolved SourceRecovered']);
  });

  it('reports an unreachable source after its delay', async () => {
    await deploy();
    const { source } = fleet.sim;
    const fetch = source.fetch;
    source.fetch = () => Promise.reject(new Fault('GIT_UNREACHABLE', `no route at ${fleet.sim.clock.nowMs()}`));
    await fleet.wait(20_000);
    expect(all.take()).toEqual([]);
    await fleet.wait(20_000);
    source.fetch = fetch;
    await fleet.wait(4_000);
    expect(all.take()).toEqual(['firing SourceUnreachable', 'resolved SourceRecovered']);
  });
});

describe('backups and requests', () => {
  it('reports failed backups, drills and replicas from the stored state, without any event', async () => {
    fleet.overrides = { archives: { replicas: [{ name: 'offsite' }], store: { list: async () => [] } } };
    await deploy(declare('shop', 'backup:\n  schedule: "0 0 1 6 *"'));
    const { stack, archive } = fleet.sim.deps.state;
    const atMs = fleet.sim.clock.nowMs();
    const failure = { failures: 1, sinceMs: atMs, nextMs: atMs + 1e9, code: 'ARCHIVE_FAILED', message: 'disk full' };
    const drill = { archive: 'a', code: '', message: '', atMs, durationMs: 1 };
    stack.backupFailures.put('shop', failure);
    stack.lastDrills.put('shop', { ...drill, outcome: 'failed' });
    archive.replicaFailures.put('offsite', failure);
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['firing BackupFailed shop', 'firing DrillFailed shop', 'firing ReplicationFailed']);
    stack.backupFailures.delete('shop');
    stack.lastBackups.put('shop', { archive: 'a', sizeBytes: 1, payloads: 1, atMs, durationMs: 1 });
    stack.lastDrills.put('shop', { ...drill, outcome: 'verified' });
    archive.replicaFailures.delete('offsite');
    archive.replicatedAtMs.put('offsite', atMs);
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['resolved BackedUp shop', 'resolved Drilled shop', 'resolved Replicated']);
  });

  it('reports an unverified backup once as a failed drill, and again if a later drill fails', async () => {
    fleet.overrides = { archives: { replicas: [], store: { list: async () => [] } } };
    await deploy(declare('shop', 'backup:\n  schedule: "0 0 1 6 *"'));
    const endDrill = async (outcome: 'inconclusive' | 'failed' | 'verified', code: string) => {
      const drill = { archive: 'a', outcome, code, message: '', atMs: fleet.sim.clock.nowMs(), durationMs: 1 };
      fleet.sim.deps.state.stack.lastDrills.put('shop', drill);
      await fleet.wait(12_000);
      return all.take();
    };
    expect(await endDrill('inconclusive', 'SERVICE_CRASHED')).toEqual(['firing DrillFailed shop']);
    expect(await endDrill('inconclusive', 'SERVICE_CRASHED')).toEqual([]);
    expect(await endDrill('failed', 'ARCHIVE_DAMAGED')).toEqual(['firing DrillFailed shop']);
    expect(await endDrill('verified', '')).toEqual(['resolved Drilled shop']);
  });

  it("reports a store that does not take the controller's own backup", async () => {
    await deploy();
    await fleet.stop();
    const { backupCopies } = fleet.sim.deps.state.controller;
    const copy = { mark: '', atMs: 0, omitted: [] };
    const failing = { failures: 1, sinceMs: 0, nextMs: 0, code: 'ARCHIVE_FAILED', message: 'disk full' };
    backupCopies.put('the main store', { ...copy, failing });
    await fleet.runOnce();
    expect(all.take()).toEqual(['firing ControllerBackupFailed']);
    backupCopies.put('the main store', copy);
    await fleet.runOnce();
    expect(all.take()).toEqual(['resolved ControllerBackedUp']);
  });

  it('sums up the data without backups after an upgrade, and then reports each new stack until it opts out', async () => {
    const withData = 'services: { db: { image: windlass-test/web:1, volumes: ["data:/data"] } }\nvolumes: { data: {} }';
    const takeAlerts = () => all.take().filter((message) => !message.startsWith('notice Deployed'));
    const { notify } = fleet.sim.deps.state;
    fleet.push({ ...declare('shop', '', withData), ...declare('blog', '', withData), ...declare('proxy', '') });
    fleet.receivers = [];
    await fleet.runOnce();
    // The last release stored only this.
    notify.cursor.put({ seq: 0 });
    fleet.receivers = [all];
    await fleet.runOnce();
    expect(takeAlerts()).toEqual(['notice Unprotected']);
    expect(all.delivered.find(({ reason }) => reason === 'Unprotected')?.message).toContain('blog, shop: ');
    fleet.push(declare('wiki', '', withData));
    await fleet.runOnce();
    expect(takeAlerts()).toEqual(['firing NoBackups wiki']);
    for (const name of ['wiki', 'shop']) fleet.push(declare(name, 'backup: { schedule: never }', withData));
    await fleet.runOnce();
    expect(takeAlerts()).toEqual(['resolved NoBackupsNeeded wiki']);
  });

  it('reports an overdue backup', async () => {
    await deploy(declare('shop', 'backup:\n  schedule: "0 0 1 6 *"'));
    const { stack } = fleet.sim.deps.state;
    await fleet.stop();
    fleet.worlds.local.setReachable(false);
    stack.backupSchedules.put('shop', { schedule: '0 0 1 6 *', sinceMs: 0 });
    await fleet.runOnce();
    expect(all.take()).toEqual(['firing EngineUnreachable local', 'firing BackupOverdue shop']);
    const atMs = fleet.sim.clock.nowMs();
    stack.backupFailures.put('shop', { failures: 1, sinceMs: atMs, nextMs: atMs + 1e9, code: '', message: 'full' });
    await fleet.runOnce();
    await fleet.runOnce();
    expect(all.take()).toEqual(['firing BackupFailed shop']);
  });

  it('reports a ledger that cannot be read, and everything else meanwhile', async () => {
    await deploy();
    await fleet.stop();
    fleet.sim.deps.state.notify.cursor.delete();
    fleet.sim.source.fetch = () => Promise.reject(new Fault('GIT_UNREACHABLE', 'offline'));
    fleet.sim.source.tip = async () => null;
    const ledger = {
      snapshots: (): RequestSnapshot[] => {
        throw new Fault('STATE_CORRUPT', 'the ledger is damaged');
      },
    };
    fleet.overrides = { trust: { ledger } };
    await fleet.start();
    await fleet.wait(40_000);
    expect(all.take().sort()).toEqual(['firing SourceUnreachable', 'firing StateUnreadable']);
    ledger.snapshots = () => [];
    await fleet.wait(3_000);
    expect(all.take()).toEqual(['resolved Recovered']);
  });

  it('reports a signed request in an open pull request until that is closed', async () => {
    await deploy();
    const forge = new MemoryForge();
    fleet.overrides = { forge };
    await fleet.restart();
    const propose = async (state: string, requester: string | null, more = {}) => {
      const summary = { id: 'undo', subject: null, stacks: ['shop'], justification: 'lost orders', state, requester };
      const record = { number: 7, merge: null, requests: [{ summary }], ...more } as unknown as FollowedPullRequest;
      fleet.sim.deps.state.source.pullRequests.put(`${forge.repository}:main:7`, record);
      await fleet.wait(130_000);
      return all.take();
    };
    expect(await propose('awaitingApprovals', null)).toEqual([]);
    expect(await propose('awaitingApprovals', 'anna')).toEqual(['firing RequestAwaitsApproval undo']);
    expect(await propose('ready', 'anna')).toEqual(['firing RequestAwaitsMerge undo']);
    expect(await propose('ready', 'anna', { closedAtMs: 1 })).toEqual(['resolved Removed undo']);
  });

  it('reports a request that waits and its end, but none that ended before the first start', async () => {
    const snapshots = new Map<string, Partial<RequestSnapshot>>();
    const update = (id: string, state: RequestSnapshot['state']) => {
      snapshots.set(id, { id, state, reason: '', detail: '' });
      const message = `${id} ${state}`;
      publishEvent(fleet.sim.deps, { stack: 'shop', level: 'info', reason: 'Request', message, revision: '' });
    };
    const other = fleet.addReceiver('other', { stacks: ['blog'] });
    const errors = fleet.addReceiver('errors', { levels: ['error'] });
    await deploy();
    await fleet.stop();
    fleet.sim.deps.state.notify.cursor.delete();
    update('old', 'succeeded');
    // The ledger is a double, so the source must not be accepted through it.
    fleet.sim.source.fetch = () => Promise.reject(new Fault('GIT_UNREACHABLE', 'offline'));
    fleet.sim.source.tip = async () => null;
    fleet.overrides = { trust: { ledger: { snapshots: () => [...snapshots.values()] } } };
    await fleet.start();
    update('first', 'awaitingApprovals');
    await fleet.wait(3_000);
    update('first', 'failed');
    update('second', 'succeeded');
    await fleet.wait(3_000);
    await fleet.restart();
    await fleet.wait(3_000);
    expect(all.take()).toEqual([
      'firing RequestAwaitsApproval first',
      'notice RequestSucceeded second',
      'resolved RequestFailed first',
    ]);
    expect([other.take(), errors.take()]).toEqual([[], ['notice RequestFailed first']]);
  });
});

it('reports a failed job once for each copy, without its output, until it succeeds', async () => {
  const job = (script: string) => ({
    'stacks/shop/bill.job.yaml': `apiVersion: windlass/v1\nkind: Job\nservice: web\nschedule: "* * * * *"\nscript: ${script}\n`,
  });
  const nodes = [...fleet.sim.deps.nodePorts.keys()].filter((node) => node !== 'local').slice(0, 2);
  const stack = `apiVersion: windlass/v1\nkind: Stack\nnodes: [${nodes}]\n`;
  await deploy({ [SHOP]: compose(), 'stacks/shop/stack.yaml': stack, ...job('echo customer; exit 1') });
  const take = () =>
    all
      .take()
      .filter((message) => message.includes('Job'))
      .sort();
  await fleet.wait(125_000);
  expect(nodes).toHaveLength(2);
  expect(take()).toEqual(nodes.map((node) => `firing JobFailed shop@${node}`).sort());
  expect(JSON.stringify(all.delivered)).not.toContain('customer');
  fleet.push(job('exit 0'));
  await fleet.wait(65_000);
  expect(take()).toEqual(nodes.map((node) => `resolved JobRecovered shop@${node}`).sort());
});
