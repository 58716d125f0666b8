// Decides from the kernel's mount table whether files at a path outlast a container and a reboot.
import { isWithin } from './paths.ts';
import { parseMountTable } from './storage/mount-table.ts';

export interface Volatility {
  /** Why the files would vanish, worded to follow the path in a sentence. */
  readonly problem: string;
  /** False for a memory disk that the host's owner has mounted there on purpose. */
  readonly isRefused: boolean;
}

const MEMORY_TYPES = ['tmpfs', 'ramfs', 'devtmpfs'];
const SYSTEM_MOUNT = /^\/(?:tmp|var\/tmp|dev|dev\/shm|run|run\/lock|run\/user\/\d+)?$/;
const ANONYMOUS_VOLUME = /\/volumes\/[0-9a-f]{64}\/_data$/;

/**
 * Returns why files at `path` would vanish, or null if they last. `path` has no symbolic links, and `table` is the text
 * of /proc/self/mountinfo.
 */
export function judgeVolatility(path: string, table: string, hasContainerMark: boolean): Volatility | null {
  const mounts = parseMountTable(table);
  const mount = mounts
    .toSorted((a, b) => a.point.length - b.point.length)
    .findLast(({ point }) => point === '/' || isWithin(path, point));
  if (mount === undefined) return null;
  // `hasContainerMark` is not enough, because a virtual machine made from a container image has that mark too.
  // Only in a real container is /etc/hosts a mount.
  const isContainer = hasContainerMark && mounts.some(({ point }) => point === '/etc/hosts');
  if (MEMORY_TYPES.includes(mount.type))
    return {
      problem: `is in memory (${mount.type} at ${mount.point}), so it would vanish with the next restart`,
      isRefused: isContainer || SYSTEM_MOUNT.test(mount.point),
    };
  if (isContainer && (mount.point === '/' || ANONYMOUS_VOLUME.test(mount.root)))
    return { problem: 'is not mounted from the host, so it would vanish with this container', isRefused: true };
  return null;
}
