// A service is healthy only if its tasks prove it, whatever its update status claims.
import { expect, it } from 'vitest';
import { assessService } from '../../../src/core/swarm/health.ts';
import type { ObservedSwarm, SwarmService, SwarmTask } from '../../../src/core/swarm/objects.ts';

const at = (seconds: number): string => new Date(seconds * 1000).toISOString();
const template = (Image: string) => ({ ContainerSpec: { Image } });

const task = (State: string, created: number, changed: number, more: Partial<SwarmTask> = {}): SwarmTask => ({
  ID: `task-${created}`,
  ServiceID: 'web',
  NodeID: 'node',
  Slot: 1,
  CreatedAt: at(created),
  Spec: template('web:2'),
  DesiredState: State === 'failed' ? 'shutdown' : 'running',
  Status: { State, Timestamp: at(changed) },
  ...more,
});

function assess(tasks: SwarmTask[], now: number, UpdateStatus: SwarmService['UpdateStatus'] = {}, sentAfter?: string) {
  const Spec = { Name: 'shop_web', TaskTemplate: template('web:2') };
  const service = { ID: 'web', Version: { Index: 9 }, CreatedAt: at(0), UpdatedAt: at(0), Spec, UpdateStatus };
  const nodes = [{ ID: 'node', Spec: { Role: 'worker', Availability: 'active' }, Status: { State: 'ready' } }];
  const swarm: ObservedSwarm = {
    services: [service],
    tasks,
    nodes,
    networks: [],
    configs: [],
    secrets: [],
  };
  const sent = sentAfter === undefined ? undefined : { id: 'web', version: 5, statusStartedAt: sentAfter };
  return assessService({ swarm, service, key: 'web', oneShot: null, nowMs: now * 1000, sent }).state;
}

it('waits while an old task runs, although an earlier update completed', () => {
  expect(assess([task('running', 0, 1, { Spec: template('web:1') })], 60, { State: 'completed' })).toBe('waiting');
});

it('waits until Swarm has stopped monitoring the update', () => {
  expect(assess([task('running', 0, 1)], 2, { State: 'updating' })).toBe('waiting');
});

it('blames a deploy only for a rollback that began after its update', () => {
  const status = { State: 'rollback_completed', StartedAt: at(10) } as const;
  const tasks = [task('running', 0, 1)];
  expect(assess(tasks, 60, status)).toBe('healthy');
  expect(assess(tasks, 60, status, at(10))).toBe('healthy');
  expect(assess(tasks, 60, status, at(5))).toBe('failed');
  expect(assess(tasks, 60, { ...status, State: 'rollback_started' }, at(5))).toBe('rolling-back');
});

it('trusts a task after repeated failures only once it has outlived the last one', () => {
  const tasks = [task('failed', 0, 10), task('failed', 10, 20), task('running', 20, 25)];
  expect(assess(tasks, 29)).toBe('waiting');
  expect(assess(tasks, 40)).toBe('healthy');
  expect(assess(tasks.slice(1), 29)).toBe('healthy');
});

it('accepts a paused update whose tasks have recovered', () => {
  expect(assess([task('failed', 0, 2), task('ready', 2, 2)], 3, { State: 'paused' })).toBe('failed');
  expect(assess([task('failed', 0, 2), task('running', 2, 7)], 30, { State: 'paused' })).toBe('healthy');
});
