// Lists a folder of an SFTP store with its subfolders. Packs and blobs lie in up to 256 subfolders, and listing one takes
// four requests. A cached listing therefore skips most of the subfolders whose modification time has not changed.
import type { FileEntryWithStats } from 'ssh2';
import { forEachConcurrently } from '../../../core/async/concurrency.ts';
import { Fault } from '../../../core/fault.ts';
import type { FileCache, ListingFreshness } from '../../../ports/file-cache.ts';
import type { RemoteObjectInfo } from '../remote/remote-objects.ts';

const CONCURRENCY = 8;
/**
 * How many unchanged subfolders a listing reads anyway, in turn. Cutting a file short does not change the time of
 * its folder, and some servers keep no such time.
 */
const RELISTED_FOLDERS: Record<ListingFreshness, number> = { cached: 8, recent: 32, fresh: Number.POSITIVE_INFINITY };
const CACHE_FORMAT = '1';

export interface ListingSource {
  readonly url: string;
  readonly maxKeys: number;
  readonly cache: FileCache;
  /** A time that the server's clock has reached, or 0. */
  readonly serverMs: number;
  readFolder(folder: string): AsyncIterable<FileEntryWithStats>;
}

interface Subfolder {
  readonly key: string;
  readonly modifiedAtMs: number;
  readonly files: readonly RemoteObjectInfo[];
}

export async function listSftpFolder(
  source: ListingSource,
  folder: string,
  freshness: ListingFreshness,
): Promise<readonly RemoteObjectInfo[]> {
  const count = { seen: 0 };
  const { files, folderTimes } = await readEntries(source, folder, count);
  if (folderTimes.size === 0) return files;
  const cacheName = `${source.url}/${folder}/`;
  const cached = await source.cache.get(cacheName, CACHE_FORMAT);
  // The subfolders are stored in the order in which they were last read.
  const known: readonly Subfolder[] = cached === null ? [] : JSON.parse(Buffer.from(cached).toString());
  const subfolders = known
    .filter(({ key, modifiedAtMs }) => folderTimes.get(key) === modifiedAtMs)
    .slice(RELISTED_FOLDERS[freshness]);
  const skipped = new Set(subfolders.map(({ key }) => key));
  await forEachConcurrently([...folderTimes], CONCURRENCY, async ([key, modifiedAtMs]) => {
    if (!skipped.has(key)) subfolders.push({ key, modifiedAtMs, files: (await readEntries(source, key, count)).files });
  });
  // SFTP gives times in whole seconds, so a subfolder from the current second could change again unnoticed.
  const latestMs = folderTimes.values().reduce((a, b) => Math.max(a, b), source.serverMs);
  const settled = subfolders.filter(
    ({ key, modifiedAtMs }) => skipped.has(key) || (modifiedAtMs > 0 && modifiedAtMs < latestMs),
  );
  await source.cache.put(cacheName, CACHE_FORMAT, Buffer.from(JSON.stringify(settled)));
  return [...files, ...subfolders.flatMap((subfolder) => subfolder.files)];
}

/** `count` is shared by all folders of a listing, so that the limit applies to the whole listing. */
async function readEntries(
  { url, maxKeys, readFolder }: ListingSource,
  folder: string,
  count: { seen: number },
): Promise<{ readonly files: readonly RemoteObjectInfo[]; readonly folderTimes: ReadonlyMap<string, number> }> {
  const files: RemoteObjectInfo[] = [];
  const folderTimes = new Map<string, number>();
  for await (const { filename, attrs } of readFolder(folder)) {
    if (++count.seen > maxKeys)
      throw new Fault('ARCHIVE_FAILED', `${url}: cannot list ${folder}: it contains more than ${maxKeys} files`);
    if (!/^[a-z0-9][a-z0-9._-]{0,254}$/.test(filename)) continue;
    const [key, modifiedAtMs] = [`${folder}/${filename}`, attrs.mtime * 1000];
    if (attrs.isDirectory()) folderTimes.set(key, modifiedAtMs);
    else if (attrs.isFile()) files.push({ key, sizeBytes: attrs.size, modifiedAtMs, version: null });
  }
  return { files, folderTimes };
}
