// Decides for each tracked file whether to keep it, write it or report a conflict, by comparing three versions:
// the one that Windlass wrote, the one on disk and the one in git. Plans and deploys share this decision.
import { isStrictlyWithin } from '../../core/paths.ts';
import { formatKeptLine, isWrittenByWindlass, type KnownFile, parseLine } from '../../core/state/file-record.ts';
import type { FileConflict, FilesInput, FileToWrite, Written } from '../../ports/files.ts';
import { formatFileRecord, getFileFingerprint, hasKind, hasMode } from './file-fingerprint.ts';
import { ignoreAccessDenied, isAccessDenied, STAGED_FILE_NAME } from './folder-entries.ts';
import type { EntryStats, FolderView, PathState } from './folder-view.ts';
import { findChangedFiles } from './inspect-paths.ts';
import { describeNonFolder } from './open-folder.ts';
import { keepsPermissions } from './permissions.ts';
import { checkPath } from './tree-paths.ts';

export const CHANGED_CONCURRENTLY = 'was created or changed by another process during the deploy';

export interface PlannedWrite {
  readonly action: 'write';
  readonly file: FileToWrite;
  /** The file to replace. The write fails if it changes first, unless `force` is set. */
  readonly existing: EntryStats | null;
  readonly force?: boolean;
  readonly modeOnly?: boolean;
  readonly savesCopy?: boolean;
  /**
   * The path of a folder, link or file that is in the way. It is moved to the folder for saved copies before the write.
   */
  readonly obstacle?: string;
}

export type PlannedFile =
  | PlannedWrite
  | { readonly action: 'keep'; readonly file: FileToWrite; readonly line: string }
  | { readonly action: 'conflict'; readonly file: FileToWrite; readonly obstacle: string; readonly reason: string };

interface PlanInput extends FilesInput {
  readonly view: FolderView;
}

export function planFiles(input: FilesInput, view: FolderView): Promise<readonly PlannedFile[]> {
  const planInput = { ...input, view };
  return view.inspect(input.files, (file, state) => planFile(planInput, file, state));
}

export async function listConflicts(input: FilesInput, view: FolderView): Promise<readonly FileConflict[]> {
  for (const file of input.files) checkPath(file.path);
  return (await planFiles(input, view)).flatMap((planned) =>
    planned.action === 'conflict' ? [{ path: planned.file.path, detail: `${planned.obstacle} ${planned.reason}` }] : [],
  );
}

/**
 * Returns the file records to store after a run that failed halfway. Files that merely matched git already get no new
 * record, so a later run will not delete them.
 */
export function applyChanges(before: Written, changed: ReadonlyMap<string, string | null>): Written {
  const records = { ...before };
  for (const [path, line] of changed)
    if (line === null) delete records[path];
    else records[path] = line;
  return records;
}

async function planFile(input: PlanInput, file: FileToWrite, state: PathState): Promise<PlannedFile> {
  const known = parseLine(input.before[file.path] ?? '');
  const create: PlannedWrite = { action: 'write', file, existing: null };
  const planObstacle = (obstacle: string, reason: string): PlannedFile =>
    known.chosen === file.oid ? { ...create, obstacle } : keepOrConflict(file, known, obstacle, reason);
  switch (state.kind) {
    case 'missing':
      return (await staysDeleted(input, file, known)) ? keep(file, known) : create;
    case 'unreadable':
      return keepOrConflict(file, known, file.path, 'is in a folder that Windlass has no permission to read');
    case 'blocked':
      if (await isRemovable(input, state.obstacle)) return create;
      if (await replacesMountPoint(input, file, known, state.obstacle)) return { ...create, obstacle: state.obstacle };
      return planObstacle(state.obstacle, describeNonFolder(state.isLink));
    case 'present':
      if (!state.stats.isDirectory()) return planExisting(input, file, known, state);
      if (await staysDeleted(input, file, known)) return keep(file, known);
      // The engine creates an empty folder in place of a missing mount source.
      if (await holdsOnlyRemovable(input, file.path, state.location)) return create;
      if (await replacesMountPoint(input, file, known, file.path)) return { ...create, obstacle: file.path };
      return planObstacle(file.path, 'is a non-empty folder, but git has a file at this path');
  }
}

async function planExisting(
  input: PlanInput,
  file: FileToWrite,
  known: KnownFile,
  { stats, location }: Extract<PathState, { kind: 'present' }>,
): Promise<PlannedFile> {
  const force = known.chosen === file.oid || (isWrittenByWindlass(known) && !file.keepsEdits);
  const replace: PlannedWrite = { action: 'write', file, existing: stats, force };
  const oid = known.facts === getFileFingerprint(stats) ? known.oid : await input.view.hash(location, stats);
  if (oid === file.oid && hasKind(stats, file.mode))
    return hasMode(stats, file.mode) || keepsPermissions(file, known.mode)
      ? { action: 'keep', file, line: formatFileRecord(file, stats) }
      : { ...replace, modeOnly: true };
  if ((oid === known.oid && hasKind(stats, known.mode)) || known.pending.includes(oid ?? '')) return replace;
  if (force) return { ...replace, savesCopy: true };
  if (stats.size === 0n && (await replacesMountPoint(input, file, known, file.path)))
    return file.inPlace ? replace : { action: 'write', file, existing: null, obstacle: file.path };
  if (file.keepsEdits && (known.facts !== '' || file.winsConflicts))
    return keepOrConflict(file, known, file.path, 'was changed both on disk and in git since Windlass wrote it');
  if (file.isDeclaration && !file.keepsEdits) return { ...replace, savesCopy: true };
  // Windlass has no record of writing this file. If git knows its content, it is left from an older checkout and can be
  // replaced. Links are excluded, because a link's target is short enough to match by chance.
  if (oid !== null && stats.isFile() && (await input.isKnown?.(oid))) return { ...replace, savesCopy: true };
  return keepOrConflict(
    file,
    known,
    file.path,
    'was not written by Windlass and differs from the file that git now has at this path',
  );
}

const keep = (file: FileToWrite, known: KnownFile): PlannedFile => ({
  action: 'keep',
  file,
  line: formatKeptLine(file, known),
});

/** Whether what the service has at the path stays instead of git's file, without a conflict. */
function keepsServiceVersion(file: FileToWrite, known: KnownFile): boolean {
  const changedInGit = (known.facts === '' && file.isNew) || (known.oid !== '' && known.oid !== file.oid);
  return known.declined.includes(file.oid) || (file.keepsEdits === true && (file.winsConflicts || !changedInGit));
}

const keepOrConflict = (file: FileToWrite, known: KnownFile, obstacle: string, reason: string): PlannedFile =>
  keepsServiceVersion(file, known) ? keep(file, known) : { action: 'conflict', file, obstacle, reason };

/**
 * Whether a file that a service deleted from its mounted folder stays deleted. A new version in git brings the file
 * back, because that destroys nothing.
 */
async function staysDeleted({ view }: PlanInput, file: FileToWrite, known: KnownFile): Promise<boolean> {
  if (file.mountFolder === undefined || known.facts === '' || known.pending.length > 0) return false;
  return known.oid === file.oid && known.chosen !== file.oid && view.exists(file.mountFolder);
}

/**
 * Whether a file that is new to the folder may replace `obstacle`. For a mount inside a mounted folder, the engine
 * creates an empty file or folder there, with its parents, and leaves it behind. Nothing marks such a mount point, so
 * any untracked entry without content counts as one.
 */
async function replacesMountPoint(
  input: PlanInput,
  file: FileToWrite,
  known: KnownFile,
  obstacle: string,
): Promise<boolean> {
  if (known.facts !== '' || keepsServiceVersion(file, known)) return false;
  return (await isWithoutContent(input, obstacle).catch(ignoreAccessDenied)) ?? false;
}

async function isWithoutContent(input: PlanInput, path: string): Promise<boolean> {
  // A service has emptied this file from git, or it is one that git still has.
  if (parseLine(input.before[path] ?? '').facts !== '') return false;
  const [isEmpty = false] = await input.view.inspect([{ path }], async (_item, state) => {
    if (state.kind !== 'present') return false;
    if (!state.stats.isDirectory()) return state.stats.isFile() && state.stats.size === 0n;
    for (const { name } of await input.view.list(state.location))
      if (!(await isWithoutContent(input, `${path}/${name}`))) return false;
    return true;
  });
  return isEmpty;
}

/** Whether the path is an unmodified file of the previous revision. */
async function isRemovable({ view, before }: PlanInput, path: string): Promise<boolean> {
  const line = before[path];
  if (line === undefined || !isWrittenByWindlass(parseLine(line))) return false;
  return (await findChangedFiles(view, { [path]: line })).length === 0;
}

async function holdsOnlyRemovable(input: PlanInput, path: string, location: string): Promise<boolean> {
  try {
    for (const entry of await input.view.list(location)) {
      const child = `${path}/${entry.name}`;
      const removable = entry.isDirectory()
        ? Object.keys(input.before).some((tracked) => isStrictlyWithin(tracked, child)) &&
          (await holdsOnlyRemovable(input, child, `${location}/${entry.name}`))
        : STAGED_FILE_NAME.test(entry.name) || (await isRemovable(input, child));
      if (!removable) return false;
    }
    return true;
  } catch (error) {
    if (isAccessDenied(error)) return false;
    throw error;
  }
}
