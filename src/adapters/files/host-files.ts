// Host files on the local file system.
import { constants } from 'node:fs';
import { open, realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { HostFileStat, HostFiles } from '../../ports/host-files.ts';
import { readUpTo } from './read-up-to.ts';

export class LocalHostFiles implements HostFiles {
  readonly overlay: string | null;
  readonly allowedDirectories: readonly string[];

  constructor(overlay: string | null = null, otherDirectories: readonly string[] = []) {
    this.overlay = overlay;
    this.allowedDirectories = overlay === null ? otherDirectories : [overlay, ...otherDirectories];
  }

  async stat(path: string): Promise<HostFileStat | null> {
    const stats = await unlessMissing(path, stat(path, { bigint: true }));
    if (stats === null) return null;
    if (stats.isFile())
      return { kind: 'file', fingerprint: [stats.ino, stats.size, stats.mtimeNs, stats.ctimeNs].join(':') };
    const kind = stats.isDirectory() ? 'directory' : 'other';
    return { kind, fingerprint: kind };
  }

  async read(path: string, maxBytes: number): Promise<Uint8Array> {
    const refuse = (reason: string): Fault => new Fault('HOST_FILE_REFUSED', `${path} ${reason}`, { data: { path } });
    try {
      const target = await realpath(path);
      if (!(await this.#isAllowed(target)))
        throw refuse(`${target === path ? 'is' : `leads to ${target},`} outside the allowed directories`);
      // Without O_NONBLOCK, opening a named pipe would wait for a writer.
      const handle = await open(target, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
      try {
        if (!(await handle.stat()).isFile()) throw refuse('is not a regular file');
        const bytes = await readUpTo(handle, maxBytes);
        if (bytes === null) throw refuse(`is larger than ${maxBytes} bytes`);
        return bytes;
      } finally {
        await handle.close();
      }
    } catch (error) {
      throw unreadable(path, error);
    }
  }

  async #isAllowed(target: string): Promise<boolean> {
    for (const directory of this.allowedDirectories) {
      const root = await unlessMissing(directory, realpath(directory));
      if (root !== null && target.startsWith(join(root, '/'))) return true;
    }
    return false;
  }
}

async function unlessMissing<Result>(path: string, operation: Promise<Result>): Promise<Result | null> {
  try {
    return await operation;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return null;
    throw unreadable(path, error);
  }
}

function unreadable(path: string, cause: unknown): Fault {
  if (cause instanceof Fault) return cause;
  const { code, message } = cause as NodeJS.ErrnoException;
  return new Fault('HOST_FILE_UNREADABLE', `cannot read ${path}: ${code ?? message}`, { data: { path }, cause });
}
