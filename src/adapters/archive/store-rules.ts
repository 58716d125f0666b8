// The validation, listing and verification logic that all archive stores share. Each store passes in its own I/O.

import { markCaveats } from '../../core/archive/caveats.ts';
import {
  type BlobRef,
  computeArchiveId,
  findResticLocation,
  listManifestBlobs,
  type ParsedArchive,
  type ParsedGroup,
  readManifest,
} from '../../core/archive/manifest.ts';
import { compareNewestFirst, markOrder, type Ordered } from '../../core/archive/order.ts';
import type { PayloadRecord, ResticLocation } from '../../core/archive/payload.ts';
import { markPartial } from '../../core/archive/wholeness.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { asFault, Fault } from '../../core/fault.ts';
import type {
  ArchiveIntegrity,
  ArchiveStore,
  ArchiveStoreEntry,
  OnBlobBytes,
  RemovalObserver,
  StoredManifest,
} from '../../ports/archive-store.ts';
import { collectBuffers } from '../process/collect-buffers.ts';

const DIGEST = /^[0-9a-f]{64}$/;
export const MAX_SIGNATURE_BYTES = 4 * 1024;
/** How many blobs are looked up in parallel. */
const CONCURRENCY = 8;

type ParsedManifest = ParsedArchive | ParsedGroup;
type VerificationProblem = ArchiveIntegrity['wrong'][number];

export function requireDigest(digest: string): string {
  if (!DIGEST.test(digest))
    throw new Fault('ARCHIVE_INVALID', 'invalid archive ID or blob digest: expected 64 lowercase hex digits');
  return digest;
}

/** Parses a manifest that is about to be stored and checks that it has a signature. Throws ARCHIVE_INVALID. */
export function parseSignedManifest(bytes: Uint8Array, signature: string): ParsedManifest {
  const parsed = readManifest(bytes);
  if (signature === '' || Buffer.byteLength(signature) > MAX_SIGNATURE_BYTES)
    throw new Fault('ARCHIVE_INVALID', `cannot store archive ${parsed.id}: its signature is missing or too large`, {
      data: { archive: parsed.id },
    });
  return parsed;
}

/**
 * Loads a manifest and checks it against its ID. The readers return null for a missing file. Throws ARCHIVE_MISSING or
 * ARCHIVE_DAMAGED.
 */
export async function loadStoredManifest(
  id: string,
  stored: {
    readonly manifest: () => Promise<Uint8Array | null>;
    readonly signature: () => Promise<Uint8Array | null>;
  },
): Promise<StoredManifest> {
  const missingFault = () => new Fault('ARCHIVE_MISSING', `archive ${id} not found`, { data: { archive: id } });
  const bytes = await stored.manifest();
  if (bytes === null) throw missingFault();
  const signature = await stored.signature();
  // Removal deletes the manifest first. If that is now missing too, the archive was removed between the reads and is
  // not damaged.
  if (signature === null && (await stored.manifest()) === null) throw missingFault();
  if (computeArchiveId(bytes) !== id || signature === null)
    throw new Fault('ARCHIVE_DAMAGED', `the manifest of archive ${id} does not match its ID or has no signature`, {
      data: { archive: id },
    });
  return { id, bytes, signature: Buffer.from(signature).toString('utf8') };
}

export function summarizeManifest(parsed: ParsedManifest): ArchiveStoreEntry {
  const { id } = parsed;
  if (parsed.kind === 'group') {
    const { group, madeAtMs, members } = parsed.manifest;
    return { kind: 'group', id, group, madeAtMs, ...markOrder(parsed.manifest), members };
  }
  const { stack, group, purpose, reason, revision, madeAtMs } = parsed.manifest;
  const blobs = listManifestBlobs(parsed);
  const sizeBytes = blobs.reduce((sum, blob) => sum + blob.sizeBytes, 0);
  return {
    kind: 'archive',
    id,
    stack,
    group,
    purpose,
    ...(reason && { reason }),
    ...(revision && { commit: revision.commit }),
    madeAtMs,
    ...markOrder(parsed.manifest),
    sizeBytes,
    blobs: blobs.length,
    ...markPartial(parsed.manifest),
    ...markCaveats(parsed.manifest, parsed.manifest.caveats),
    ...(parsed.manifest.only && { only: parsed.manifest.only }),
  };
}

/** Damaged archives have no timestamp and sort last. */
export function sortArchivesNewestFirst(listed: readonly ArchiveStoreEntry[]): readonly ArchiveStoreEntry[] {
  const toOrdered = (archive: ArchiveStoreEntry): Ordered => (archive.kind === 'damaged' ? { madeAtMs: 0 } : archive);
  return [...listed].sort((a, b) => compareNewestFirst(toOrdered(a), toOrdered(b)) || (a.id < b.id ? -1 : 1));
}

/** Reports the members of group archives as refused, and returns the other IDs. */
export function refuseGroupMembers(
  ids: readonly string[],
  listed: readonly ArchiveStoreEntry[],
  observer: RemovalObserver,
): readonly string[] {
  const groups = new Map<string, string>();
  for (const entry of listed)
    if (entry.kind === 'group') for (const { archive } of entry.members) groups.set(archive, entry.id);
  for (const id of ids) {
    const group = groups.get(id);
    if (group === undefined) continue;
    const message = `cannot remove archive ${id}: it is a member of group archive ${group}`;
    observer.onRefused(id, new Fault('ARCHIVE_IN_USE', message, { data: { archive: id, group } }));
  }
  return ids.filter((id) => !groups.has(id));
}

/** Implements `ArchiveStore.remove` as a batch of one. */
export async function removeOne(store: Pick<ArchiveStore, 'removeMany'>, id: string): Promise<boolean> {
  let hasExisted = false;
  await store.removeMany([id], {
    mayRemove: () => true,
    onRemoved(_, existed) {
      hasExisted = existed;
    },
    onRefused(_, fault) {
      throw fault;
    },
  });
  return hasExisted;
}

export const describeRemoval = (ids: readonly string[]): string =>
  ids.length === 1 ? `cannot remove archive ${ids[0]}` : `cannot remove ${ids.length} archives`;

/** Reports the missing archives at the start of `ids`, so that a store that has none of them is not even locked. */
export async function skipMissingArchives(
  ids: readonly string[],
  exists: (id: string) => Promise<boolean>,
  observer: RemovalObserver,
): Promise<readonly string[]> {
  for (const [index, id] of ids.entries()) {
    if (await exists(id)) return ids.slice(index);
    observer.onRemoved(id, false);
  }
  return [];
}

/** Checks that every blob and member that a manifest references exists. Throws ARCHIVE_MISSING or ARCHIVE_INVALID. */
export async function assertReferencesExist(
  parsed: ParsedManifest,
  store: {
    readonly hasBlob: (blob: BlobRef) => Promise<boolean>;
    readonly holdsElsewhere: (location: ResticLocation) => Promise<boolean>;
    readonly member: (id: string) => Promise<ParsedManifest>;
  },
): Promise<void> {
  const missingFault = (digest: string, kind: string) =>
    new Fault('ARCHIVE_MISSING', `archive ${parsed.id} references ${kind} that is not in the store: ${digest}`, {
      data: { archive: parsed.id, digest },
    });
  await forEachConcurrently(listManifestBlobs(parsed), CONCURRENCY, async (blob) => {
    if (await store.hasBlob(blob)) return;
    const location = findResticLocation(parsed, blob.digest);
    if (location === null || !(await store.holdsElsewhere(location))) throw missingFault(blob.digest, 'a blob');
  });
  for (const { stack, archive } of parsed.kind === 'group' ? parsed.manifest.members : []) {
    const member = await store.member(archive).catch((error: unknown) => {
      throw asFault(error, 'ARCHIVE_FAILED').code === 'ARCHIVE_MISSING' ? missingFault(archive, 'an archive') : error;
    });
    if (member.kind !== 'archive' || member.manifest.stack !== stack)
      throw new Fault('ARCHIVE_INVALID', `group member ${archive} is not an archive of stack ${stack}`, {
        data: { archive: parsed.id, member: archive },
      });
  }
}

/** Lists the payloads of an archive, or of those members of a group that can be read. */
export async function listArchivePayloads(
  store: Pick<ArchiveStore, 'manifest'>,
  id: string,
): Promise<readonly PayloadRecord[]> {
  const parsed = readManifest((await store.manifest(id)).bytes);
  if (parsed.kind === 'archive') return parsed.manifest.payloads;
  const payloads: PayloadRecord[] = [];
  for (const { archive } of parsed.manifest.members)
    payloads.push(...(await listArchivePayloads(store, archive).catch(() => [])));
  return payloads;
}

/** Reads every blob of an archive, or of a group's members. */
export async function verifyArchive(
  store: ArchiveStore,
  id: string,
  signal?: AbortSignal,
  onBytes?: OnBlobBytes,
): Promise<ArchiveIntegrity> {
  const read = async (archive: string): Promise<ParsedManifest> => readManifest((await store.manifest(archive)).bytes);
  const parsed = await read(id);
  const problems: VerificationProblem[] = [];
  const blobs = new Map(listManifestBlobs(parsed).map((blob) => [blob.digest, blob]));
  for (const { archive } of parsed.kind === 'group' ? parsed.manifest.members : [])
    try {
      for (const blob of listManifestBlobs(await read(archive))) blobs.set(blob.digest, blob);
    } catch (error) {
      problems.push({ digest: archive, kind: 'manifest', what: classifyReadError(error) });
    }
  let sizeBytes = 0;
  for (const { digest, sizeBytes: expected } of blobs.values())
    try {
      let actualBytes = 0;
      for await (const chunk of store.readBlob(digest, signal)) {
        actualBytes += chunk.length;
        onBytes?.(digest, actualBytes, expected);
        collectBuffers(chunk.length);
      }
      sizeBytes += actualBytes;
      if (actualBytes !== expected) problems.push({ digest, kind: 'blob', what: 'damaged' });
    } catch (error) {
      problems.push({ digest, kind: 'blob', what: classifyReadError(error) });
    }
  return { id, blobs: blobs.size, sizeBytes, wrong: problems };
}

/** These faults mean that an object was read and its content is wrong, so a retry cannot help. */
const CONTENT_FAULTS: ReadonlySet<string> = new Set([
  'ARCHIVE_DAMAGED',
  'ARCHIVE_INVALID',
  'ARCHIVE_HOSTILE',
  'ARCHIVE_TOO_NEW',
]);
export const isContentFault = (fault: Fault): boolean => CONTENT_FAULTS.has(fault.code);

/** Rethrows connection and permission errors, which reveal nothing about the stored content. */
export function classifyReadError(error: unknown): VerificationProblem['what'] {
  const fault = asFault(error, 'ARCHIVE_FAILED');
  if (fault.code === 'ARCHIVE_MISSING') return 'missing';
  if (isContentFault(fault)) return 'damaged';
  throw fault;
}
