// Reads files of an untrusted repository. Only regular files are accepted: a pipe could block and a device may not end.
import fs from 'node:fs';

/** Returns a file descriptor, or throws if the path is not a regular file. */
export function openRegular(file: string): number {
  // Without O_NONBLOCK, opening a named pipe would wait for a writer.
  const fd = fs.openSync(file, fs.constants.O_RDONLY | fs.constants.O_NONBLOCK);
  if (fs.fstatSync(fd).isFile()) return fd;
  fs.closeSync(fd);
  throw new Error(`${file} is not a regular file`);
}

/** Throws unless the path is a regular file of at most `maxBytes`. */
export function readRegular(file: string, maxBytes: number): Buffer {
  const fd = openRegular(file);
  try {
    const { size } = fs.fstatSync(fd);
    if (size > maxBytes) throw new Error(`${file} is larger than ${maxBytes} bytes`);
    const bytes = Buffer.alloc(size);
    let length = 0;
    while (length < size) {
      const read = fs.readSync(fd, bytes, length, size - length, length);
      if (read === 0) break;
      length += read;
    }
    return bytes.subarray(0, length);
  } finally {
    fs.closeSync(fd);
  }
}
