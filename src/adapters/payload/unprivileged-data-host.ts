// Access to stack data for a Windlass that runs without root on the engine's own host. A helper container does most of
// the work, as it does on a remote node.
import { dirname } from 'node:path';
import type { DataHost } from './data-host.ts';
import { isDenied } from './local-data-host.ts';

/**
 * `openHelperHost` is called again whenever this process has created a folder, because its result caches what it has
 * read.
 */
export function openUnprivilegedDataHost(local: DataHost, openHelperHost: () => DataHost): DataHost {
  let helper = openHelperHost();
  const preferLocal = <T>(work: (host: DataHost) => Promise<T>): Promise<T> =>
    work(local).catch((error: unknown) => (isDenied(error) ? work(helper) : Promise.reject(error)));
  // Parent folders are created without the helper where possible, so that they belong to this user and not to root.
  const ensureFolder: DataHost['ensureFolder'] = async (path, mode) => {
    await preferLocal((host) => host.ensureFolder(path, mode));
    helper = openHelperHost();
  };
  return {
    inspect: (path) => preferLocal((host) => host.inspect(path)),
    findRealPath: async (path) => (await local.findRealPath(path)) ?? helper.findRealPath(path),
    isEmptyFolder: (path) => helper.isEmptyFolder(path),
    findWriteRefusal: async (path) => (await local.findWriteRefusal(path)) && helper.findWriteRefusal(path),
    listMountPoints: (path) => helper.listMountPoints(path),
    reachesVolumes: () => helper.reachesVolumes(),
    findDisk: (location) => helper.findDisk(location),
    ensureFolder,
    clearFolder: (path) => helper.clearFolder(path),
    remove: (path) => helper.remove(path),
    async rename(source, target) {
      await ensureFolder(dirname(target));
      return await helper.rename(source, target);
    },
    copyFile: (source, target) => helper.copyFile(source, target),
    compareFiles: (first, second) => helper.compareFiles(first, second),
    openPair: (source, target) => helper.openPair(source, target),
  };
}
