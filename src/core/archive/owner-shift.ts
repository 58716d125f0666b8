// Translates the owners of archived files between engines that remap users differently, so that containers see the same ones.

/** The host's IDs of root in a container, under userns-remap. The other IDs follow in order. */
export interface OwnerBase {
  readonly uid: number;
  readonly gid: number;
}

export interface OwnerShift {
  readonly kind: 'uid' | 'gid';
  readonly from: number;
  readonly to: number;
}

/** The usual length of a range in /etc/subuid. */
const RANGE = 65_536;
const KINDS = ['uid', 'gid'] as const;

const isInRange = (id: number, base: number): boolean => id >= base && id < base + RANGE;

/** `source` and `target` are null without userns-remap. In the order of the result, no file is shifted twice. */
export function planOwnerShifts(
  owners: Readonly<Record<OwnerShift['kind'], ReadonlySet<number>>>,
  source: OwnerBase | null,
  target: OwnerBase | null,
): readonly OwnerShift[] {
  // Earlier releases archived the host's IDs without recording their base.
  if (!source && target && KINDS.some((kind) => [...owners[kind]].some((id) => isInRange(id, target[kind])))) return [];
  return KINDS.flatMap((kind) => {
    const base = source?.[kind] ?? 0;
    const distance = (target?.[kind] ?? 0) - base;
    return [...owners[kind]]
      .filter((id) => distance !== 0 && isInRange(id, base))
      .sort((a, b) => (b - a) * distance)
      .map((from) => ({ kind, from, to: from + distance }));
  });
}
