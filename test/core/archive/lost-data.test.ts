// Tests which backups count as the last before a loss of data.
import { expect, it } from 'vitest';
import { type BackupContents, findLastBeforeLoss } from '../../../src/core/archive/lost-data.ts';
import type { PayloadRecord } from '../../../src/core/archive/payload.ts';

const DAY_MS = 86_400_000;

interface Backup {
  /** Zero is an empty volume, and null an archive without it. */
  readonly bytes: number | null;
  /** The day before whose backup the volume was created. An archive before version 4 does not record it. */
  readonly created?: number;
  readonly restoredFrom?: string;
}

const toContents = ({ bytes, created, restoredFrom }: Backup, day: number): BackupContents => ({
  id: `day${day}`,
  madeAtMs: (day + 0.5) * DAY_MS,
  payloads:
    bytes === null
      ? []
      : [{ kind: 'volume', name: 'data', plainBytes: bytes, entries: { count: bytes > 0 ? 5 : 1 } } as PayloadRecord],
  ...(created === undefined ? {} : { dataCreatedAt: { 'volume data': new Date(created * DAY_MS).toISOString() } }),
  ...(restoredFrom === undefined ? {} : { restoredFrom }),
});
const inFirst = (bytes: number): Backup => ({ bytes, created: 0 });
const inSecond = (bytes: number): Backup => ({ bytes, created: 1 });

it.each<[string, Backup[], string[]]>([
  ['data that changes in size', [100, 200, 50].map(inFirst), []],
  ['an emptied volume', [100, 0, 0].map(inFirst), ['day0']],
  ['a volume that lost nearly everything', [100, 5, 20].map(inFirst), ['day0']],
  ['a spool that fills again', [100, 0, 90, 0].map(inFirst), ['day2']],
  ['a new volume that outgrows the old one', [inFirst(100), inSecond(90), inSecond(900)], ['day0']],
  ['a new volume after an empty one', [inFirst(0), inSecond(90)], []],
  ['a new volume after an older archive', [{ bytes: 100 }, inSecond(100)], ['day0']],
  ['the same volume after an older archive', [{ bytes: 100 }, inFirst(100)], []],
  ['an archive without any payload', [inFirst(100), { bytes: null }], ['day0']],
  ['two losses', [inFirst(100), inSecond(100), { bytes: 100, created: 2 }], ['day0', 'day1']],
  ['a restore', [inFirst(100), { ...inSecond(100), restoredFrom: 'older' }], []],
  ['a restore of an empty archive', [inFirst(100), { ...inSecond(0), restoredFrom: 'older' }], ['day0']],
  ['a loss that a restore undid', [inFirst(100), inSecond(90), { bytes: 100, created: 2, restoredFrom: 'day0' }], []],
])('%s', (_, backups, kept) => {
  expect([...findLastBeforeLoss(backups.map(toContents).reverse()).keys()]).toEqual(kept);
});

it('finds a recreated database whose dump is archived', () => {
  const backups = [inFirst(100), inFirst(100)].map(toContents).map((backup, day) => ({
    ...backup,
    dataCreatedAt: { ...backup.dataCreatedAt, 'volume pgdata': new Date(day * DAY_MS).toISOString() },
  }));
  expect([...findLastBeforeLoss(backups).keys()]).toEqual(['day0']);
});

it.each([
  ['a small database that was emptied', [10_240, 6_000], [10_240, 20], ['day0']],
  ['many files that were truncated', [3_000_000, 900_000], [1_500_000, 0], ['day0']],
  ['a sparse file that lost its content', [900_000, 5e9], [10_240, 5e9], ['day0']],
  ['a small database that shrank a little', [10_240, 6_000], [10_240, 4_000], []],
  ['the first archive that records its size', [10_240, undefined], [10_240, 20], []],
])('judges %s by its content', (_, before, after, kept) => {
  const backups = [before, after].map(([plainBytes, contentBytes], day) => {
    const backup = toContents(inFirst(plainBytes), day);
    return { ...backup, payloads: [{ ...backup.payloads[0], contentBytes }] };
  });
  expect([...findLastBeforeLoss(backups).keys()]).toEqual(kept);
});
