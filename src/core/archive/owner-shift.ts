// Translates the owners of archived files between engines with different userns-remap settings, so that containers see
// the same owners after a restore.

/** The user and group ID on the host that a container's root has under userns-remap. The other IDs follow in order. */
export interface OwnerBase {
  readonly uid: number;
  readonly gid: number;
}

export interface OwnerShift {
  readonly kind: 'uid' | 'gid';
  readonly from: number;
  readonly to: number;
}

type Owners = Readonly<Record<OwnerShift['kind'], ReadonlySet<number>>>;

/** The usual length of a range in /etc/subuid. */
const RANGE = 65_536;
const KINDS = ['uid', 'gid'] as const;

const isInRange = (id: number, base: number): boolean => id >= base && id < base + RANGE;

/**
 * Lists the owner IDs to change when data moves between engines. `source` and `target` are null for an engine without
 * userns-remap. Applied in the order of the result, the changes shift no file twice.
 */
export function planOwnerShifts(
  owners: Owners,
  source: OwnerBase | null,
  target: OwnerBase | null,
): readonly OwnerShift[] {
  // Earlier releases recorded no base. If the owners are in the target's range already, they need no shift.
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

/**
 * Plans the shift for a folder that an earlier release archived from rootless Docker. It recorded the host's `user` as
 * the owner, who is root in the containers. It could restore such a folder only if no file had another owner.
 */
export function planRootlessShifts(owners: Owners, user: OwnerBase | null): readonly OwnerShift[] {
  if (!user || [...owners.uid].some((id) => id !== user.uid)) return [];
  return KINDS.map((kind) => ({ kind, from: user[kind], to: 0 }));
}
