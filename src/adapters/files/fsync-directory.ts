// Flushes a directory, so that a file created or renamed in it survives a power loss.
import { closeSync, fsyncSync, openSync } from 'node:fs';

export function fsyncDirectory(directory: string): void {
  const descriptor = openSync(directory, 'r');
  try {
    fsyncSync(descriptor);
  } finally {
    closeSync(descriptor);
  }
}
