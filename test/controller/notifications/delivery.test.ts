// The outbox: order, retries, limits, restarts and changed receivers.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { checkReceivers } from '../../../src/app/system/doctor/notify-check.ts';
import { Fault } from '../../../src/core/fault.ts';
import { MAX_AGE_MS, MAX_QUEUED } from '../../../src/operations/notify/outbox.ts';
import { listReceiverStatuses } from '../../../src/operations/notify/receiver-status.ts';
import { publishEvent } from '../../../src/state/event-bus.ts';
import { compose, READY } from '../node-fleet.ts';
import { NotifyFleet, type TestReceiver } from './notify-fleet.ts';

const DELIVERED = { outcome: 'delivered' } as const;
const DOWN = { outcome: 'retry', detail: 'HTTP 503' } as const;
const BROKEN = { 'stacks/shop/compose.yaml': 'services: [' };

let fleet: NotifyFleet;
let hook: TestReceiver;
beforeEach(() => {
  fleet = new NotifyFleet();
  fleet.push({ 'README.md': '' });
  hook = fleet.addReceiver('hook');
});
afterEach(() => fleet.dispose());

function publishDeploys(...stacks: string[]): void {
  for (const stack of stacks)
    publishEvent(fleet.sim.deps, { stack, level: 'info', reason: 'Deployed', message: '', revision: '' });
}
const listNames = (count: number): string[] => Array.from({ length: count }, (_, index) => `s${index}`);
const readStatus = () => listReceiverStatuses(fleet.sim.deps)[0];

describe('retries', () => {
  it('keep the order and the ID across a restart, and show in doctor and the log', async () => {
    hook.answer = DOWN;
    await fleet.start();
    publishDeploys('a', 'b');
    await fleet.wait(10_000);
    expect(readStatus()).toMatchObject({ queued: 2, failedAttempts: hook.attempts.length, delivered: 0 });
    expect(hook.attempts.length).toBeLessThan(6);
    expect(checkReceivers(fleet.sim.deps)).toMatchObject([{ check: 'notify hook', ok: false }]);
    expect(fleet.log.filter(({ level }) => level === 'warning')).toHaveLength(1);
    await fleet.restart();
    hook.answer = DELIVERED;
    await fleet.wait(3_000);
    expect(hook.take()).toEqual(['notice Deployed a', 'notice Deployed b']);
    expect(new Set(hook.attempts.map(({ id }) => id)).size).toBe(2);
    expect(checkReceivers(fleet.sim.deps)).toMatchObject([{ ok: true }]);
  });

  it('wait for Retry-After, also across a restart, and for an hour at most', async () => {
    hook.answer = { ...DOWN, afterMs: 86_400_000 };
    await fleet.start();
    publishDeploys('a');
    await fleet.wait(3_000);
    hook.answer = DELIVERED;
    await fleet.restart();
    await fleet.wait(5_000);
    expect(hook.attempts).toHaveLength(1);
    fleet.sim.clock.jump(fleet.sim.clock.nowMs() + 3600_000);
    await fleet.wait(2_000);
    expect(hook.take()).toEqual(['notice Deployed a']);
  });

  it('of a receiver that hangs delay no deploy, no other receiver and no shutdown', async () => {
    const other = fleet.addReceiver('other');
    hook.answer = 'hang';
    await fleet.start();
    publishDeploys('a');
    await fleet.wait(2_000);
    fleet.push({ 'stacks/shop/compose.yaml': compose() });
    await fleet.until({ shop: READY });
    await fleet.wait(2_000);
    expect(other.take()).toEqual(['notice Deployed a', 'notice Deployed shop']);
    await fleet.restart();
    hook.answer = DELIVERED;
    await fleet.wait(3_000);
    expect(hook.delivered[0]?.id).toBe(hook.attempts[0]?.id);
    expect([hook.take(), other.take()]).toEqual([['notice Deployed a', 'notice Deployed shop'], []]);
  });

  it('lose nothing while the state cannot be written', async () => {
    await fleet.start();
    const { store } = fleet.sim.deps;
    const { putValues } = store;
    store.putValues = () => {
      throw new Error('the disk is full');
    };
    fleet.push(BROKEN);
    publishDeploys('a');
    await fleet.wait(4_000);
    expect(hook.attempts).toEqual([]);
    store.putValues = putValues;
    await fleet.wait(3_000);
    expect(hook.take()).toEqual(['notice Deployed a', 'firing InvalidSpec shop']);
  });
});

describe('dropped messages', () => {
  it('include a refused one, whose problem the next start announces again', async () => {
    hook.answer = { outcome: 'refused', detail: 'HTTP 404' };
    fleet.push(BROKEN);
    await fleet.start();
    await fleet.wait(10_000);
    expect(readStatus()).toMatchObject({ queued: 0, failedAttempts: 1, dropped: 1 });
    hook.answer = DELIVERED;
    await fleet.restart();
    await fleet.wait(3_000);
    expect(hook.take()).toEqual(['firing InvalidSpec shop', 'notice NotificationsDropped']);
  });

  it('include one that the receiver may have refused, but only after an hour', async () => {
    hook.answer = { outcome: 'retry', detail: 'HTTP 403', mayBeRefusal: true };
    await fleet.start();
    publishDeploys('a');
    await fleet.wait(5_000);
    expect(readStatus()).toMatchObject({ queued: 1, dropped: 0 });
    fleet.sim.clock.jump(fleet.sim.clock.nowMs() + 3600_000);
    await fleet.wait(2_000);
    expect(readStatus()).toMatchObject({ queued: 0, dropped: 1 });
  });

  it('include those older than a day', async () => {
    hook.answer = DOWN;
    await fleet.start();
    publishDeploys('old');
    await fleet.wait(2_000);
    fleet.sim.clock.jump(fleet.sim.clock.nowMs() + MAX_AGE_MS);
    hook.answer = DELIVERED;
    publishDeploys('new');
    await fleet.wait(3_000);
    expect(hook.take()).toEqual(['notice Deployed new', 'notice NotificationsDropped']);
  });

  it('are notices before problems when the outbox is full', async () => {
    hook.answer = DOWN;
    await fleet.start();
    publishDeploys('first');
    fleet.push(BROKEN);
    await fleet.wait(4_000);
    publishDeploys(...listNames(MAX_QUEUED));
    await fleet.wait(2_000);
    expect(readStatus()).toMatchObject({ queued: MAX_QUEUED, dropped: 2 });
    const queued = fleet.sim.deps.state.notify.outbox.list().map(({ notification }) => notification.stack);
    expect(queued.slice(0, 3)).toEqual(['first', 'shop', 's2']);
  });
});

describe('a flood', () => {
  it('is summarised for chat, problems first, and sent in full to a webhook', async () => {
    const chat = fleet.addReceiver('chat', { kind: 'slack' });
    await fleet.start();
    await fleet.stop();
    publishDeploys(...listNames(100));
    fleet.push(BROKEN);
    await fleet.runOnce();
    expect(hook.delivered).toHaveLength(101);
    expect(chat.delivered).toMatchObject([{ reason: 'Summary', level: 'error', status: 'firing' }]);
    expect(chat.delivered[0]?.message).toMatch(/^shop: /);
  });

  it('that trickles in gives one summary a minute', async () => {
    const chat = fleet.addReceiver('chat', { kind: 'ntfy' });
    await fleet.start();
    for (const name of listNames(40)) {
      publishDeploys(name);
      await fleet.wait(1_200);
    }
    await fleet.wait(20_000);
    expect(chat.delivered.map(({ reason }) => reason)).toEqual([...Array(10).fill('Deployed'), 'Summary']);
    expect(chat.delivered.at(-1)?.title).toContain('30');
  });
});

describe('a single pass', () => {
  it('reports an outage at once, and only once', async () => {
    await fleet.runOnce();
    const { source } = fleet.sim;
    const { fetch } = source;
    source.fetch = () => Promise.reject(new Fault('GIT_UNREACHABLE', 'no route'));
    await fleet.runOnce();
    expect(hook.take()).toEqual(['firing SourceUnreachable']);
    await fleet.runOnce();
    source.fetch = fetch;
    await fleet.runOnce();
    expect(hook.take()).toEqual(['resolved SourceRecovered']);
  });

  it('gives up on a receiver that hangs, and the next pass delivers', async () => {
    hook.answer = 'hang';
    fleet.push(BROKEN);
    await fleet.runOnce();
    hook.answer = DELIVERED;
    await fleet.runOnce();
    expect(hook.take()).toEqual(['firing InvalidSpec shop']);
    fleet.push({ 'stacks/shop/compose.yaml': compose() });
    await fleet.runOnce();
    expect(hook.take()).toEqual(['resolved Recovered shop']);
  });
});

describe('changed settings', () => {
  it('keep the queues of renamed and reordered receivers, and give a new one the open problems', async () => {
    const first = fleet.addReceiver('slack', { kind: 'slack', stacks: ['a'] });
    const second = fleet.addReceiver('slack-2', { kind: 'slack', stacks: ['b'] });
    first.answer = second.answer = DOWN;
    fleet.push(BROKEN);
    await fleet.start();
    publishDeploys('a', 'b');
    await fleet.wait(3_000);
    fleet.receivers = [];
    const changed = [
      fleet.addReceiver('slack', { kind: 'slack', stacks: ['b'] }),
      fleet.addReceiver('slack-2', { kind: 'slack', stacks: ['a'] }),
      fleet.addReceiver('renamed'),
      fleet.addReceiver('new', { kind: 'email' }),
    ];
    await fleet.restart();
    await fleet.wait(3_000);
    expect(changed.map((receiver) => receiver.take())).toEqual([
      ['notice Deployed b'],
      ['notice Deployed a'],
      [],
      ['firing InvalidSpec shop'],
    ]);
  });

  it('without a receiver delete all stored state', async () => {
    hook.answer = DOWN;
    fleet.push(BROKEN);
    await fleet.start();
    await fleet.wait(3_000);
    fleet.receivers = [];
    await fleet.restart();
    expect(fleet.sim.deps.store.values('notify-').size).toBe(0);
  });

  it('with a public URL link to the dashboard', async () => {
    fleet.overrides = { settings: { ...fleet.sim.deps.settings, publicUrl: 'https://example.org/windlass/' } };
    await fleet.start();
    publishDeploys('shop@attic');
    await fleet.wait(2_000);
    expect(hook.delivered[0]?.url).toBe('https://example.org/windlass/#/stacks/shop%40attic');
  });
});
