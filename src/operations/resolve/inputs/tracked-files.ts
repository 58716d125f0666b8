// The files that git provides for one stack, and which of them cannot be used.
import { posix } from 'node:path';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { dirname, resolvePath } from '../../../core/spec/repository-path.ts';
import type { TreeEntry } from '../../../core/state/listing.ts';
import type { Source } from '../../../ports/source.ts';
import type { BlobReader } from '../../source/blob-reader.ts';
import { MAX_PROJECT_FILE_BYTES } from '../../stack-paths.ts';
import type { Finding } from '../invalid-stack.ts';

const MAX_LINKS = 16;
const MAX_LFS_POINTER_BYTES = 1024;
const LFS_POINTER =
  /^version https:\/\/(?:git-lfs|hawser)\.github\.com\/spec\/v1\r?\n(?:.+\r?\n)*oid sha256:[0-9a-f]{64}\r?\nsize \d+/;

export class TrackedFiles {
  /** Repository path → the error if the project uses it. Complete once every file has been read. */
  readonly unusable: Map<string, Finding>;
  readonly oversized = new Set<string>();
  /** The paths that Compose is known to read. */
  readonly inputs = new Set<string>();
  readonly #source: Source;
  readonly #files: readonly TreeEntry[];
  readonly #byPath: ReadonlyMap<string, TreeEntry>;
  #byOid: ReadonlyMap<string, readonly TreeEntry[]> | undefined;

  constructor(source: Source, stack: Pick<LoadedStack, 'files' | 'unusable'>) {
    this.#source = source;
    this.#files = stack.files;
    this.#byPath = new Map(stack.files.map((entry) => [entry.path, entry]));
    this.unusable = new Map(stack.unusable?.map(({ path, diagnostic }) => [path, diagnostic]));
  }

  get(path: string): TreeEntry | undefined {
    return this.#byPath.get(path);
  }

  /** The file at `path`, or the files below it. */
  list(path: string): readonly TreeEntry[] {
    return this.#files.filter((entry) => isWithin(entry.path, path));
  }

  /** An oversized blob reads as empty. Like an LFS pointer, it is added to `unusable`. */
  async read(oid: string, reader?: BlobReader): Promise<Uint8Array> {
    try {
      const bytes = await (reader?.read(oid) ?? this.#source.blob(oid, MAX_PROJECT_FILE_BYTES));
      if (bytes.length <= MAX_LFS_POINTER_BYTES && LFS_POINTER.test(new TextDecoder().decode(bytes)))
        this.#markUnusable(oid, 'LFS_POINTER', 'is a Git LFS pointer, and Windlass does not fetch LFS objects');
      return bytes;
    } catch (error) {
      if (!(error instanceof Fault) || error.code !== 'GIT_TOO_LARGE') throw error;
      for (const path of this.#markUnusable(oid, error.code, `is larger than ${MAX_PROJECT_FILE_BYTES / 2 ** 20} MiB`))
        this.oversized.add(path);
      return new Uint8Array();
    }
  }

  async readText(oid: string): Promise<string> {
    return new TextDecoder().decode(await this.read(oid));
  }

  /** Follows tracked links. The result need not be tracked; it is null if the links loop. */
  async followLinks(path: string): Promise<string | null> {
    let current: string | null = path;
    for (let count = 0; current !== null && count <= MAX_LINKS; count++) {
      let prefix: string = current;
      while (prefix !== '' && !this.#byPath.has(prefix)) prefix = dirname(prefix);
      const link = this.#byPath.get(prefix);
      if (link?.mode !== '120000') return current;
      current = resolvePath(dirname(prefix), posix.join(await this.readText(link.oid), current.slice(prefix.length)));
    }
    return null;
  }

  #markUnusable(oid: string, code: string, reason: string): readonly string[] {
    this.#byOid ??= Map.groupBy(this.#files, (entry) => entry.oid);
    const paths = (this.#byOid.get(oid) ?? []).map(({ path }) => path);
    for (const file of paths)
      this.unusable.set(file, {
        code,
        summary: `${file} ${reason}`,
        help: 'remove the file from git and provide it through the overlay, an absolute path or an image',
        place: { file, line: 0, column: 0 },
      });
    return paths;
  }
}
