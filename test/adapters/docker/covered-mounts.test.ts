// Finds covered mounts in a made-up /proc, and counts the files that this takes.
import { beforeEach, expect, it, vi } from 'vitest';
import { watchCoveredMounts } from '../../../src/adapters/docker/covered-mounts.ts';
import type { ObservedContainer } from '../../../src/core/state/observed.ts';

const { files, reads } = vi.hoisted(() => ({ files: new Map<string, string>(), reads: [] as string[] }));

vi.mock('node:fs/promises', async (importOriginal) => ({
  ...(await importOriginal<object>()),
  async readFile(path: string): Promise<string> {
    reads.push(path);
    return files.get(path) ?? Promise.reject(new Error(`${path} does not exist`));
  },
}));

const HOST_MOUNTS = '1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 8:2 / /mnt rw - ext4 /dev/sda2 rw\n';
const ON_DISK = '8:2 /notes';
const BENEATH_DISK = '8:1 /mnt/notes';

/** `parentCommand` names the container, unless the PID belongs to an unrelated process. */
function start(pid: number, folder: string, parentCommand = `shim -id container-${pid}`): ObservedContainer {
  const parentPid = pid + 1_000;
  files.set(`/proc/${pid}/status`, `PPid:\t${parentPid}\n`);
  files.set(`/proc/${pid}/mountinfo`, `9 8 ${folder} /data ro - ext4 /dev/sda rw\n`);
  files.set(`/proc/${parentPid}/cmdline`, parentCommand);
  files.set(`/proc/${parentPid}/mountinfo`, HOST_MOUNTS);
  const mounts = [{ kind: 'bind', name: '', source: '/mnt/notes', destination: '/data', isReadOnly: true }];
  return { id: `container-${pid}`, mounts, detail: { pid, startedAt: '' } } as unknown as ObservedContainer;
}

async function listCovered(containers: readonly ObservedContainer[]): Promise<readonly string[]> {
  const examined = await watchCoveredMounts()(containers, []);
  return examined.filter(({ coveredMounts }) => coveredMounts).map(({ id }) => id);
}

beforeEach(() => {
  files.clear();
  reads.length = 0;
});

it('reads one file for each container that has its disk, and three for the host', async () => {
  expect(await listCovered(Array.from({ length: 20 }, (_, index) => start(index + 1, ON_DISK)))).toEqual([]);
  expect(reads).toHaveLength(23);
});

it('believes only the mounts of a process that the engine has started', async () => {
  const containers = [start(1, BENEATH_DISK, 'bash'), start(2, BENEATH_DISK), start(3, BENEATH_DISK, 'bash')];
  expect(await listCovered(containers)).toEqual(['container-2']);
});
