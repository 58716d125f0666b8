// Tests an S3 or SFTP store for `windlass setup`, with each kind of request that a backup makes.
import { randomUUID } from 'node:crypto';
import type { S3StoreLocation, SftpStoreLocation } from '../../core/archive/store-config.ts';
import { Fault, ignoreFault } from '../../core/fault.ts';
import { openObjects, openRemoteStore, type RemoteStoreDependencies } from './open-remote-store.ts';
import { type RemoteObjects, SMALL_TEMP_FOLDER } from './remote/remote-objects.ts';
import { S3Objects } from './s3/s3-objects.ts';
import { SftpStatusError } from './sftp/sftp-connection.ts';

const CONTENT = Buffer.from('test');

/** Throws the error of the first request that fails. It creates no encryption key, and leaves no object. */
export async function probeRemoteStore(
  config: S3StoreLocation | SftpStoreLocation,
  deps: RemoteStoreDependencies,
): Promise<void> {
  const { store } = openRemoteStore(config, deps);
  const objects = openObjects(config, deps);
  const key = SMALL_TEMP_FOLDER + randomUUID();
  try {
    try {
      await store.list();
      await objects.write(key, CONTENT);
    } catch (error) {
      throw config.kind === 'sftp' ? suggestHomeFolder(error, config) : error;
    }
    await probeRequests(objects, key, `${key}.new`);
  } finally {
    await Promise.all([store.close(), objects.close()]);
  }
}

/** `key` exists, and `newKey` does not. Both are removed. */
async function probeRequests(objects: RemoteObjects, key: string, newKey: string): Promise<void> {
  const remove = () => Promise.all([objects.remove(key), objects.remove(newKey)]);
  try {
    await objects.getSize(newKey);
    await objects.create(newKey, CONTENT);
    // A server may accept the condition on a new object, and yet fail in its own way on one that exists.
    await objects.create(newKey, CONTENT);
    if (objects instanceof S3Objects) await objects.probeLargeUpload(newKey, key, CONTENT);
    const stored = await objects.read(key, CONTENT.length);
    if (stored === null || !CONTENT.equals(stored))
      throw new Fault('ARCHIVE_FAILED', `${objects.url}: ${key} does not read as it was written`);
  } catch (error) {
    await remove().catch(ignoreFault);
    throw error;
  }
  await remove();
}

/** Hosted storage, such as a Hetzner Storage Box or rsync.net, lets a user write only below the home folder. */
function suggestHomeFolder(error: unknown, { host, port, username, path }: SftpStoreLocation): unknown {
  const isRefused = error instanceof Fault && error.cause instanceof SftpStatusError;
  if (!isRefused || error.code === 'ARCHIVE_NO_SPACE' || !path.startsWith('/')) return error;
  const home = [`/home/${username}/`, '/home/', '/'].find((folder) => path.startsWith(folder)) ?? '';
  const server = `${host.includes(':') ? `[${host}]` : host}${port === 22 ? '' : `:${port}`}`;
  const url = `sftp://${encodeURIComponent(username)}@${server}/~/${encodeURI(path.slice(home.length))}`;
  const cure = `${path} is an absolute path; if the server allows only the home folder, use ${url}`;
  return new Fault(error.code, error.message, { data: { cure }, cause: error });
}
