// Replaces node:fs/promises with blocking calls to the same files. Otherwise the thread pool would decide which stack
// goes first, and a seed would not have the same history twice.
import fs from 'node:fs';

const wrap =
  <Args extends unknown[], Result>(call: (...args: Args) => Result) =>
  async (...args: Args): Promise<Result> =>
    call(...args);

export const chmod = wrap(fs.chmodSync);
export const cp = wrap(fs.cpSync);
export const link = wrap(fs.linkSync);
export const lstat = wrap(fs.lstatSync);
export const mkdir = wrap(fs.mkdirSync);
export const readdir = wrap(fs.readdirSync);
export const readFile = wrap(fs.readFileSync);
export const readlink = wrap(fs.readlinkSync);
export const realpath = wrap(fs.realpathSync);
export const rename = wrap(fs.renameSync);
export const rm = wrap(fs.rmSync);
export const rmdir = wrap(fs.rmdirSync);
export const stat = wrap(fs.statSync);
export const symlink = wrap(fs.symlinkSync);
export const unlink = wrap(fs.unlinkSync);
export const writeFile = wrap(fs.writeFileSync);

export async function opendir(path: string) {
  const entries = fs.readdirSync(path, { withFileTypes: true }).sort((a, b) => a.name.localeCompare(b.name));
  return {
    path,
    read: async () => entries.shift() ?? null,
    close: async () => {},
    async *[Symbol.asyncIterator]() {
      yield* entries;
    },
  };
}

export async function open(path: string, flags: string | number = 'r', mode?: number) {
  const fd = fs.openSync(path, flags, mode);
  let isOpen = true;
  async function close() {
    if (isOpen) fs.closeSync(fd);
    isOpen = false;
  }
  return {
    fd,
    chmod: async (newMode: number) => fs.fchmodSync(fd, newMode),
    chown: async (uid: number, gid: number) => fs.fchownSync(fd, uid, gid),
    stat: async (options?: fs.StatOptions) => fs.fstatSync(fd, options),
    sync: async () => {},
    truncate: async (length?: number) => fs.ftruncateSync(fd, length),
    writeFile: async (data: string | Uint8Array) => fs.writeFileSync(fd, data),
    read: async (buffer: Uint8Array, offset: number, length: number, position: number | null) => ({
      bytesRead: fs.readSync(fd, buffer, offset, length, position),
      buffer,
    }),
    write: async (buffer: Uint8Array, offset?: number, length?: number, position?: number) => ({
      bytesWritten: fs.writeSync(fd, buffer, offset, length, position),
      buffer,
    }),
    async *createReadStream({ start = 0, end = Number.POSITIVE_INFINITY } = {}) {
      const buffer = Buffer.alloc(Math.min(fs.fstatSync(fd).size, end + 1) - start);
      yield buffer.subarray(0, fs.readSync(fd, buffer, 0, buffer.length, start));
    },
    close,
    [Symbol.asyncDispose]: close,
  };
}
