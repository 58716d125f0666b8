// Exports and imports one archive (.bak) or a group of archives (.bkg) as a portable tar file. The signed manifests
// come first, so an import checks signatures before it reads a blob, and accepts only blobs that a manifest references.
// An imported archive is listed only after every digest has been verified. The restic snapshots of volumes and folders
// come last, as a restic repository of their own.

import {
  type BlobRef,
  listManifestBlobs,
  MAX_MANIFEST_BYTES,
  type ParsedArchive,
  type ParsedGroup,
  readManifest,
} from '../../core/archive/manifest.ts';
import { isNodePayload, type NodePayload } from '../../core/archive/payload.ts';
import { toStream } from '../../core/async/to-stream.ts';
import { Fault } from '../../core/fault.ts';
import type { ArchiveStore, StoredManifest } from '../../ports/archive-store.ts';
import type { CopiedSnapshots, OnBytes } from '../../ports/blob-repository.ts';
import { exportSnapshots, type FileExtent, openExportedSnapshots } from '../restic/in-store/portable-repository.ts';
import { refuseSnapshots } from './first-tree-reader.ts';
import { MAX_SIGNATURE_BYTES } from './store-rules.ts';
import { type EnvelopeFile, hostileArchiveFault, readEnvelope, writeEnvelope } from './tar-envelope.ts';
import { untilAborted } from './until-aborted.ts';

/** Limits the total size of a group's manifests, which stay in memory until all blobs are stored. */
const MAX_MANIFESTS_BYTES = 128 * 1024 * 1024;
/** The limit on the files of an imported restic repository, which allows about 16 TB of packs. */
const MAX_REPOSITORY_FILES = 1_000_000;
const REPOSITORY_FILE = /^restic\/(config|(?:data\/[0-9a-f]{2}|index|keys|snapshots)\/[0-9a-f]{64})$/;

export interface ArchiveImportOptions {
  /** Reads a part of the imported file again. An archive with restic snapshots needs it. */
  readonly readRange?: (fromByte: number, maxBytes: number) => Promise<Uint8Array | null>;
  readonly signal?: AbortSignal;
  /** Receives the progress of copying the restic snapshots, which follows the read of the file. */
  readonly onBytes?: OnBytes;
  /** Called for each manifest before any blob is stored. It throws to reject the import. */
  readonly check?: (bytes: Uint8Array, signature: string) => void;
}

export interface ArchiveImportResult {
  readonly kind: 'archive' | 'group';
  readonly id: string;
  /** The archive's own ID for a .bak, or the members' IDs for a .bkg. */
  readonly archives: readonly string[];
  readonly blobs: number;
  readonly sizeBytes: number;
}

/**
 * Streams a .bak, or a .bkg if `id` is a group archive. Without snapshots, the output is deterministic. Throws
 * ARCHIVE_MISSING or ARCHIVE_DAMAGED; the partial output then has no end marker and cannot be imported.
 */
export async function* exportArchive(
  store: ArchiveStore,
  id: string,
  signal?: AbortSignal,
): AsyncGenerator<Uint8Array> {
  yield* writeEnvelope(listExportFiles(store, id, signal));
}

async function* listExportFiles(
  store: ArchiveStore,
  id: string,
  signal: AbortSignal | undefined,
): AsyncGenerator<EnvelopeFile> {
  const stored = await store.manifest(id);
  const parsed = readManifest(stored.bytes);
  const blobs = new Map<string, BlobRef>();
  const trees: NodePayload[] = [];
  const addBlobs = (manifest: ParsedArchive | ParsedGroup) => {
    for (const blob of listPlainBlobs(manifest)) blobs.set(blob.digest, blob);
    trees.push(...listTrees(manifest));
  };
  addBlobs(parsed);
  yield* manifestFiles(parsed.kind === 'group' ? 'group' : 'manifest', stored);
  for (const { archive } of parsed.kind === 'group' ? parsed.manifest.members : []) {
    const member = await store.manifest(archive);
    addBlobs(readManifest(member.bytes));
    yield* manifestFiles(`archives/${archive}`, member);
  }
  for (const { digest, sizeBytes } of [...blobs.values()].sort((a, b) => (a.digest < b.digest ? -1 : 1)))
    yield { name: `blobs/${digest}`, sizeBytes, content: store.readBlob(digest, signal) };
  if (trees.length === 0) return;
  for await (const { path, bytes } of exportSnapshots(store.trees, trees, signal))
    yield { name: `restic/${path}`, sizeBytes: bytes.length, content: toStream(bytes) };
}

const listTrees = (parsed: ParsedArchive | ParsedGroup): readonly NodePayload[] =>
  parsed.kind === 'group'
    ? []
    : parsed.manifest.payloads.filter(isNodePayload).filter(({ format }) => format === 'restic');

/**
 * Lists the blobs that an export contains as files: all payloads except restic snapshots. A dump or a tar counts even
 * if it is stored in a restic repository.
 */
function listPlainBlobs(parsed: ParsedArchive | ParsedGroup): readonly BlobRef[] {
  const trees = new Set(listTrees(parsed).map(({ blob }) => blob.digest));
  return listManifestBlobs(parsed).filter(({ digest }) => !trees.has(digest));
}

function* manifestFiles(name: string, { bytes, signature }: StoredManifest): Generator<EnvelopeFile> {
  const text = Buffer.from(signature, 'utf8');
  yield { name: `${name}.json`, sizeBytes: bytes.length, content: toStream(bytes) };
  yield { name: `${name}.sig`, sizeBytes: text.length, content: toStream(text) };
}

interface SignedManifest {
  readonly read: ParsedArchive | ParsedGroup;
  readonly bytes: Uint8Array;
  readonly signature: string;
}

/**
 * Imports a .bak or .bkg. Existing blobs are stored again, which repairs a damaged copy. Throws ARCHIVE_INVALID for a
 * truncated file or another format, ARCHIVE_DAMAGED for a digest mismatch, and ARCHIVE_HOSTILE for content that an
 * export never writes. Errors from `check` and from the store are passed on.
 */
export async function importArchive(
  store: ArchiveStore,
  source: AsyncIterable<Uint8Array>,
  options: ArchiveImportOptions = {},
): Promise<ArchiveImportResult> {
  const storedDigests: string[] = [];
  const files = readEnvelope(untilAborted(source, options.signal));
  try {
    const { first, members } = await readManifests(files, options);
    const blobs = new Map<string, BlobRef>();
    for (const { read } of [first, ...members]) indexBlobs(blobs, read);
    let sizeBytes = 0;
    for (let remaining = blobs.size; remaining > 0; remaining--) {
      const file = await nextFile(files);
      const digest = /^blobs\/([0-9a-f]{64})$/.exec(file.name)?.[1];
      const blob = digest === undefined ? undefined : blobs.get(digest);
      if (blob === undefined)
        throw hostileArchiveFault(`contains ${file.name}, which none of its manifests references`);
      if (file.sizeBytes !== blob.sizeBytes)
        throw hostileArchiveFault(`contains ${file.name}, whose size does not match the manifest`);
      storedDigests.push(blob.digest);
      await store.putBlob(file.content, options.signal, blob);
      sizeBytes += blob.sizeBytes;
    }
    const hasTrees = [first, ...members].some(({ read }) => listTrees(read).length > 0);
    const extents = new Map<string, FileExtent>();
    for await (const { name, content, ...extent } of files) {
      const path = hasTrees && extents.size < MAX_REPOSITORY_FILES ? REPOSITORY_FILE.exec(name)?.[1] : undefined;
      if (path === undefined) throw hostileArchiveFault(`contains ${name}, which none of its manifests references`);
      extents.set(path, extent);
      sizeBytes += extent.sizeBytes;
      for await (const _ of content);
    }
    // Store the members first, so that a group never references a missing archive.
    for (const { read, bytes, signature } of [...members, first]) {
      const copied = await importTrees(store, read, extents, options);
      await store.putManifest(bytes, signature).finally(() => copied?.release());
    }
    return {
      kind: first.read.kind,
      id: first.read.id,
      archives: first.read.kind === 'group' ? members.map(({ read }) => read.id) : [first.read.id],
      blobs: blobs.size,
      sizeBytes,
    };
  } catch (error) {
    // Remove the blobs that are now unreferenced. A failed cleanup must not hide the original error.
    if (storedDigests.length > 0)
      await store
        .release(storedDigests)
        .then(() => store.collect())
        .catch(() => {});
    throw error;
  } finally {
    // Do not await this: the source may hang, and its result no longer matters.
    files.return(undefined).catch(() => {});
  }
}

/**
 * Copies an archive's restic snapshots from the imported file into the store's repositories. restic copies only what
 * the tree IDs in the signed manifest lead to, and checks each piece against its digest.
 */
async function importTrees(
  { repositories }: ArchiveStore,
  parsed: ParsedArchive | ParsedGroup,
  extents: ReadonlyMap<string, FileExtent>,
  { readRange, onBytes, signal = new AbortController().signal }: ArchiveImportOptions,
): Promise<CopiedSnapshots | null> {
  const trees = listTrees(parsed);
  if (parsed.kind === 'group' || trees.length === 0) return null;
  if (!repositories || !readRange) refuseSnapshots();
  const source = await openExportedSnapshots(extents, readRange, trees, signal);
  return await repositories.copyFrom(trees, { source, stack: parsed.manifest.stack, repair: true, signal, onBytes });
}

async function readManifests(
  files: AsyncIterator<EnvelopeFile>,
  options: ArchiveImportOptions,
): Promise<{ readonly first: SignedManifest; readonly members: readonly SignedManifest[] }> {
  const file = await nextFile(files);
  if (file.name !== 'manifest.json' && file.name !== 'group.json')
    throw new Fault('ARCHIVE_INVALID', `not a Windlass archive: its first entry is ${file.name}`);
  const kind = file.name === 'group.json' ? 'group' : 'archive';
  const first = await readSignedManifest(file, files, options);
  if (first.read.kind !== kind)
    throw hostileArchiveFault(`contains a manifest of kind ${first.read.kind} under the name ${file.name}`);
  const members: SignedManifest[] = [];
  let totalBytes = first.bytes.length;
  for (const { stack, archive } of first.read.kind === 'group' ? first.read.manifest.members : []) {
    const next = await nextFile(files);
    if (next.name !== `archives/${archive}.json`)
      throw hostileArchiveFault(`contains ${next.name} where the manifest of ${archive} is expected`);
    const member = await readSignedManifest(next, files, options);
    if (member.read.id !== archive)
      throw new Fault('ARCHIVE_DAMAGED', `the manifest of archive ${archive} does not match its ID`, {
        data: { archive },
      });
    if (member.read.kind !== 'archive' || member.read.manifest.stack !== stack)
      throw hostileArchiveFault(`lists a member for stack ${stack} that belongs to another stack`);
    totalBytes += member.bytes.length;
    if (totalBytes > MAX_MANIFESTS_BYTES)
      throw hostileArchiveFault(`has more than ${MAX_MANIFESTS_BYTES} bytes of manifests`);
    members.push(member);
  }
  return { first, members };
}

async function readSignedManifest(
  file: EnvelopeFile,
  files: AsyncIterator<EnvelopeFile>,
  options: ArchiveImportOptions,
): Promise<SignedManifest> {
  const bytes = await readSmallFile(file, MAX_MANIFEST_BYTES);
  const read = readManifest(bytes);
  const signatureName = file.name.replace(/\.json$/, '.sig');
  const next = await nextFile(files);
  if (next.name !== signatureName)
    throw hostileArchiveFault(`contains ${next.name} where ${signatureName} is expected`);
  const signature = Buffer.from(await readSmallFile(next, MAX_SIGNATURE_BYTES)).toString('utf8');
  options.check?.(bytes, signature);
  return { read, bytes, signature };
}

async function nextFile(files: AsyncIterator<EnvelopeFile>): Promise<EnvelopeFile> {
  const step = await files.next();
  if (step.done)
    throw new Fault('ARCHIVE_INVALID', 'the archive is incomplete: a file that its manifest references is missing');
  return step.value;
}

async function readSmallFile(file: EnvelopeFile, maxBytes: number): Promise<Uint8Array> {
  if (file.sizeBytes > maxBytes)
    throw hostileArchiveFault(`contains ${file.name} with ${file.sizeBytes} bytes; the limit is ${maxBytes}`);
  return Buffer.concat(await Array.fromAsync(file.content));
}

function indexBlobs(blobs: Map<string, BlobRef>, parsed: ParsedArchive | ParsedGroup): void {
  for (const blob of listPlainBlobs(parsed)) {
    const known = blobs.get(blob.digest);
    if (known !== undefined && known.sizeBytes !== blob.sizeBytes)
      throw hostileArchiveFault(`declares two different sizes for blob ${blob.digest}`);
    blobs.set(blob.digest, blob);
  }
}
