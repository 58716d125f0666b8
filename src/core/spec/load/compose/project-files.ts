// Collects the repository entries of one Compose project: its folder, and what it references elsewhere.
import { isWithin } from '../../../paths.ts';
import type { TreeEntry } from '../../../state/listing.ts';
import type { Diagnostic, Place } from '../../diagnostic.ts';
import type { Query, Text, UnusableEntry } from '../../loaded.ts';
import { basename, dirname } from '../../repository-path.ts';
import { inspectTreeEntries } from '../../validate/unsafe-entries.ts';
import { type Reading, readText } from '../batch-reads.ts';
import { wholeFile } from '../diagnostics.ts';
import { followLinks, MAX_LINKS } from '../links.ts';
import type { Tree } from '../tree.ts';

type Failure = Extract<Text, { refused: 'failed' }>;

export class ProjectFiles {
  readonly tree: Tree;
  readonly folder: string;
  readonly diagnostics: Diagnostic[] = [];
  /**
   * `outside` maps the paths used outside the project's folder to their git identity, and `answers` maps the loader's
   * queries to their answers. A cached project is valid while neither has changed.
   */
  readonly outside = new Map<string, string>();
  readonly answers = new Map<Query, Text>();
  /** The real paths of the tracked files that were read. */
  readonly readPaths = new Set<string>();
  readonly hasOverlay: boolean;
  /** Whether the overlay is on the stack's node. Untracked files then read as missing until the stack is resolved. */
  readonly isOverlayOnNode: boolean;
  /** Paths outside the folder that belong to the project, with the reference that leads there. */
  readonly #added = new Map<string, Place>();
  #skipsCovered = false;

  constructor(tree: Tree, folder: string, hasOverlay: boolean, isOverlayOnNode = false) {
    this.tree = tree;
    this.folder = folder;
    this.hasOverlay = hasOverlay || isOverlayOnNode;
    this.isOverlayOnNode = isOverlayOnNode;
  }

  *ask(query: Query): Reading<Text> {
    const answer = yield* readText(query);
    this.answers.set(query, answer);
    return answer;
  }

  /** Makes `path` part of the project. Returns false if git does not track it. */
  add(path: string, from: Place): boolean {
    const identity = this.tree.identity(path);
    if (isWithin(path, this.folder)) return identity !== '';
    this.outside.set(path, identity);
    if (identity === '') {
      // A missing parent folder may come back as a link or a submodule.
      for (let parent = dirname(path); parent !== '' && !this.tree.hasFolder(parent); parent = dirname(parent))
        this.outside.set(parent, this.tree.identity(parent));
      return false;
    }
    const isCovered = this.#skipsCovered && [...this.#added.keys()].some((added) => isWithin(path, added));
    if (!isCovered && !this.#added.has(path)) this.#added.set(path, this.#findOrigin(from));
    return true;
  }

  /** From now on, paths inside an added folder are not listed again. The list is hashed into `sourceDigest`, which must stay stable. */
  skipCoveredPaths(): void {
    this.#skipsCovered = true;
  }

  /** Adds `path` and the links on the way to it. Returns the real path. */
  *addThroughLinks(path: string, from: Place): Reading<string | null> {
    const real = yield* followLinks(this.tree, path, (link) => this.add(link, from));
    if (real !== null) this.add(real, from);
    return real;
  }

  /** Adds and reads a file. A file that git does not track is read from the host. */
  *read(path: string, from: Place): Reading<{ readonly text: Text; readonly isTracked: boolean }> {
    if (path.startsWith('/')) return { text: yield* this.ask({ kind: 'host-file', path }), isTracked: false };
    const real = yield* this.addThroughLinks(path, from);
    const failure = real === null ? yield* this.#findSubmoduleFailure(path) : null;
    if (failure) return { text: failure, isTracked: true };
    if (real === null || this.tree.hasFolder(real)) return { text: { refused: 'not-a-file' }, isTracked: true };
    if (!this.tree.entry(real)) {
      const text: Text =
        this.hasOverlay && !this.isOverlayOnNode
          ? yield* this.ask({ kind: 'host-file', path: real })
          : { refused: 'missing' };
      return { text, isTracked: false };
    }
    this.readPaths.add(real);
    const text = yield* readText(real);
    if (typeof text === 'string' || text.refused !== 'not-utf8') return { text, isTracked: true };
    return { text: yield* readText({ kind: 'lenient-text', path: real }), isTracked: true };
  }

  /** Lists all entries, with the targets of links, and sets aside those that cannot be written to disk. */
  *collect(): Reading<{ entries: TreeEntry[]; unusable: UnusableEntry[]; identities: string[] }> {
    const { tree, folder } = this;
    const entries = new Map<string, TreeEntry>();
    const unusable: UnusableEntry[] = [];
    const links: { link: string; target: string }[] = [];
    this.#skipsCovered = false;
    let pending = [folder, ...this.#added.keys()];
    for (let round = 0; round <= MAX_LINKS && pending.length > 0; round++) {
      const found = new Set(pending.flatMap((path) => tree.entry(path) ?? tree.below(path)));
      const fresh = [...found].filter(({ path }) => !entries.has(path));
      for (const entry of fresh) entries.set(entry.path, entry);
      const inspected = yield* inspectTreeEntries(fresh);
      for (const { path, diagnostic } of inspected.unusable) {
        const failure = yield* this.#askForSubmodule(path);
        const reason = failure && { code: failure.code, summary: failure.message, help: failure.help ?? '' };
        unusable.push({ path, diagnostic: this.#placeAtReference({ ...diagnostic, ...reason }) });
      }
      pending = [];
      for (const { link, target } of inspected.targets) {
        links.push({ link, target });
        // The target may lie behind a linked folder, which has to be written too.
        const known = this.#added.size;
        yield* this.addThroughLinks(target, wholeFile(link));
        if (this.#added.size > known) pending.push(...[...this.#added.keys()].slice(known));
      }
    }
    const omitted = new Set(unusable.map(({ path }) => path));
    const isOmitted = (path: string): boolean => path !== '' && (omitted.has(path) || isOmitted(dirname(path)));
    return {
      entries: [...entries.values()]
        .filter(({ path }) => omitted.size === 0 || !isOmitted(path))
        .sort((a, b) => (a.path < b.path ? -1 : 1)),
      unusable: withLinkedPaths(unusable, links),
      identities: [
        `own ${folder} ${tree.identity(folder)}`,
        ...[...this.#added.keys()].sort().map((path) => `${path} ${tree.identity(path)}`),
      ],
    };
  }

  /** The commits of the submodules that hold any of the entries. */
  listPins(entries: readonly TreeEntry[]): Record<string, string> | undefined {
    const pins = [...(this.tree.listing.pins ?? [])].filter(([root]) =>
      entries.some(({ path }) => isWithin(path, root)),
    );
    for (const [root] of pins) this.outside.set(root, this.tree.identity(root));
    return pins.length > 0 ? Object.fromEntries(pins) : undefined;
  }

  /** If `path` is a submodule, asks for it to be fetched. Returns the failure, or null. */
  *#askForSubmodule(path: string): Reading<Failure | null> {
    const answer = this.tree.entry(path)?.mode === '160000' ? yield* this.ask({ kind: 'submodule', path }) : '';
    return typeof answer !== 'string' && answer.refused === 'failed' ? answer : null;
  }

  /** Why a file in a submodule cannot be read. */
  *#findSubmoduleFailure(path: string): Reading<Failure | null> {
    const passed: string[] = [];
    yield* followLinks(this.tree, path, (link) => passed.push(link));
    const failure = yield* this.#askForSubmodule(passed.at(-1) ?? '');
    if (basename(path) !== '.env') return failure;
    // A `.env` inside a submodule is not reported, because the Compose file beside it has the same failure. A link into
    // a submodule that is not permitted only gets a warning.
    return passed.length === 1 || failure?.code === 'TREE_REFUSED' ? null : failure;
  }

  /** For a place outside the project's folder, returns the reference inside the folder that leads there. */
  #findOrigin(place: Place): Place {
    if (isWithin(place.file, this.folder)) return place;
    for (const [path, origin] of this.#added) if (isWithin(place.file, path)) return origin;
    return place;
  }

  /** A problem outside the folder is reported at the reference, where the stack's owner can fix it. */
  #placeAtReference(diagnostic: Diagnostic): Diagnostic {
    if (!diagnostic.place) return diagnostic;
    const place = this.#findOrigin(diagnostic.place);
    if (place.file === diagnostic.place.file) return diagnostic;
    return { ...diagnostic, detail: `${place.file} leads there; ${diagnostic.detail}`, place };
  }
}

/** Limits the paths that `withLinkedPaths` lists, because a link to a parent folder gives an entry endless paths. */
const MAX_UNUSABLE_PATHS = 1_000;

/** Adds the other paths under which links make the entries reachable. */
function withLinkedPaths(
  unusable: readonly UnusableEntry[],
  links: readonly { link: string; target: string }[],
): UnusableEntry[] {
  const byPath = new Map(unusable.map((entry) => [entry.path, entry]));
  for (const { path, diagnostic } of byPath.values()) {
    if (byPath.size >= MAX_UNUSABLE_PATHS) break;
    for (const { link, target } of links) {
      if (isWithin(path, link) || !(isWithin(target, path) || isWithin(path, target))) continue;
      const alias = target === '' ? `${link}/${path}` : link + path.slice(target.length);
      if (!byPath.has(alias)) byPath.set(alias, { path: alias, diagnostic });
    }
  }
  return [...byPath.values()];
}
