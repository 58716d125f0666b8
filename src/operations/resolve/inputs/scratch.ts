// The private, short-lived copy of a stack's files in which Compose resolves the project.
import { dirname, join } from 'node:path';
import { checkArchivePath } from '../../../core/archive/safe-path.ts';
import { computeBlobOid } from '../../../core/blob-oid.ts';
import type { FileToWrite } from '../../../ports/files.ts';
import { withBlobReader } from '../../source/blob-reader.ts';
import { filesToWrite, getProjectPath } from '../../stack-paths.ts';
import type { Resolution } from '../resolution.ts';
import { scanFiles } from './file-scan.ts';

/**
 * How many folders deep the repository is nested in the scratch folder. Compose makes every path absolute, so a
 * relative path that leaves the repository ends in one of these folders, where it can be recognized.
 */
const PARENT_FOLDERS = 16;
/** Of a larger stack, only the files that Compose may read are copied. */
const MAX_FULL_COPY_FILES = 256;
const INPUT_NAME = /env[^/]*$|\.ya?ml$/i;

export interface Scratch {
  readonly root: string;
  /** The root of the repository. */
  readonly tree: string;
  /** Compose's project directory. */
  readonly project: string;
  /** Copies the files that were left out. Returns false if there are none. */
  readonly complete: () => Promise<boolean>;
}

export async function fillScratch(resolution: Resolution, root: string): Promise<Scratch> {
  const { deps, stack, staged, tracked, signal } = resolution;
  const tree = join(root, '.up/'.repeat(PARENT_FOLDERS), 'windlass-tree');
  const project = join(tree, getProjectPath(stack));
  const fromGit = filesToWrite(stack).filter(({ path }) => !staged.has(path));
  const isLarge = fromGit.length > MAX_FULL_COPY_FILES;
  if (isLarge) await scanFiles(resolution);
  const { copied: files = [], omitted = [] } = Object.groupBy(fromGit, (file) =>
    isLarge && !isNeeded(resolution, file) ? 'omitted' : 'copied',
  );
  const contents = new Map<string, Uint8Array>();
  for (const [path, bytes] of staged) {
    const oid = computeBlobOid(bytes);
    contents.set(oid, bytes);
    files.push({ path, mode: '100644', oid });
  }
  const copy = (files: readonly FileToWrite[]) =>
    withBlobReader(deps.source, (reader) =>
      deps.files.materialize({
        directory: tree,
        files,
        before: {},
        read: async (oid) => contents.get(oid) ?? tracked.read(oid, reader),
        readAhead: (oids) => reader.readAhead(oids.filter((oid) => !contents.has(oid))),
        ...(signal ? { signal } : {}),
      }),
    );
  await copy(files);
  // An app without files of its own has no folder in the repository.
  await deps.files.ensureFolder(project);
  if (tracked.oversized.size > 0)
    resolution.desiredFields = { ...resolution.desiredFields, omittedFiles: [...tracked.oversized] };
  const complete = async (): Promise<boolean> => {
    if (omitted.length === 0) return false;
    await copy(omitted.splice(0));
    return true;
  };
  return { root, tree, project, complete };
}

/**
 * Whether a file of a large stack must be copied for Compose. Compose reports a missing file unless it is an optional
 * env file, so names like those of env and YAML files are copied even if no reference to them was found. Links and odd
 * paths are copied because the unsafe ones are rejected during copying.
 */
const isNeeded = ({ tracked }: Resolution, { path, mode }: FileToWrite): boolean =>
  tracked.inputs.has(path) ||
  INPUT_NAME.test(path) ||
  mode === '120000' ||
  !path.isWellFormed() ||
  checkArchivePath(path) !== null;

/** Replaces the scratch copy with `treeDir` in Compose's output. A path that leaves the repository becomes `treeDir/../path`. */
export function replaceScratch(text: string, scratch: Scratch, treeDir: string): string {
  let result = text;
  for (let from = scratch.tree, to = treeDir; from.startsWith(scratch.root); from = dirname(from), to += '/..')
    result = result.replaceAll(from, () => to);
  return result;
}
