// A source in memory: commits are maps of path → text. Object ids are those of git, so that digests are stable.
import { createHash } from 'node:crypto';
import { Fault } from '../../src/core/fault.ts';
import type { Listing, TreeEntry } from '../../src/core/state/listing.ts';
import type { FileChange } from '../../src/ports/clone.ts';
import type { CommitFacts, ListedTag, SignedObject, Source, SourceSpec } from '../../src/ports/source.ts';

const LINK = '\0link:';

/** The content of a pushed file that is a symbolic link. */
export const link = (target: string): string => LINK + target;

type Tree = Readonly<Record<string, string>>;

const hashObject = (kind: string, bytes: Buffer): string =>
  createHash('sha1').update(`${kind} ${bytes.length}\0`).update(bytes).digest('hex');

export class MemorySource implements Source {
  readonly spec: SourceSpec = { name: 'main', url: '/memory', ref: 'main' };
  readonly #blobs = new Map<string, Buffer>();
  readonly #commits = new Map<string, { facts: CommitFacts; listing: Listing }>();
  readonly pins = new Map<string, string>();
  head: string | null = null;
  reachable = true;
  #files: Tree = {};

  /** Commits the files and returns the new tip. A null value deletes a file or folder. */
  push(files: Readonly<Record<string, string | null>>, parents = this.head === null ? [] : [this.head]): string {
    const next: Record<string, string> = { ...this.#files };
    for (const [path, text] of Object.entries(files)) {
      if (text !== null) next[path] = text;
      else
        for (const known of Object.keys(next)) if (known === path || known.startsWith(`${path}/`)) delete next[known];
    }
    this.#files = next;
    const entries: TreeEntry[] = Object.entries(next).map(([path, text]) => {
      const isLink = text.startsWith(LINK);
      const bytes = Buffer.from(isLink ? text.slice(LINK.length) : text);
      const oid = hashObject('blob', bytes);
      this.#blobs.set(oid, bytes);
      return { path, mode: isLink ? '120000' : '100644', oid };
    });
    entries.sort((a, b) => Buffer.compare(Buffer.from(a.path), Buffer.from(b.path)));
    const folders = new Set(['']);
    for (const { path } of entries) {
      const parts = path.split('/');
      for (let depth = 1; depth < parts.length; depth++) folders.add(parts.slice(0, depth).join('/'));
    }
    const trees = new Map<string, string>();
    for (const folder of folders) {
      const below = entries.filter((entry) => folder === '' || entry.path.startsWith(`${folder}/`));
      trees.set(
        folder,
        hashObject('tree', Buffer.from(below.map((entry) => `${entry.path}\0${entry.oid}`).join('\n'))),
      );
    }
    const id = hashObject('commit', Buffer.from(JSON.stringify([trees.get(''), parents, this.#commits.size])));
    const facts = {
      id,
      tree: trees.get('')!,
      parents,
      subject: 'change',
      author: 'Test <test@example.org>',
      committedAtMs: 0,
    };
    this.#commits.set(id, { facts, listing: { commit: id, entries, trees } });
    this.head = id;
    return id;
  }

  async fetch(): Promise<string> {
    if (!this.reachable) throw new Fault('GIT_UNREACHABLE', 'the source does not answer');
    if (this.head === null) throw new Fault('GIT_REF_MISSING', 'there is no commit yet');
    return this.head;
  }

  async tip(): Promise<string | null> {
    return this.head;
  }

  async commit(id: string): Promise<CommitFacts> {
    return this.#get(id).facts;
  }

  async submodule(): Promise<Listing | null> {
    return null;
  }

  streamBlobs(): null {
    return null;
  }

  variant(): null {
    return null;
  }

  async listUncommitted(): Promise<readonly string[]> {
    return [];
  }

  /** This source has no tags. */
  async dropDeletedTags(): Promise<void> {}

  async exportTo(): Promise<void> {
    throw new Fault('USAGE', 'this source is not a git repository that can be copied');
  }

  async descends(descendant: string, ancestor: string): Promise<boolean> {
    const open = [descendant];
    const seen = new Set<string>();
    for (let id = open.pop(); id !== undefined; id = open.pop()) {
      if (id === ancestor) return true;
      if (seen.has(id)) continue;
      seen.add(id);
      open.push(...this.#get(id).facts.parents);
    }
    return false;
  }

  async list(commit: string): Promise<Listing> {
    return this.#get(commit).listing;
  }

  async blob(oid: string, maxBytes: number): Promise<Uint8Array> {
    const bytes = this.#blobs.get(oid);
    if (!bytes) throw new Fault('GIT_OBJECT_MISSING', `there is no object ${oid}`, { data: { oid } });
    if (bytes.length > maxBytes) throw new Fault('GIT_TOO_LARGE', `object ${oid} has ${bytes.length} bytes`);
    return bytes;
  }

  /** Returns an unsigned commit object. */
  async object(oid: string): Promise<SignedObject> {
    const { facts } = this.#get(oid);
    const parents = facts.parents.map((parent) => `parent ${parent}\n`).join('');
    return { oid, type: 'commit', bytes: Buffer.from(`tree ${facts.tree}\n${parents}\n${facts.subject}\n`) };
  }

  async commitsSince(tip: string, without: string | null): Promise<readonly string[]> {
    const seen = new Set([tip]);
    for (const id of seen) if (id !== without) for (const parent of this.#get(id).facts.parents) seen.add(parent);
    if (without !== null) seen.delete(without);
    return [...seen];
  }

  async history(tip: string, folder: string): Promise<readonly FileChange[]> {
    const listFiles = (id: string | null): ReadonlyMap<string, string> =>
      new Map((id === null ? [] : this.#get(id).listing.entries).map(({ path, oid }) => [path, oid]));
    return (await this.commitsSince(tip, null)).flatMap((commit) => {
      const { parents } = this.#get(commit).facts;
      const after = listFiles(commit);
      return (parents.length === 0 ? [null] : parents)
        .map(listFiles)
        .flatMap((before) =>
          [...new Set([...before.keys(), ...after.keys()])]
            .filter((path) => `${path}/`.startsWith(`${folder}/`) && before.get(path) !== after.get(path))
            .map((path) => ({ commit, path, oid: after.get(path) ?? null })),
        );
    });
  }

  async tags(): Promise<readonly ListedTag[]> {
    return [];
  }

  async pin(name: string, commit: string): Promise<void> {
    this.pins.set(name, commit);
  }

  /** Deletes a commit, as garbage collection does after a force push. */
  lose(commit: string): void {
    this.#commits.delete(commit);
  }

  async close(): Promise<void> {}

  #get(id: string): { facts: CommitFacts; listing: Listing } {
    const found = this.#commits.get(id);
    if (!found) throw new Fault('GIT_OBJECT_MISSING', `there is no commit ${id}`, { data: { oid: id } });
    return found;
  }
}
