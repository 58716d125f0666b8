// The tracked files of one revision as the engine and the builder find them: by absolute path, and through links.
import { posix } from 'node:path';
import { digestContent } from '../../../core/render/content-digests.ts';
import { parseDockerignore } from '../../../core/render/mounts/dockerignore.ts';
import type { ProjectContext } from '../../../core/render/project-context.ts';
import { dirname } from '../../../core/spec/repository-path.ts';
import { pathWithin } from '../../stack-paths.ts';
import type { TrackedFiles } from '../inputs/tracked-files.ts';

/**
 * Limits the work of applying a .dockerignore file, which is estimated as its size times the length of all paths. Above
 * the limit, no file is treated as ignored.
 */
const MAX_IGNORE_STEPS = 500_000_000;

export class RevisionFiles {
  readonly context: ProjectContext;
  readonly #tracked: TrackedFiles;

  constructor(context: ProjectContext, tracked: TrackedFiles) {
    this.context = context;
    this.#tracked = tracked;
  }

  /** Returns the real path. `written` is spelled as in Compose's output, with `$` doubled. */
  async locate(written: string): Promise<string> {
    const { treeDir } = this.context;
    const path = written.replaceAll('$$', '$');
    const inTree = pathWithin(treeDir, path);
    const real = inTree === null ? null : await this.#tracked.followLinks(inTree);
    return real === null || (real === inTree && path === written) ? written : posix.join(treeDir, real);
  }

  /** Null if Windlass does not track the content. */
  async digest(written: string): Promise<string | null> {
    return digestContent(this.context, await this.locate(written));
  }

  async readText(written: string): Promise<string | null> {
    const path = pathWithin(this.context.treeDir, await this.locate(written));
    const entry = path === null ? undefined : this.#tracked.get(path);
    return entry ? this.#tracked.readText(entry.oid) : null;
  }

  /** The ignore file of a Dockerfile replaces that of the context. */
  async readDockerignore(context: string, dockerfile?: string): Promise<string> {
    const own = dockerfile === undefined ? null : await this.readText(`${dockerfile}.dockerignore`);
    return own ?? (await this.readText(`${context}/.dockerignore`)) ?? '';
  }

  /**
   * Digests what the builder receives of a context. `includes` tells whether the builder receives a file, given its
   * path with links resolved.
   */
  async digestContext(
    written: string,
    dockerfile?: string,
  ): Promise<{ digest: string; includes(path: string): boolean }> {
    const real = await this.locate(written);
    const root = pathWithin(this.context.treeDir, real);
    if (root === null) return { digest: '', includes: () => false };
    const all = this.#tracked.list(root);
    const dockerignore = await this.readDockerignore(written, dockerfile);
    const steps = dockerignore.length * all.reduce((sum, { path }) => sum + path.length - root.length, 0);
    const test = parseDockerignore(steps > MAX_IGNORE_STEPS ? '' : dockerignore);
    const isIgnored = (path: string): boolean => test(root === '' ? path : path.slice(root.length + 1));
    const { sent = [], ignored = [] } = Object.groupBy(all, ({ path }) => (isIgnored(path) ? 'ignored' : 'sent'));
    // A folder whose files are all ignored still arrives, empty.
    const filled = listFolders(sent, root);
    const empty = [...listFolders(ignored, root)].filter((folder) => !filled.has(folder) && !isIgnored(folder));
    const files = [...sent, ...empty.map((path) => ({ path, mode: '100644' as const, oid: '' }))];
    return {
      digest: digestContent({ ...this.context, files }, real) ?? '',
      includes: (path) => sent.some((entry) => entry.path === pathWithin(this.context.treeDir, path)),
    };
  }
}

/** The folders below `root` that lead to the files. */
function listFolders(files: readonly { readonly path: string }[], root: string): ReadonlySet<string> {
  const folders = new Set<string>();
  for (const { path } of files)
    for (let folder = dirname(path); folder.length > root.length && !folders.has(folder); folder = dirname(folder))
      folders.add(folder);
  return folders;
}
