// Frees the buffers that a large transfer leaves behind, before V8 starts a full garbage collection for them.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';

const COLLECT_AFTER_BYTES = 4 * 1024 * 1024;

let collect: NodeJS.GCFunction | undefined;
let pendingBytes = 0;

/**
 * Call this for each chunk of a stream. Buffers lie outside the heap, so they do not trigger the cheap collection of
 * young objects. V8 instead marks the whole heap every few megabytes, which costs more than the transfer itself.
 */
export function collectBuffers(chunkBytes: number): void {
  pendingBytes += chunkBytes;
  if (pendingBytes < COLLECT_AFTER_BYTES) return;
  pendingBytes = 0;
  collectGarbage('minor');
}

/** A major collection also frees what has outlived a minor one. It takes longer, the larger the heap is. */
export function collectGarbage(type: 'minor' | 'major'): void {
  if (collect === undefined) {
    setFlagsFromString('--expose-gc');
    collect = runInNewContext('gc') as NodeJS.GCFunction;
  }
  collect({ type });
}
