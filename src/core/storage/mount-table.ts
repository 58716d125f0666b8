// Reads Linux's mount tables, and tells whether a later mount has covered a folder that a container has mounted.
import { join, relative } from 'node:path';
import { isWithin } from '../paths.ts';

export interface Mount {
  readonly id: string;
  readonly parentId: string;
  readonly device: string;
  /** The folder of the file system that the mount shows. */
  readonly root: string;
  readonly point: string;
  readonly type: string;
}

export interface Cover {
  /** The host's path that leads to the container's folder only while `coveredAt` is not mounted. */
  readonly path: string;
  readonly coveredAt: string;
  /** The mount point of the file system that has the container's folder. */
  readonly beneath: string;
}

const unescapeField = (field: string): string =>
  field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));

/** `table` is the text of /proc/PID/mountinfo. */
export const parseMountTable = (table: string): readonly Mount[] =>
  table.split('\n').flatMap((line) => {
    const [, id = '', parentId = '', device = '', root = '', point, type = ''] =
      /^(\S+) (\S+) (\S+) (\S+) (\S+) .*? - (\S+)/.exec(line) ?? [];
    if (point === undefined) return [];
    return { id, parentId, device, root: unescapeField(root), point: unescapeField(point), type };
  });

/** Lists the mounts that a walk to the path enters, from the root to the one that the path shows. */
function listEntered(mounts: readonly Mount[], path: string): readonly Mount[] {
  const around = mounts
    .filter(({ point }) => point === '/' || isWithin(path, point))
    .sort((a, b) => a.point.length - b.point.length);
  const entered: Mount[] = [];
  let next = around.find((mount) => around.every((other) => other === mount || other.id !== mount.parentId));
  while (next) {
    const { id } = next;
    entered.push(next);
    next = around.find((mount) => mount.parentId === id && !entered.includes(mount));
  }
  return entered;
}

/** Lists the host's paths at which another mount lies over the folder that a container's mount shows. */
export function listCovers(host: readonly Mount[], { device, root }: Mount): readonly Cover[] {
  return host.flatMap((lower) => {
    if (lower.device !== device || !(lower.root === '/' || isWithin(root, lower.root))) return [];
    const path = join(lower.point, relative(lower.root, root));
    const entered = listEntered(host, path);
    const cover = entered.find(({ parentId, id }) => parentId === lower.id && id !== lower.id);
    if (!cover) return [];
    const top = entered.at(-1)!;
    // A folder that is mounted on itself stays the same folder.
    if (top.device === device && join(top.root, relative(top.point, path)) === root) return [];
    return { path, coveredAt: cover.point, beneath: lower.point };
  });
}
