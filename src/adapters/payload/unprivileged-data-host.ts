// The data host of a process without root on the engine's own host. A helper container does the work, as on another host.
import { dirname } from 'node:path';
import type { DataHost } from './data-host.ts';
import { isDenied } from './local-data-host.ts';

/** `openHelperHost` is called again after each change by this process, because such a host remembers what it has read. */
export function openUnprivilegedDataHost(local: DataHost, openHelperHost: () => DataHost): DataHost {
  let helper = openHelperHost();
  const preferLocal = <T>(work: (host: DataHost) => Promise<T>): Promise<T> =>
    work(local).catch((error: unknown) => (isDenied(error) ? work(helper) : Promise.reject(error)));
  // The folders around the data stay this user's.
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
