import { describe, expect, test } from 'vitest';
import { type CacheEvent, ContainerCache } from '../../../src/adapters/docker/container-cache.ts';
import type { ContainerDetail } from '../../../src/core/state/observed.ts';

const detail = { startedAt: 'x' } as ContainerDetail;
const createEvent = (action: string, extra: Partial<CacheEvent> = {}): CacheEvent => ({
  kind: 'container',
  action,
  containerId: 'c',
  signal: '',
  atMs: 0,
  ...extra,
});

function openCache(nowMs = () => 0): ContainerCache {
  const cache = new ContainerCache(nowMs);
  cache.streamOpened();
  return cache;
}

describe('details', () => {
  test('are cached only while an event stream is open', () => {
    const cache = new ContainerCache(() => 0);
    cache.putDetail('c', cache.getVersion('c'), detail);
    expect(cache.getDetail('c')).toBeNull();
    cache.streamOpened();
    cache.putDetail('c', cache.getVersion('c'), detail);
    expect(cache.getDetail('c')).toBe(detail);
    cache.streamClosed();
    expect(cache.getDetail('c')).toBeNull();
  });

  test('are not cached if an event arrived during the inspect', () => {
    const cache = openCache();
    const version = cache.getVersion('c');
    cache.recordEvent(createEvent('update'), 'p');
    cache.putDetail('c', version, detail);
    expect(cache.getDetail('c')).toBeNull();
  });

  test('are not cached if the stream reconnected during the inspect', () => {
    const cache = openCache();
    const version = cache.getVersion('c');
    cache.streamClosed();
    cache.streamOpened();
    cache.putDetail('c', version, detail);
    expect(cache.getDetail('c')).toBeNull();
  });

  test('are invalidated by a network event for the container', () => {
    const cache = openCache();
    cache.putDetail('c', cache.getVersion('c'), detail);
    cache.recordEvent(createEvent('connect', { kind: 'network' }), 'p');
    expect(cache.getDetail('c')).toBeNull();
  });

  test('are evicted when the container is no longer listed', () => {
    const cache = openCache();
    cache.putDetail('c', cache.getVersion('c'), detail);
    cache.syncContainers(new Map([['other', 'p']]));
    expect(cache.getDetail('c')).toBeNull();
  });

  test('can be invalidated for a whole project', () => {
    const cache = openCache();
    cache.syncContainers(
      new Map([
        ['c', 'p'],
        ['d', 'q'],
      ]),
    );
    for (const id of ['c', 'd']) cache.putDetail(id, cache.getVersion(id), detail);
    cache.invalidateProject('p');
    expect([cache.getDetail('c'), cache.getDetail('d')]).toEqual([null, detail]);
  });
});

describe('manual stop detection', () => {
  const isManualAfter = (cache: ContainerCache, ...events: CacheEvent[]) => {
    for (const event of events) cache.recordEvent(event, 'p');
    return cache.wasStoppedManually('c');
  };

  test.each([
    ['a manual stop', [createEvent('kill', { signal: '15' }), createEvent('die'), createEvent('stop')], true],
    ['a manual kill', [createEvent('kill', { signal: '9' }), createEvent('die')], true],
    [
      'a stop with a custom stop signal',
      [createEvent('kill', { signal: '28' }), createEvent('die'), createEvent('stop')],
      true,
    ],
    ['a crash', [createEvent('die')], false],
    ['a crash some time after a harmless signal', [createEvent('kill', { signal: '1' }), createEvent('die')], false],
    [
      'a crash long after a signal that it survived',
      [createEvent('kill', { signal: '15' }), createEvent('die', { atMs: 120_000 })],
      false,
    ],
    [
      'a start after a manual kill',
      [createEvent('kill', { signal: '9' }), createEvent('die'), createEvent('start')],
      false,
    ],
  ])('%s', (_what, events, expected) => {
    expect(isManualAfter(openCache(), ...events)).toBe(expected);
  });

  test('a stop by Windlass is not manual, even if its events arrive late', async () => {
    let nowMs = 0;
    const cache = openCache(() => nowMs);
    await cache.runOwnOperation('p', async () => {});
    nowMs = 100;
    expect(isManualAfter(cache, createEvent('kill', { signal: '9' }), createEvent('die'), createEvent('stop'))).toBe(
      false,
    );
    nowMs = 10_000;
    expect(isManualAfter(cache, createEvent('kill', { signal: '9' }), createEvent('die'))).toBe(true);
  });

  test('a finished operation does not affect an overlapping one', async () => {
    const cache = new ContainerCache(() => 0, 0);
    cache.streamOpened();
    await cache.runOwnOperation('c', async () => {
      await cache.runOwnOperation('c', async () => {});
      expect(isManualAfter(cache, createEvent('stop'))).toBe(false);
    });
    expect(isManualAfter(cache, createEvent('stop'))).toBe(true);
  });
});
