// Offers a unix socket to a helper container on this host. The engine copies a container's streams several times, which
// costs about as much CPU as restic's own work on data that does not compress.
import { chmod, open, readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { HelperBind } from '../../docker/helper/container-request.ts';
import { getStateDirectory } from '../../files/disk-calls.ts';
import { ScratchFolders } from '../../files/scratch-folders.ts';
import type { RestBridge } from '../rest-bridge.ts';

const MOUNT_POINT = '/windlass-socket';
const BOOT_ID = '/proc/sys/kernel/random/boot_id';

/** Prints the value of `SocketFolder.identity` as the container sees it. */
export const IDENTIFY_SCRIPT = `cat ${BOOT_ID}; stat -c %d:%i ${MOUNT_POINT}`;

export interface SocketFolder {
  readonly bind: HelperBind;
  /**
   * The kernel's boot ID and the folder's inode. A socket works only if the container sees the same values, which it
   * does not through a virtual machine's shared folder.
   */
  readonly identity: string;
  /** Returns restic's name for the repository. Closing the bridge removes the socket. */
  listen(bridge: RestBridge): Promise<string>;
  dispose(): Promise<void>;
}

/** Only this user can enter the folder. Returns null if there is no state directory. */
export async function createSocketFolder(): Promise<SocketFolder | null> {
  const stateDir = getStateDirectory();
  if (stateDir === null) return null;
  const bootId = await readFile(BOOT_ID, 'utf8');
  const { directory, dispose } = await new ScratchFolders(join(stateDir, 'scratch')).create({ isLongLived: true });
  const { dev, ino } = await stat(directory, { bigint: true });
  const folder = await open(directory);
  let count = 0;
  return {
    bind: { source: directory, target: MOUNT_POINT, readOnly: true },
    identity: `${bootId}${dev}:${ino}\n`,
    async listen(bridge) {
      const name = `${count++}`;
      // The folder is addressed by its descriptor, because the path of a socket may have only 107 bytes.
      await bridge.serveSocket(`/proc/self/fd/${folder.fd}/${name}`);
      // Root in the helper container lacks the capability to ignore write permissions.
      await chmod(join(directory, name), 0o666);
      return `rest:http+unix://${MOUNT_POINT}/${name}:/`;
    },
    dispose: () => folder.close().finally(dispose),
  };
}
