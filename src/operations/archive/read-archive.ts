// Reads trusted manifests and small blobs from the archive store.

import { type ParsedArchive, readManifest } from '../../core/archive/manifest.ts';
import type { RecoverEdge } from '../../core/archive/recover-order.ts';
import { readAtMost } from '../../core/async/read-at-most.ts';
import { Fault } from '../../core/fault.ts';
import type { Recover } from '../../core/spec/kinds/request.ts';
import type { ArchiveBackend } from '../../ports/archive-backend.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { ArchivedFiles } from '../../ports/archived-files.ts';
import type { Payloads } from '../../ports/payloads.ts';
import type { Dependencies } from '../dependencies.ts';

export async function readArchiveBlob(
  archives: ArchiveStore,
  digest: string,
  sizeBytes: number,
  signal?: AbortSignal,
): Promise<Buffer> {
  const bytes = await readAtMost(archives.readBlob(digest, signal), sizeBytes);
  if (bytes === null) throw new Fault('ARCHIVE_DAMAGED', `blob ${digest} is larger than the size in its manifest`);
  return bytes;
}

interface ArchiveTools {
  readonly archives: ArchiveBackend;
  readonly payloads: Payloads;
}

export function requireArchiveTools({ archives, payloads }: Dependencies): ArchiveTools {
  if (!archives) throw new Fault('USAGE', 'no archive store is configured');
  if (!payloads) throw new Fault('USAGE', 'this process has no access to volume data');
  return { archives, payloads };
}

/** Reads a stack's manifest. Throws ARCHIVE_UNTRUSTED if its signing key is not trusted. */
export async function readArchive(archives: ArchiveBackend, id: string): Promise<ParsedArchive> {
  const { bytes, signature } = await archives.store.manifest(id);
  archives.check(bytes, signature);
  const parsed = readManifest(bytes);
  if (parsed.kind !== 'archive')
    throw new Fault('USAGE', `${id.slice(0, 12)} is a group archive: use a recover request instead of a restore`);
  return parsed;
}

/** Treats a single stack's archive as a group of one. Throws ARCHIVE_UNTRUSTED if the signing key is not trusted. */
export async function readArchiveGroup(archives: ArchiveBackend, id: string) {
  const { bytes, signature } = await archives.store.manifest(id);
  archives.check(bytes, signature);
  const parsed = readManifest(bytes);
  return parsed.kind === 'group'
    ? { members: parsed.manifest.members, edges: parsed.manifest.edges as readonly RecoverEdge[] }
    : { members: [{ stack: parsed.manifest.stack, archive: id }], edges: [] };
}

/**
 * Combines the archives of a recovery into one group. If several hold the same stack, the one named in `from` is used,
 * or else the first.
 */
export async function readRequestedGroup(
  archives: ArchiveBackend,
  { archive, moreArchives = [], from = {} }: Pick<Recover, 'archive' | 'moreArchives' | 'from'>,
) {
  const members = Object.entries(from).map(([stack, origin]) => ({ stack, archive: origin.archive }));
  const edges: RecoverEdge[] = [];
  for (const id of [archive, ...moreArchives]) {
    const group = await readArchiveGroup(archives, id);
    const added = group.members.filter(({ stack }) => members.every((member) => member.stack !== stack));
    members.push(...added);
    edges.push(...group.edges.filter(({ consumer }) => added.some(({ stack }) => stack === consumer)));
  }
  return { members, edges };
}

export function requireArchivedFiles({ archives }: Pick<Dependencies, 'archives'>): ArchivedFiles {
  if (!archives?.files) throw new Fault('USAGE', 'this process cannot read the files of an archive');
  return archives.files;
}
