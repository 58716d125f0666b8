// Measures the disk of an engine's data root, what images and the build cache take of it, and its host's free memory.

import { freemem } from 'node:os';
import { DOCKER_WORDINGS } from '../../core/docker-wordings.ts';
import { hasWording } from '../../core/wording.ts';
import type { EngineDisk } from '../../ports/disks.ts';
import type { ApiClient } from '../docker/api/client.ts';
import type { EngineLayout } from '../docker/engine-layout.ts';
import { isDiskTimeout } from '../files/disk-calls.ts';
import type { NodeReader } from '../files/remote/node-reader.ts';
import { measurePath } from './local-disk.ts';

interface ApiUsage {
  readonly LayersSize?: number;
  readonly Images?: readonly { Id: string; Size: number; SharedSize: number; Containers: number }[] | null;
  readonly BuildCache?: readonly { Size: number; Shared: boolean }[] | null;
}

export function openEngineDisk(
  client: ApiClient,
  reader: NodeReader,
  readLayout: () => Promise<EngineLayout>,
  isShared: () => Promise<boolean>,
): EngineDisk {
  // An engine whose disk is full cannot start the helper container that measures it, so that failure means no free
  // space.
  const measureInHelper = (path: string) =>
    reader
      .measureDisk(path)
      .catch((error: Error) =>
        hasWording(DOCKER_WORDINGS.diskFull, error.message)
          ? { freeBytes: 0, totalBytes: null }
          : Promise.reject(error),
      );
  return {
    async measure() {
      const { dataRoot } = await readLayout();
      if (!(await isShared())) return await measureInHelper(dataRoot);
      // The engine is on this host, so the path is measured directly. A helper container is the fallback, because a
      // controller in a container does not see the data root.
      return await measurePath(dataRoot).catch((error: unknown) =>
        isDiskTimeout(error) ? Promise.reject(error) : measureInHelper(dataRoot),
      );
    },
    async readAvailableMemory() {
      // On other systems, the engine runs in a virtual machine with memory of its own.
      return process.platform === 'linux' && (await isShared()) ? freemem() : await reader.readAvailableMemory();
    },
    async readUsage(signal) {
      // Without a type, the engine would also walk through every volume.
      const read = (type: string) =>
        client.json<ApiUsage>({ method: 'GET', path: '/system/df', query: { type }, signal });
      const { LayersSize = 0, Images } = await read('image');
      const { BuildCache } = await read('build-cache');
      return {
        imageBytes: LayersSize,
        images: (Images ?? []).map(({ Id, Size, SharedSize, Containers }) => ({
          id: Id,
          ownBytes: Size - Math.max(0, SharedSize),
          isInUse: Containers > 0,
        })),
        buildCacheBytes: (BuildCache ?? []).reduce((sum, { Size, Shared }) => sum + (Shared ? 0 : Size), 0),
      };
    },
  };
}
