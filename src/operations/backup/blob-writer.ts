// Writes the blobs of a backup, and finds those of the stack's last backup.
import type { BlobRef, Manifest } from '../../core/archive/manifest.ts';
import { toStream } from '../../core/async/to-stream.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { readArchive } from '../archive/read-archive.ts';
import type { Dependencies } from '../dependencies.ts';
import type { BlobStore } from './store-waits.ts';

export interface BlobWriter {
  readonly put: (bytes: Uint8Array | AsyncIterable<Uint8Array>) => Promise<BlobRef>;
  /**
   * Protects an existing blob from garbage collection, as `put` does for a new one. Returns false if the blob is
   * missing or damaged.
   */
  readonly reuse: (blob: BlobRef) => Promise<boolean>;
}

/** `onRetained` receives each digest that the caller must release if the backup fails. */
export function createBlobWriter(
  store: BlobStore,
  signal: AbortSignal,
  onRetained: (digest: string) => void,
): BlobWriter {
  return {
    async put(bytes) {
      const blob = await store.putBlob(bytes instanceof Uint8Array ? toStream(bytes) : bytes, signal);
      onRetained(blob.digest);
      return blob;
    },
    async reuse({ digest, sizeBytes }) {
      try {
        if (!(await store.hasBlob(digest, sizeBytes))) return false;
        onRetained(digest);
        // Writing a blob again repairs it, so a new archive must not inherit the damage of an older one.
        for await (const _ of store.readBlob(digest, signal));
        return true;
      } catch (error) {
        if (signal.aborted || !(error instanceof Fault)) throw error;
        return false;
      }
    },
  };
}

/** Returns the manifest of the stack's last backup, or null if there is none or it is unreadable or untrusted. */
export const readLastManifest = (deps: Dependencies, stack: string): Promise<Manifest | null> =>
  readOwnManifest(deps, deps.state.stack.lastBackups.get(stack)?.archive);

export async function readOwnManifest({ archives }: Dependencies, id: string | undefined): Promise<Manifest | null> {
  if (!archives || id === undefined) return null;
  const store = archives.own ?? archives.store;
  return (await readArchive({ ...archives, store }, id).catch(ignoreFault))?.manifest ?? null;
}
