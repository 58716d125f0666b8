// Finds the containers that Docker started before their disk was mounted, and that therefore have the folder beneath it.
//
// It compares the kernel's mount tables, which touches no disk and needs no program in the container. That works only
// where this process can see the engine's processes.
import { lstat, opendir, readFile, realpath } from 'node:fs/promises';
import { join } from 'node:path';
import { belongsToHost } from '../../core/protect/system-folders.ts';
import type { CoveredMount, ObservedContainer, ObservedVolume } from '../../core/state/observed.ts';
import { cleanPath } from '../../core/storage/location.ts';
import { listCovers, type Mount, parseMountTable } from '../../core/storage/mount-table.ts';
import { readFromDisk } from '../files/disk-calls.ts';

const MAX_FILES = 5;
const MAX_ENTRIES = 2_000;
const NO_DATA = /(?:^|\/)\.(?:git)?(?:keep|ignore)$|\.(?:pid|lock)$/;

interface Started {
  readonly startedAt: string;
  /** They are the container's only if `findParent` finds its parent. */
  readonly mounts: readonly Mount[];
  /** Finds the process that has started the container, and would start it again. Its mounts are those of the host. */
  findParent(): Promise<string | null>;
}

const readProcess = (pid: number | string, file: string): Promise<string> =>
  readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');

/** Returns a function that adds `coveredMounts` to the containers that have any. */
export function watchCoveredMounts() {
  // The details of a container are replaced after each event about it, and so is its entry here.
  const starts = new WeakMap<object, Promise<Started>>();
  return async (
    containers: readonly ObservedContainer[],
    volumes: readonly ObservedVolume[],
  ): Promise<readonly ObservedContainer[]> => {
    const devices = new Map(volumes.map(({ name, backing }) => [name, backing?.device]));
    let hostMounts = Promise.resolve<readonly Mount[] | null>(null);
    const examine = async (container: ObservedContainer): Promise<ObservedContainer> => {
      const { id, detail } = container;
      const folders = container.mounts.flatMap((mount) => {
        const source = mount.kind === 'bind' ? mount.source : devices.get(mount.name);
        return source && !belongsToHost(source) ? { ...mount, source: cleanPath(source) } : [];
      });
      if (!detail?.pid || folders.length === 0) return container;
      if (!starts.has(detail)) starts.set(detail, readStart(id, detail.pid, detail.startedAt));
      const start = await starts.get(detail)!;
      hostMounts = hostMounts.then((known) => known ?? readHostMounts(start));
      const host = await hostMounts;
      if (!host) return container;
      const coveredMounts: CoveredMount[] = [];
      for (const folder of folders) {
        const covered = await findCovered(host, detail.pid, start, folder);
        if (covered) coveredMounts.push(covered);
      }
      return coveredMounts.length > 0 ? { ...container, coveredMounts } : container;
    };
    return Promise.all(containers.map(examine));
  };
}

/** The parent is looked up on demand, because few containers need it, and a plan examines every container of a fleet. */
async function readStart(id: string, pid: number, startedAt: string): Promise<Started> {
  let parent: Promise<string | null> | undefined;
  const mounts = parseMountTable(await readProcess(pid, 'mountinfo'));
  return { startedAt, mounts, findParent: () => (parent ??= readParentPid(id, pid)) };
}

async function readParentPid(id: string, pid: number): Promise<string | null> {
  const [, parentPid] = /^PPid:\s+(\d+)$/m.exec(await readProcess(pid, 'status')) ?? [];
  // If the engine runs in another PID namespace or in a virtual machine, the number belongs to an unrelated process.
  return parentPid && (await readProcess(parentPid, 'cmdline')).includes(id) ? parentPid : null;
}

async function readHostMounts(start: Started): Promise<readonly Mount[] | null> {
  const parentPid = await start.findParent();
  return parentPid === null ? null : parseMountTable(await readProcess(parentPid, 'mountinfo'));
}

async function findCovered(
  host: readonly Mount[],
  pid: number,
  start: Started,
  { source, destination: target, isReadOnly }: ObservedContainer['mounts'][number],
): Promise<CoveredMount | null> {
  const listIn = (mounts: readonly Mount[]) => {
    const own = mounts.findLast(({ point }) => point === cleanPath(target));
    return own ? listCovers(host, own) : [];
  };
  if (listIn(start.mounts).length === 0 || (await start.findParent()) === null) return null;
  // With `rslave`, the disk may have reached the container since. The container may also have ended.
  const mounts = parseMountTable(await readProcess(pid, 'mountinfo'));
  const covers = listIn(mounts);
  const path = covers.some((cover) => cover.path === source)
    ? source
    : await readFromDisk(source, () => realpath(source)).catch(() => null);
  const cover = covers.find((candidate) => candidate.path === path);
  if (!cover) return null;
  if (isReadOnly) return { ...cover, target, files: [] };
  const root = `/proc/${pid}/root`;
  const nested = new Set(mounts.map(({ point }) => root + point));
  const read = () => listFiles(root + cleanPath(target), nested, Date.parse(start.startedAt));
  return { ...cover, target, files: await readFromDisk(cover.path, read).catch(() => null) };
}

/** Returns null if there is too much to search. An empty file from before the start only marks the mount point. */
async function listFiles(root: string, nested: ReadonlySet<string>, sinceMs: number): Promise<string[] | null> {
  const files: string[] = [];
  const queue = [''];
  for (const path of queue) {
    const stats = await lstat(join(root, path));
    const isData = stats.isFile() && !NO_DATA.test(path) && (stats.size > 0 || stats.ctimeMs >= sinceMs);
    if (isData && files.push(path || '.') >= MAX_FILES) break;
    if (!stats.isDirectory()) continue;
    for await (const { name } of await opendir(join(root, path)))
      if (!nested.has(join(root, path, name)) && queue.push(join(path, name)) > MAX_ENTRIES)
        return files.length > 0 ? files : null;
  }
  return files;
}
