// Translates the users of containers into those of their host, for an engine with userns-remap.
import type { OwnerBase } from '../../core/archive/owner-shift.ts';
import { isWithin } from '../../core/paths.ts';
import type { WritablePath } from '../../ports/files.ts';

export function remapUsers(paths: readonly WritablePath[], base: OwnerBase | null): readonly WritablePath[] {
  if (base === null) return paths;
  const remapped = paths.flatMap(({ user, ...mount }) => {
    if (user === null) return [];
    return { ...mount, user: user.isOnHost ? user : { uid: base.uid + user.uid, gid: base.gid + (user.gid ?? 0) } };
  });
  // Root in a container may write only to the files of remapped users. Root's mounts are listed last, because the first
  // user that is listed for a path becomes its owner.
  const hasUser = (path: string): boolean => remapped.some((mount) => isWithin(path, mount.path));
  const ofRoot = paths.filter(({ user }) => user === null);
  return [...remapped, ...ofRoot.map((mount) => (hasUser(mount.path) ? mount : { ...mount, user: base }))];
}
