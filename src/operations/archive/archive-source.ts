// Wraps a git source so that it also serves synthetic commits, which are built from an archive and do not exist in git.
// Restored stacks then use the same code as stacks in git.

import { Fault } from '../../core/fault.ts';
import type { Generation, Variant } from '../../core/render/variant.ts';
import type { Listing, TreeEntry } from '../../core/state/listing.ts';
import type { ArchiveStore } from '../../ports/archive-store.ts';
import type { CommitFacts, ListedTag, SelectTags, SignedObject, Source, SubmodulePin } from '../../ports/source.ts';
import type { SyntheticCommit, SyntheticFile } from '../../state/records/synthetic-commit.ts';
import type { Dependencies } from '../dependencies.ts';
import { PackReader } from './packed-files.ts';
import { readArchiveBlob } from './read-archive.ts';
import { openContent } from './sealed-content.ts';
import { computeBlobOid, computeSyntheticId, sha1 } from './synthetic-commit.ts';

const MAX_KEPT_BYTES = 2 * 1024 * 1024;

export class ArchiveSource implements Source {
  readonly #upstream: Source;
  readonly #readBlob: Source['blob'];
  readonly #deps: Dependencies;
  readonly #archives: ArchiveStore;
  readonly #packs: PackReader;
  readonly #planned = new Map<
    string,
    { readonly synthetic: SyntheticCommit; readonly generation: Generation | null }
  >();
  readonly #byOid = new Map<string, SyntheticFile>();
  readonly #cache = new Map<string, SyntheticCommit>();

  /**
   * A file is looked up with `readBlob` before any archive is read. By default, `readBlob` reads the upstream source.
   */
  constructor(deps: Dependencies, archives: ArchiveStore, readBlob?: Source['blob']) {
    this.#readBlob = readBlob ?? ((oid, maxBytes) => deps.source.blob(oid, maxBytes));
    this.#deps = deps;
    this.#upstream = deps.source;
    this.#archives = archives;
    this.#packs = new PackReader(archives);
  }

  /**
   * Registers a synthetic commit in memory only, for planning, and returns its ID. `generation` names the volumes and
   * folders that the commit's stack would use for its data.
   */
  addPlannedCommit(synthetic: SyntheticCommit, generation: Generation | null): string {
    const commit = computeSyntheticId(synthetic);
    this.#planned.set(commit, { synthetic, generation });
    return commit;
  }

  get spec() {
    return this.#upstream.spec;
  }

  fetch(signal?: AbortSignal): Promise<string> {
    return this.#upstream.fetch(signal);
  }

  tip(): Promise<string | null> {
    return this.#upstream.tip();
  }

  async listUncommitted(): Promise<readonly string[]> {
    return await this.#upstream.listUncommitted();
  }

  async exportTo(folder: string, commit: string): Promise<void> {
    await this.#upstream.exportTo(folder, commit);
  }

  async commit(id: string): Promise<CommitFacts> {
    const synthetic = this.#findSynthetic(id);
    if (!synthetic) return this.#upstream.commit(id);
    const { subject, madeAtMs: committedAtMs } = synthetic;
    return { id, tree: sha1(`tree ${id}`), parents: [], subject, author: '', committedAtMs };
  }

  async descends(descendant: string, ancestor: string): Promise<boolean> {
    if (this.#findSynthetic(descendant) || this.#findSynthetic(ancestor)) return descendant === ancestor;
    return this.#upstream.descends(descendant, ancestor);
  }

  async list(commit: string): Promise<Listing> {
    const synthetic = this.#findSynthetic(commit);
    return synthetic ? buildListing(commit, synthetic.files) : this.#upstream.list(commit);
  }

  async submodule(pin: SubmodulePin, waitMs?: number): Promise<Listing | null> {
    return this.#upstream.submodule(pin, waitMs);
  }

  async blob(oid: string, maxBytes: number): Promise<Uint8Array> {
    try {
      return await this.#readBlob(oid, maxBytes);
    } catch (error) {
      if (!this.#byOid.has(oid)) this.#indexFiles();
      const file = this.#byOid.get(oid);
      if (!file) throw error;
      return this.#readArchived(file, maxBytes);
    }
  }

  async #readArchived(file: SyntheticFile, maxBytes: number): Promise<Uint8Array> {
    const { path, oid } = file;
    const tooLarge = (size: number) =>
      new Fault('GIT_TOO_LARGE', `the archived file ${path} is too large: ${size} bytes`);
    if (file.text !== undefined) {
      const bytes = Buffer.from(file.text);
      if (bytes.length > maxBytes) throw tooLarge(bytes.length);
      return bytes;
    }
    const damaged = () => new Fault('ARCHIVE_DAMAGED', `the archived file ${path} does not match its digest`);
    if (file.isPacked) {
      const bytes = await this.#packs.read(file.blob!, oid);
      if (bytes === null) throw damaged();
      if (bytes.length > maxBytes) throw tooLarge(bytes.length);
      return bytes;
    }
    const { digest, sizeBytes } = file.blob!;
    if (!file.sealed && sizeBytes > maxBytes) throw tooLarge(sizeBytes);
    const kept = this.#deps.state.archive.restoredBlobs.get(digest);
    const stored =
      kept === null ? await readArchiveBlob(this.#archives, digest, sizeBytes) : Buffer.from(kept, 'base64');
    const bytes = file.sealed ? (await openContent(this.#deps, path, stored)).bytes : stored;
    if (bytes.length > maxBytes) throw tooLarge(bytes.length);
    if (computeBlobOid(bytes) !== oid) throw damaged();
    return bytes;
  }

  streamBlobs(oids: readonly string[], maxBytes: number): AsyncGenerator<Uint8Array> | null {
    return this.#upstream.streamBlobs(oids, maxBytes);
  }

  object(oid: string): Promise<SignedObject> {
    return this.#upstream.object(oid);
  }

  commitsSince(tip: string, without: string | null, limit: number): Promise<readonly string[]> {
    return this.#upstream.commitsSince(tip, without, limit);
  }

  history(commit: string, folder: string): ReturnType<Source['history']> {
    return this.#upstream.history(commit, folder);
  }

  tags(): Promise<readonly ListedTag[]> {
    return this.#upstream.tags();
  }

  dropDeletedTags(select: SelectTags, signal: AbortSignal): Promise<void> {
    return this.#upstream.dropDeletedTags(select, signal);
  }

  /**
   * Keeps a commit readable. For a synthetic commit, which a restore builds from an archive, the files that git lacks
   * are copied into the state, because a deployed stack must outlive its archive.
   */
  async pin(keep: string, commit: string): Promise<void> {
    const synthetic = this.#findSynthetic(commit);
    if (!synthetic) return this.#upstream.pin(keep, commit);
    if (synthetic.isolated || synthetic.enclosed) return;
    const { restoredBlobs } = this.#deps.state.archive;
    const kept = new Set(restoredBlobs.ids());
    for (const { oid, blob, isPacked } of synthetic.files) {
      if (!blob || isPacked || blob.sizeBytes > MAX_KEPT_BYTES || kept.has(blob.digest)) continue;
      if (await this.#readBlob(oid, MAX_KEPT_BYTES).catch(() => null)) continue;
      // A lost archive must not fail the deploy that replaces its revision.
      const bytes = await readArchiveBlob(this.#archives, blob.digest, blob.sizeBytes).catch(() => null);
      if (bytes === null) return;
      restoredBlobs.put(blob.digest, bytes.toString('base64'));
    }
  }

  variant(commit: string): Variant | null {
    const synthetic = this.#findSynthetic(commit);
    if (!synthetic) return this.#upstream.variant(commit);
    const generation = this.#planned.get(commit)?.generation ?? null;
    const { ports, isolated, enclosed } = synthetic;
    return {
      ...(ports ? { ports } : {}),
      ...(isolated ? { isolated } : {}),
      ...(synthetic.isolation ? { isolation: synthetic.isolation } : {}),
      ...(synthetic.takenNames ? { takenNames: synthetic.takenNames } : {}),
      ...(synthetic.only ? { only: synthetic.only } : {}),
      ...(enclosed ? { enclosed } : {}),
      ...(synthetic.imitation ? { imitation: synthetic.imitation } : {}),
      ...(synthetic.rehearsal ? { rehearsal: synthetic.rehearsal } : {}),
      ...(synthetic.constraints ? { constraints: synthetic.constraints } : {}),
      ...(synthetic.private ? { private: synthetic.private } : {}),
      ...(generation ? { generation } : {}),
    };
  }

  close(): Promise<void> {
    return this.#upstream.close();
  }

  #findSynthetic(commit: string): SyntheticCommit | null {
    const planned = this.#planned.get(commit)?.synthetic;
    if (planned) return planned;
    const cached = this.#cache.get(commit);
    if (cached) return cached;
    const synthetic = this.#deps.state.archive.syntheticCommits.get(commit);
    if (synthetic) this.#cache.set(commit, synthetic);
    return synthetic;
  }

  /**
   * Indexes the files of all synthetic commits, because the commit of a stack with plugs refers to files in the commits
   * of the stacks that provide them.
   */
  #indexFiles(): void {
    const all = [
      ...[...this.#planned.values()].map(({ synthetic }) => synthetic),
      ...this.#deps.state.archive.syntheticCommits.list(),
    ];
    const files = all.flatMap((commit) => commit.files.filter(({ text, blob }) => text !== undefined || blob));
    // Each archive encrypts the same host file differently. Prefer the version kept in the state, which outlasts the
    // archives.
    const kept = new Set(this.#deps.state.archive.restoredBlobs.ids());
    for (const file of [...files, ...files.filter(({ blob }) => blob && kept.has(blob.digest))])
      this.#byOid.set(file.oid, file);
  }
}

function buildListing(commit: string, files: readonly SyntheticFile[]): Listing {
  const entries: TreeEntry[] = files.map(({ path, mode, oid, sealed, isMounted }) => ({
    path,
    mode,
    oid,
    ...(sealed ? { isSealed: true } : {}),
    ...(isMounted && { isMounted }),
  }));
  entries.sort((a, b) => Buffer.compare(Buffer.from(a.path), Buffer.from(b.path)));
  const entriesByFolder = new Map<string, string[]>([['', []]]);
  for (const { path, mode, oid } of entries) {
    const parts = path.split('/');
    for (let depth = 0; depth < parts.length; depth++) {
      const folder = parts.slice(0, depth).join('/');
      const list = entriesByFolder.get(folder) ?? [];
      list.push(`${mode} ${path.slice(folder === '' ? 0 : folder.length + 1)} ${oid}`);
      entriesByFolder.set(folder, list);
    }
  }
  // These are not real git tree IDs, but they too are equal exactly when the directory contents are equal.
  const trees = new Map([...entriesByFolder].map(([folder, list]) => [folder, sha1(`made tree\n${list.join('\n')}`)]));
  return { commit, entries, trees };
}
