// Reads what a container has written outside its mounts. It needs no program inside, and the container need not run.
import type { TarEntry } from '../../core/archive/tar-listing.ts';
import type { ChangedPath, FileStart } from '../../core/databases/file-formats.ts';
import { Fault } from '../../core/fault.ts';
import type { ApiClient } from './api/client.ts';
import { containerPath } from './state-reader.ts';

const MAX_LIST_BYTES = 64 * 1024 * 1024;
const [ADDED, DELETED] = [1, 2];

export async function listChangedPaths(client: ApiClient, id: string, signal: AbortSignal): Promise<ChangedPath[]> {
  const request = { method: 'GET', path: containerPath(id, '/changes'), maxBytes: MAX_LIST_BYTES, signal } as const;
  const changes = await client.json<readonly { readonly Path: string; readonly Kind: number }[] | null>(request);
  return (changes ?? []).flatMap(({ Path, Kind }) => (Kind === DELETED ? [] : { path: Path, isAdded: Kind === ADDED }));
}

export async function readFileStart(
  client: ApiClient,
  id: string,
  path: string,
  maxBytes: number,
  signal: AbortSignal,
): Promise<FileStart | null> {
  const { TarListing } = await import('../../core/archive/tar-listing.ts');
  const entries: TarEntry[] = [];
  const parts: Buffer[] = [];
  let readBytes = 0;
  const listing = new TarListing({
    onEntry: (entry) => entries.push(entry),
    onContent(bytes) {
      parts.push(bytes);
      readBytes += bytes.length;
    },
  });
  try {
    const request = { method: 'GET', path: containerPath(id, '/archive'), query: { path }, signal } as const;
    // Leaving the loop closes the connection, so the engine does not send the rest of a large file.
    for await (const chunk of await client.stream(request)) {
      listing.write(chunk);
      const [entry] = entries;
      if (!entry) continue;
      if (entry.type !== 'file') return null;
      if (readBytes < Math.min(maxBytes, entry.size)) continue;
      const bytes = Buffer.concat(parts).subarray(0, maxBytes);
      const owner = entry.uid === 0 ? undefined : `${entry.uid}:${entry.gid}`;
      return { bytes, sizeBytes: entry.size, modifiedAtMs: Number(entry.mtime) * 1000, owner };
    }
  } catch (error) {
    if (error instanceof Fault && error.data['status'] === 404) return null;
    throw error instanceof Fault ? error : new Fault('ENGINE_UNREACHABLE', `cannot read ${path}`, { cause: error });
  }
  // The archive of a socket has no entry.
  return null;
}
