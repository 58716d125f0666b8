// Reads the merge of a pull request that only bumps images. The result needs nothing of the pull requests' mirror, so a
// rehearsal can read no other unmerged file, and the mirror can be cleared while it runs.
import { ignoreCodes } from '../../core/fault.ts';
import { isEnvFile } from '../../core/preview/env-bump.ts';
import { type ChangedFile, isImageBump } from '../../core/preview/image-bump.ts';
import { MAX_TEXT_BYTES } from '../../core/spec/yaml.ts';
import { READ_ONLY_METHODS, type Source } from '../../ports/source.ts';
import { mergeInMemory } from '../preview/merged-source.ts';
import { confirmEnvBump } from './confirm-env-bump.ts';
import type { SectionInput } from './section.ts';

const MAX_FILES = 200;
const MAX_TOTAL_BYTES = 4 * 1024 * 1024;

export interface Bump {
  /** The commit that merging the pull request would create. It exists only in `source`. */
  readonly commit: string;
  readonly source: Source;
  /** The files that differ from the accepted commit. */
  readonly paths: readonly string[];
}

/** Returns null if the merge changes anything but image versions, or has a conflict. */
export async function readBump(input: SectionInput): Promise<Bump | null> {
  if (input.changedPaths.length > MAX_FILES) return null;
  return readMerge(input).catch(ignoreCodes('NOT_PREVIEWED', 'GIT_TOO_LARGE'));
}

async function readMerge(input: SectionInput): Promise<Bump | null> {
  const accepted = input.snapshot.listing.own ?? input.snapshot.listing;
  const tracked = input.ctx.deps.source;
  const { commit, source: merged } = await mergeInMemory({ ...input, target: accepted });
  const listing = await merged.list(commit);
  if (listing.entries.length !== accepted.entries.length) return null;
  const originals = new Map(accepted.entries.map((entry) => [entry.path, entry]));
  const blobs = new Map<string, Uint8Array>();
  const files: ChangedFile[] = [];
  let totalBytes = 0;
  for (const { path, mode, oid } of listing.entries) {
    const original = originals.get(path);
    if (original?.oid === oid && original.mode === mode) continue;
    // The ID of a submodule is not that of a blob.
    if (!original || original.mode === '160000' || mode === '160000') return null;
    const bytes = await merged.blob(oid, MAX_TEXT_BYTES);
    totalBytes += bytes.length;
    if (totalBytes > MAX_TOTAL_BYTES) return null;
    blobs.set(oid, bytes);
    const before = { mode: original.mode, text: toText(await tracked.blob(original.oid, MAX_TEXT_BYTES)) };
    files.push({ path, before, after: { mode, text: toText(bytes) } });
  }
  const envFiles = files.filter(({ path }) => isEnvFile(path));
  if (!isImageBump(files.filter((file) => !envFiles.includes(file)))) return null;
  const facts = { ...(await merged.commit(commit)), parents: [accepted.commit] };
  const toTracked = (id: string): string => (id === commit ? accepted.commit : id);
  const source: Source = {
    ...READ_ONLY_METHODS,
    spec: tracked.spec,
    tip: () => tracked.tip(),
    tags: () => tracked.tags(),
    object: (oid) => tracked.object(oid),
    commit: async (id) => (id === commit ? facts : tracked.commit(id)),
    list: async (id) => (id === commit ? listing : tracked.list(id)),
    submodule: async (pin) => tracked.submodule(pin),
    blob: async (oid, maxBytes) => blobs.get(oid) ?? tracked.blob(oid, maxBytes),
    descends: async (id, ancestor) => (ancestor === commit ? id === commit : tracked.descends(toTracked(id), ancestor)),
    commitsSince: (tip, without, limit) => tracked.commitsSince(toTracked(tip), without, limit),
    history: (id, folder) => tracked.history(toTracked(id), folder),
  };
  if (envFiles.length > 0 && !(await confirmEnvBump(input, envFiles, { commit, source }))) return null;
  return { commit, source, paths: files.map(({ path }) => path) };
}

const toText = (bytes: Uint8Array): string => Buffer.from(bytes).toString('latin1');
