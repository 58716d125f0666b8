// Hashes the files of a container or an image through the archive API, which needs no program inside.
import { createHash, type Hash, hash } from 'node:crypto';
import { posix } from 'node:path';
import { Fault } from '../../core/fault.ts';
import type { FileDigest, FileDigests } from '../../core/images/hidden-files.ts';
import type { ApiClient } from './api/client.ts';
import { FILES_HELPER, helperLabel } from './helper/temporary-container.ts';
import { containerPath } from './state-reader.ts';

const MAX_MIB = 512;

/** Returns the regular files at `path`, by their names in the engine's archive. */
async function digestArchive(client: ApiClient, id: string, path: string, signal: AbortSignal): Promise<FileDigests> {
  const { TarListing } = await import('../../core/archive/tar-listing.ts');
  const files: { name: string; content: Hash; modifiedAt: number }[] = [];
  let content: Hash | null = null;
  const listing = new TarListing({
    onEntry({ path: name, type, mtime }) {
      content = type === 'file' ? createHash('sha256') : null;
      if (content) files.push({ name, content, modifiedAt: Number(mtime) });
    },
    onContent: (bytes) => content?.update(bytes),
  });
  try {
    const archive = await client.stream({
      method: 'GET',
      path: containerPath(id, '/archive'),
      query: { path },
      signal,
    });
    let sizeBytes = 0;
    for await (const chunk of archive) {
      sizeBytes += chunk.length;
      if (sizeBytes > MAX_MIB * 2 ** 20) throw new Fault('ENGINE_REFUSED', `${path} has more than ${MAX_MIB} MiB`);
      listing.write(chunk);
    }
    listing.end();
  } catch (error) {
    if (!(error instanceof Fault && error.data['status'] === 404)) throw error;
  }
  return new Map(files.map(({ name, content, modifiedAt }) => [name, { digest: content.digest('hex'), modifiedAt }]));
}

export async function digestFile(
  client: ApiClient,
  id: string,
  path: string,
  signal: AbortSignal,
): Promise<FileDigest | null> {
  const file = (await digestArchive(client, id, path, signal)).get(posix.basename(path));
  // A 404 from the archive API may also mean that the container is gone. In that case, this request throws.
  if (!file) await client.send({ method: 'GET', path: containerPath(id, '/json'), signal });
  return file ?? null;
}

export async function digestImageFiles(
  client: ApiClient,
  { image, folder, stack }: { readonly image: string; readonly folder: string; readonly stack: string },
  signal: AbortSignal,
): Promise<FileDigests> {
  // The name depends only on the stack, so the next call replaces a container that a crash has left.
  const name = `windlass-image-files-${hash('sha256', stack).slice(0, 16)}`;
  // Removing the volumes loses no data. The container has only those that the engine creates for `VOLUME` lines.
  const remove = () =>
    client.send({ method: 'DELETE', path: `/containers/${name}`, query: { v: true }, accept: [404] });
  const body = {
    Image: image,
    // The container is never started, but Docker refuses to create one without a command.
    Entrypoint: ['true'],
    // A built image would pass on its project's label, and Compose would count the container as one of its own.
    Labels: { [helperLabel]: FILES_HELPER, 'com.docker.compose.project': '' },
    HostConfig: { NetworkMode: 'none' },
  };
  await remove();
  try {
    await client.send({ method: 'POST', path: '/containers/create', query: { name }, body, signal });
    const files = await digestArchive(client, name, `${folder}/.`, signal);
    return new Map([...files].map(([path, file]) => [posix.join(folder, path), file]));
  } finally {
    await remove();
  }
}
