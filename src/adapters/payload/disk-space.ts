// Measures the free space where a payload will be written. It does not reserve any.
import { stat, statfs } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Disk } from '../../ports/payloads.ts';

/** Inspects the file system of `folder` or of its nearest existing parent. Returns null if it is not accessible. */
export async function inspectDisk(folder: string): Promise<Disk | null> {
  for (let path = folder; ; path = dirname(path))
    try {
      const { dev } = await stat(path);
      const { bavail, bsize } = await statfs(path);
      return { id: String(dev), path, freeBytes: bavail * bsize };
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || path === dirname(path)) return null;
    }
}
