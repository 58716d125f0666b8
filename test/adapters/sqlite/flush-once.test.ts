// Which writes of the store are flushed to disk, and when.
import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { openStore } from '../../../src/adapters/sqlite/store.ts';
import { watchFlushes } from './watch-flushes.ts';

function open() {
  const onFlush = vi.fn();
  watchFlushes(onFlush);
  const directory = mkdtempSync(join(tmpdir(), 'wlt-flush-'));
  const store = openStore({ directory });
  onTestFinished(() => {
    store.close();
    rmSync(directory, { recursive: true });
  });
  return { store, onFlush, readLogSize: () => statSync(join(directory, 'windlass.db-wal')).size };
}

it('flushes grouped writes once, at the end of the outermost group', () => {
  const { store, onFlush, readLogSize } = open();
  const sizeBeforeFlush = store.flushOnce(() => {
    store.putValue('a', 1);
    store.flushOnce(() => store.putValue('b', 2));
    expect(store.value('b')).toBe(2);
    expect(onFlush).not.toHaveBeenCalled();
    return readLogSize();
  });
  expect(onFlush).toHaveBeenCalledOnce();
  // SQLite flushes the log only for a transaction that adds to it.
  expect(readLogSize()).toBeGreaterThan(sizeBeforeFlush);
});

it('flushes what a group wrote before it threw, and each later write again', () => {
  const { store, onFlush } = open();
  const fail = (): never => {
    store.putValue('a', 1);
    throw new Error('failed');
  };
  expect(() => store.flushOnce(fail)).toThrow('failed');
  expect(onFlush).toHaveBeenCalledTimes(1);
  store.putValue('b', 2);
  expect(onFlush).toHaveBeenCalledTimes(2);
});

it('flushes neither leases nor a group without a write that must be on disk', () => {
  const { store, onFlush } = open();
  store.acquire('stack/shop', 'owner', 1_000, 0);
  store.release('stack/shop', 'owner');
  store.flushOnce(() => store.putValue('a', 1, 'soon'));
  store.deleteValue('a', 'soon');
  expect(onFlush).not.toHaveBeenCalled();
});
