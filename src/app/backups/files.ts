// Lists the files in an archive, and copies some of them to a folder on this host.

import { basename, join, resolve } from 'node:path';
import {
  type ArchiveRoot,
  createEntrySelector,
  fromByteString,
  listArchiveRoots,
  parseTreePath,
  pathNotFoundFault,
  selectRoots,
  toByteString,
} from '../../core/archive/archive-tree.ts';
import { describeKilledWriters, describeLiveData } from '../../core/archive/partial.ts';
import { normalizeArchivePath } from '../../core/archive/safe-path.ts';
import type { TarEntry, TarEntryType } from '../../core/archive/tar-listing.ts';
import { describeDumpDanger } from '../../core/databases/dump-warning.ts';
import { asFault, Fault, ignoreFault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { ArchiveCatalog } from '../../operations/archive/catalog.ts';
import { listLivePaths } from '../../operations/archive/live-paths.ts';
import { readArchiveBlob, requireArchivedFiles } from '../../operations/archive/read-archive.ts';
import { openContent } from '../../operations/archive/sealed-content.ts';
import type { OperationContext } from '../../operations/context.ts';
import type { Extraction, ExtractionSummary } from '../../ports/archived-files.ts';
import type { Call, StreamCall } from '../call.ts';
import type { StoreInput } from './list.ts';

export interface ArchivePathInput extends StoreInput {
  readonly id: string;
  /** A file or folder in the archive. '' and `.` select all of it. */
  readonly path: string;
}

/**
 * A file in an archive. The type `sealed` means a secret file that is stored encrypted. The manifest records only the
 * path of such a file, so its other fields are null.
 */
export interface ArchivedFile {
  readonly path: string;
  readonly type: TarEntryType | 'sealed';
  readonly sizeBytes: number | null;
  /** In octal. */
  readonly mode: string | null;
  readonly uid: number | null;
  readonly gid: number | null;
  readonly modifiedAtMs: number | null;
  /** The target of a symlink. */
  readonly linkTarget: string | null;
}

export interface ExtractionResult extends ExtractionSummary {
  readonly id: string;
  /** The files or folders that were created in the target folder. */
  readonly paths: readonly string[];
}

async function openSelection({ deps }: OperationContext, input: ArchivePathInput) {
  const catalog = new ArchiveCatalog(deps, input.store);
  const files = requireArchivedFiles(deps);
  const { read } = await catalog.show(await catalog.find(input.id));
  if (read.kind === 'group') {
    const members = read.manifest.members.map(({ stack, archive }) => `${archive.slice(0, 12)} for ${stack}`);
    throw new Fault(
      'USAGE',
      `${read.id.slice(0, 12)} is a group archive; use one of its members: ${members.join(', ')}`,
    );
  }
  const roots = listArchiveRoots(read.manifest);
  const path = parseTreePath(input.path);
  const selected = selectRoots(roots, path);
  const notFound = () => pathNotFoundFault(read.id, path, roots);
  if (selected.length === 0 && path !== '') throw notFound();
  return {
    id: read.id,
    manifest: read.manifest,
    catalog,
    store: catalog.storeToRead,
    files,
    roots,
    path,
    selected,
    notFound,
  };
}

type Selection = Awaited<ReturnType<typeof openSelection>>;

/** Records damage that a read has found, and converts the errors of the file system. */
async function explainFailure({ catalog, id }: Selection, error: unknown, signal: AbortSignal): Promise<Fault> {
  const fault = asFault(
    error,
    (error as NodeJS.ErrnoException).code === 'ENOSPC' ? 'PAYLOAD_NO_SPACE' : 'FILES_FAILED',
  );
  if (fault.code === 'ARCHIVE_DAMAGED' || fault.code === 'PAYLOAD_CORRUPT')
    await catalog.verify(id, signal).catch(ignoreFault);
  return fault;
}

/**
 * Lists the archived files at and below the path. A tar has no index, so each tar that the path selects is read in
 * full.
 */
export async function listArchivedFiles(
  ctx: OperationContext,
  input: ArchivePathInput,
  { signal, onItem }: StreamCall<ArchivedFile>,
): Promise<void> {
  const selection = await openSelection(ctx, input);
  const { store, files, roots, path, selected } = selection;
  let isFound = path === '';
  const report = (found: string, entry: TarEntry | null): void => {
    isFound = true;
    onItem(toArchivedFile(found, entry));
  };
  for (const root of selected) {
    const select = createEntrySelector(roots, root, path);
    const { payload } = root;
    const onEntry = (entry: TarEntry): void => {
      const found = select(normalizeArchivePath(toByteString(entry.path)));
      if (found !== null) report(found, entry);
    };
    if (payload)
      try {
        if (payload.format !== 'restic')
          await files.scan(store.readBlob(payload.blob.digest, signal), payload, onEntry);
        else
          for await (const entries of store.trees.list(payload, toInnerPath(root, path), signal))
            for (const entry of entries) onEntry(entry);
      } catch (error) {
        throw await explainFailure(selection, error, signal);
      }
    else if (select('') !== null) report(root.path, null);
  }
  if (!isFound) throw selection.notFound();
}

/** Returns the selected path within a volume or folder, which is '' if all of it is selected. */
const toInnerPath = (root: ArchiveRoot, path: string): string =>
  isWithin(path, root.path) ? fromByteString(path.slice(root.path.length + 1)) : '';

const toArchivedFile = (path: string, entry: TarEntry | null): ArchivedFile => ({
  path: fromByteString(path),
  type: entry?.type ?? 'sealed',
  sizeBytes: entry?.size ?? null,
  mode: entry?.mode.toString(8).padStart(4, '0') ?? null,
  uid: entry?.uid ?? null,
  gid: entry?.gid ?? null,
  modifiedAtMs: entry && Math.round(Number(entry.mtime) * 1000),
  linkTarget: entry?.type === 'symlink' ? fromByteString(toByteString(entry.linkTarget ?? '')) : null,
});

/** Copies the file or folder into `to` under its own name, as `cp -r` would. After a failure, nothing of it is there. */
export async function extractArchivedFiles(
  ctx: OperationContext,
  input: ArchivePathInput & { readonly to: string },
  call: Call,
): Promise<ExtractionResult> {
  const selection = await openSelection(ctx, input);
  const { id, files, path, selected } = selection;
  const parent = path.slice(0, path.lastIndexOf('/') + 1);
  const toRelative = (found: string): string => found.slice(parent.length).replace(/^\//, '');
  const names = path === '' ? selected.map((root) => toRelative(root.path).split('/')[0]!) : [basename(path)];
  const directory = files.resolvePath(resolve(input.to));
  await assertNotLive(
    ctx,
    selection,
    names.map((name) => join(directory, fromByteString(name))),
    call,
  );
  const payloads = selected.flatMap(({ payload }) => payload ?? []);
  for (const line of [...describeLiveData({ payloads }), ...describeKilledWriters({ payloads })])
    call.note(`warning: ${line}`);
  let extraction: Extraction | undefined;
  try {
    extraction = files.beginExtraction(directory, names);
    for (const root of selected) await addRoot(ctx, selection, root, extraction, toRelative, call.signal);
    const result = extraction.commit();
    if (result.paths.length + result.skipped.length === 0) throw selection.notFound();
    warnAboutDumps(selection, call);
    return { id, ...result };
  } catch (error) {
    throw await explainFailure(selection, error, call.signal);
  } finally {
    extraction?.close();
  }
}

function warnAboutDumps({ id, manifest: { stack, databases = [] }, selected }: Selection, { note }: Call): void {
  for (const { path, payload } of selected) {
    const database = databases.find(({ service }) => payload?.kind === 'dump' && payload.name === service);
    if (database) for (const line of describeDumpDanger(path, database.kind, { id, stack })) note(line);
  }
}

async function addRoot(
  { deps }: OperationContext,
  { store, roots, path }: Selection,
  root: ArchiveRoot,
  extraction: Extraction,
  toRelative: (path: string) => string,
  signal: AbortSignal,
): Promise<void> {
  const select = createEntrySelector(roots, root, path);
  const { payload, sealed } = root;
  const place = (name: string): string | null => {
    const found = select(name);
    return found === null ? null : toRelative(found);
  };
  if (payload?.format === 'restic')
    await extraction.addTree((visitor) => store.trees.scan(payload, toInnerPath(root, path), visitor, signal), place);
  else if (payload) await extraction.addPayload(() => store.readBlob(payload.blob.digest, signal), payload, place);
  else if (select('') !== null) {
    const ciphertext = await readArchiveBlob(store, sealed.blob.digest, sealed.blob.sizeBytes, signal);
    extraction.addSecretFile(
      toRelative(root.path),
      (await openContent(deps, fromByteString(root.path), ciphertext)).bytes,
    );
  }
}

/**
 * Refuses to extract into a path that a stack or Windlass uses, because only a signed request may change the data of a
 * stack.
 */
async function assertNotLive(
  ctx: OperationContext,
  { files, manifest }: Selection,
  targets: readonly string[],
  { signal, note }: Call,
): Promise<void> {
  for (const { path, use } of await listLivePaths(ctx, manifest, signal, note)) {
    const real = files.resolvePath(path);
    const target = targets.find((candidate) => isWithin(candidate, real) || isWithin(real, candidate));
    if (target !== undefined)
      throw new Fault(
        'USAGE',
        `cannot extract to ${target}: it overlaps ${path}, which ${use}; choose another folder with --to`,
      );
  }
}
