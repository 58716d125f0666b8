// Tells a store that is new or lost from one whose files are only away: it marks the disks that the operator has
// accepted, and finds the archives whose restic repository is missing.

import { randomBytes } from 'node:crypto';
import { readManifest } from '../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import type { StoreLosses } from '../../ports/archive-backend.ts';
import type { ArchiveStoreEntry } from '../../ports/archive-store.ts';
import type { RepositoryFiles } from '../../ports/trees.ts';
import { listSizes } from '../restic/health/stored-file.ts';
import type { StoreParts } from './health/store-parts.ts';
import { formatAcceptCommand } from './with-memory.ts';

const DISK_ID_FILE = 'disk-id';
const DISK_ID_LENGTH = 16;

/** Returns an empty string for a disk that has no ID. */
export async function readDiskId(root: RepositoryFiles): Promise<string> {
  const text = Buffer.from((await root.read(DISK_ID_FILE, 0, DISK_ID_LENGTH)) ?? []).toString();
  return /^[0-9a-f]+$/.test(text) ? text : '';
}

/** `diskRoot` is the store's folder if several disks may take turns there. */
export function openStoreLosses(parts: StoreParts, diskRoot: RepositoryFiles | null): StoreLosses {
  const { store, memory } = parts;
  return {
    async addDisk() {
      if (diskRoot === null) return false;
      const disk = randomBytes(DISK_ID_LENGTH / 2).toString('hex');
      await diskRoot.write(DISK_ID_FILE, Buffer.from(`${disk}\n`));
      memory.addDisk(disk);
      return true;
    },
    async giveUpMissing() {
      const remembered = new Set([...memory.listNeeds().keys(), ...memory.listExpected()]);
      const missing = remembered.difference(new Set((await store.list()).map(({ id }) => id)));
      const stranded = await listStrandedArchives(parts, () => true);
      const givenUp = [...missing, ...stranded.difference(memory.listGivenUp())];
      for (const id of missing) memory.forgetArchive(id);
      if (givenUp.length > 0) memory.putGivenUp([...stranded]);
      return givenUp;
    },
  };
}

/**
 * Throws ARCHIVE_STORE_GONE if archives need the repository that is missing at `url`. A new repository would have
 * another key, and if the files of the old one came back, neither could be read.
 */
export async function assertRepositoryIsNew(parts: StoreParts, url: string, replica?: string): Promise<void> {
  const stranded = await listStrandedArchives(parts, (urls) => urls.includes(url));
  const [archive = await findArrivingArchive(parts)] = stranded.difference(parts.memory.listGivenUp());
  if (archive === undefined) return;
  throw new Fault(
    'ARCHIVE_STORE_GONE',
    `the restic repository ${url} is missing, but archive ${archive.slice(0, 12)} needs it; bring it back, or start a new one with \`${formatAcceptCommand(replica)}\``,
    { data: { archive } },
  );
}

/** Finds a known archive whose blobs are in a store without manifests, as while the store is copied to a new place. */
async function findArrivingArchive({ store, memory, blobs }: StoreParts): Promise<string | undefined> {
  const known = [...memory.listNeeds()];
  if (known.length === 0 || (await store.list()).length > 0) return undefined;
  const present = await listSizes(blobs, '');
  // An import, or the backup of another stack, also stores blobs before its manifest.
  if (memory.hasStoredBlobs) return undefined;
  return known.find(([, needs]) => needs.some((digest) => present.has(digest)))?.[0];
}

/** Lists the store for a prune of restic. Throws ARCHIVE_DAMAGED while a manifest is away, as its snapshots may be too. */
export async function listAllArchives({ store, memory, replica }: StoreParts): Promise<readonly ArchiveStoreEntry[]> {
  const before = memory.listExpected();
  const listed = await store.list();
  const [archive] = memory
    .listExpected()
    .intersection(before)
    .difference(new Set(listed.map(({ id }) => id)));
  if (archive === undefined) return listed;
  const cure = `bring it back, or give it up with \`${formatAcceptCommand(replica)}\``;
  const message = `no restic repository is pruned while the manifest of archive ${archive.slice(0, 12)} is missing`;
  throw new Fault('ARCHIVE_DAMAGED', message, { data: { archive, cure } });
}

/** Lists the archives with a payload for which none of the repositories exists that could hold it. */
async function listStrandedArchives(
  parts: StoreParts,
  isWanted: (urls: readonly string[]) => boolean,
): Promise<ReadonlySet<string>> {
  const existing = new Map<string, boolean>();
  const isStranded = async ({ restic, blob: { digest } }: PayloadRecord): Promise<boolean> => {
    if (restic === undefined || parts.isOutOfReach(restic)) return false;
    const repositories = parts.findRepositories(restic);
    if (!isWanted(repositories.map(({ url }) => url))) return false;
    for (const repository of repositories) {
      // The folder of `archives.restic` refuses every use by itself while its disk is away.
      if (!existing.has(repository.url))
        existing.set(repository.url, (await repository.exists().catch(ignoreCodes('REPOSITORY_REFUSED'))) ?? true);
      if (existing.get(repository.url)) return false;
    }
    // After an import, the store has a tar or a dump as a plain blob.
    return (await parts.blobs.getSize(`${digest.slice(0, 2)}/${digest}`)) === null;
  };
  const stranded = new Set<string>();
  for (const { kind, id } of await parts.store.list()) {
    if (kind !== 'archive') continue;
    const stored = await parts.store.manifest(id, 'cached').catch(ignoreCodes('ARCHIVE_MISSING'));
    const parsed = stored && readManifest(stored.bytes);
    for (const payload of parsed?.kind === 'archive' ? parsed.manifest.payloads : [])
      if (await isStranded(payload)) stranded.add(id);
  }
  return stranded;
}
