// Tests which archives stay because the later ones have only dumps that were never replayed.
import { expect, it } from 'vitest';
import { findLastGoodArchives } from '../../../src/core/archive/last-good.ts';
import type { PayloadRecord } from '../../../src/core/archive/payload.ts';

/** The history is oldest first. The ID of each archive says what it has of the database. */
function findKept(history: readonly string[], problem?: object): readonly string[] {
  const backups = history.map((id, madeAtMs) => ({
    id,
    madeAtMs,
    payloads: id.startsWith('files') ? [] : [{ kind: 'dump', name: 'db', blob: { digest: id } } as PayloadRecord],
  }));
  const replayed = history.filter((id) => id.startsWith('replayed')).map((dump) => ({ dump }));
  return [...findLastGoodArchives(backups, new Map([['db', { replayed, ...(problem && { problem }) }]])).keys()];
}

it('keeps the newest dump that was replayed', () => {
  expect(findKept(['files', 'replayed 1', 'replayed 2', 'untried 1', 'untried 2'])).toEqual(['replayed 2']);
});

it('keeps the last files until a later dump has been replayed', () => {
  expect(findKept(['files 1', 'files 2', 'untried 1', 'untried 2'])).toEqual(['files 2']);
});

it('keeps the last replayed dump while dumps fail, because the files may be damaged', () => {
  expect(findKept(['replayed', 'files 1', 'files 2'], { kind: 'files' })).toContain('replayed');
});

it('keeps nothing for a database that is no longer dumped', () => {
  expect(findKept(['replayed', 'files'])).toEqual([]);
});
