// Chooses tmpfs for temporary test files when it has enough space.
// The suites call fsync thousands of times but never simulate a power loss, so a disk would only slow them down.
import { readFileSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';

const MEMORY = '/dev/shm';
const MIN_FREE_BYTES = 2 * 2 ** 30;

export function memoryFolder(): string {
  if (process.env['TMPDIR'] !== undefined) return tmpdir();
  try {
    const mount = readFileSync('/proc/mounts', 'utf8')
      .split('\n')
      .find((line) => line.split(' ')[1] === MEMORY);
    const [, , type, options] = mount?.split(' ') ?? [];
    const { bavail, bsize } = statfsSync(MEMORY);
    const free = Math.min(bavail * bsize, process.availableMemory());
    if (type === 'tmpfs' && !options?.split(',').includes('noexec') && free >= MIN_FREE_BYTES) return MEMORY;
  } catch {
    // Only Linux has /proc/mounts and /dev/shm. Other systems use the disk.
  }
  return tmpdir();
}
