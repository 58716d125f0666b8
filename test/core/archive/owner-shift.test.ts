// The owners of restored files on engines with and without userns-remap.
import { expect, it } from 'vitest';
import { planOwnerShifts, planRootlessShifts } from '../../../src/core/archive/owner-shift.ts';

const toBase = (id: number | null) => (id === null ? null : { uid: id, gid: id });

it.each([
  ['between plain engines', [0, 999, 100_999], null, null, [0, 999, 100_999]],
  ['on the same engine', [0, 999, 100_999], 100_000, 100_000, [0, 999, 100_999]],
  ['to a remapping engine', [0, 999], null, 100_000, [100_000, 100_999]],
  ['to a plain engine', [0, 100_000, 100_999], 100_000, null, [0, 0, 999]],
  ['up to an overlapping range', [100_000, 101_000], 100_000, 101_000, [101_000, 102_000]],
  ['down to an overlapping range', [102_000, 101_000], 101_000, 100_000, [101_000, 100_000]],
  ['from an archive that lacks its base', [0, 100_999], null, 100_000, [0, 100_999]],
])('keeps what containers see %s', (_, ids, source, target, expected) => {
  const shifts = planOwnerShifts({ uid: new Set(ids), gid: new Set() }, toBase(source), toBase(target));
  expect(ids.map((id) => shifts.reduce((owner, { from, to }) => (owner === from ? to : owner), id))).toEqual(expected);
});

it("gives root in a container the folder that an earlier release archived as a rootless engine's user", () => {
  const plan = (...ids) => planRootlessShifts({ uid: new Set(ids), gid: new Set(ids) }, { uid: 1000, gid: 100 });
  expect(plan(1000)).toEqual([
    { kind: 'uid', from: 1000, to: 0 },
    { kind: 'gid', from: 100, to: 0 },
  ]);
  expect(plan(0, 1000)).toEqual([]);
});
