// Sets the owner of a volume's root folder, and reads the owners of its files, through a temporary helper container
// that is never started.

import { createHash } from 'node:crypto';
import { encodeTarHeader, TAR_END_MARKER } from '../../core/archive/tar-writer.ts';
import { ignoreFault } from '../../core/fault.ts';
import type { ApiClient } from './api/client.ts';
import { createVolumeContainer, helperLabel, removeHelper } from './helper/temporary-container.ts';

const MOUNT_POINT = 'windlass-volume';
const MAX_SEARCHED_BYTES = 256 * 2 ** 20;

export async function chownVolumeRoot(
  client: ApiClient,
  volume: string,
  owner: { readonly mode: string; readonly uid: number; readonly gid: number },
  image: string,
  signal: AbortSignal,
): Promise<void> {
  const mode = /^[0-7]{3,5}$/.test(owner.mode) ? Number.parseInt(owner.mode, 8) : Number.NaN;
  if (Number.isNaN(mode) || mode > 0o7777 || !isOwnerId(owner.uid) || !isOwnerId(owner.gid)) {
    throw new Error(`invalid volume owner: ${JSON.stringify(owner)}`);
  }
  // Extracting an empty directory leaves the contents of the volume untouched.
  const body = Buffer.concat([encodeTarHeader(`${MOUNT_POINT}/`, 0, '5', mode, owner), TAR_END_MARKER]);
  await withArchivePath(client, volume, image, signal, (path) =>
    client.send({ method: 'PUT', path, query: { path: '/', noOverwriteDirNonDir: true }, body, signal }),
  );
}

export async function hasFilesOf(
  client: ApiClient,
  volume: string,
  uid: number,
  image: string,
  signal: AbortSignal,
): Promise<boolean> {
  const { TarListing } = await import('../../core/archive/tar-listing.ts');
  let isFound = false;
  const listing = new TarListing({
    onEntry(entry) {
      isFound ||= entry.uid === uid && /\/./.test(entry.path);
    },
  });
  await withArchivePath(client, volume, image, signal, async (path) => {
    let sizeBytes = 0;
    for await (const chunk of await client.stream({
      method: 'GET',
      path,
      query: { path: `/${MOUNT_POINT}` },
      signal,
    })) {
      listing.write(chunk);
      sizeBytes += chunk.length;
      if (isFound || sizeBytes > MAX_SEARCHED_BYTES) break;
    }
  });
  return isFound;
}

async function withArchivePath<Result>(
  client: ApiClient,
  volume: string,
  image: string,
  signal: AbortSignal,
  use: (path: string) => Promise<Result>,
): Promise<Result> {
  // Fail if the volume is missing. Mounting it would create it without labels, and Compose would not recognise it.
  await client.send({ method: 'GET', path: `/volumes/${encodeURIComponent(volume)}`, signal });
  // The name depends only on the volume, so a helper left by a crash is found and replaced.
  const name = `windlass-volume-owner-${createHash('sha256').update(volume).digest('hex').slice(0, 16)}`;
  await removeHelper(client, name);
  const labels = { [helperLabel]: 'volume-owner' };
  const id = await createVolumeContainer(
    client,
    { name, image, labels, volume, mountPoint: `/${MOUNT_POINT}` },
    signal,
  );
  try {
    return await use(`/containers/${id}/archive`);
  } finally {
    // Clean up even after an abort. A failed cleanup must not hide the original error.
    await removeHelper(client, id).catch(ignoreFault);
  }
}

function isOwnerId(id: number): boolean {
  // The tar header has space for seven octal digits.
  return Number.isInteger(id) && id >= 0 && id <= 0o7777777;
}
