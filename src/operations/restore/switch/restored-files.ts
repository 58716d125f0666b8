// Updates what Windlass knows about the files in the folders that a restore has replaced.
import { join } from 'node:path';
import type { Manifest } from '../../../core/archive/manifest.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { formatUnownedLine } from '../../../core/state/file-record.ts';
import { getNodeName } from '../../../core/state/stack-id.ts';
import type { Written } from '../../../ports/files.ts';
import type { SwitchTarget } from '../../../state/records/data-switch.ts';
import type { RestorePlan } from '../../../state/records/restore-plan.ts';
import type { Dependencies } from '../../dependencies.ts';
import { readPins } from '../../overlay/pins.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { findFolderPayload } from '../plan/archived-paths.ts';
import { isExcludedPath } from './excluded-paths.ts';

/**
 * Returns records for the tracked files that a service had deleted before the backup. Without one, the deploy would
 * write such a file again, such as an installer that removes itself.
 */
export async function listDeletedFiles(
  { files, settings }: Dependencies,
  plan: RestorePlan,
  manifest: Manifest,
  isSwitched: (path: string) => boolean,
): Promise<Written> {
  // An older archive does not record which paths it left out.
  if (manifest.version < 4) return {};
  const tree = getTreeDir(settings.stateDir, plan.target);
  const records: Record<string, string> = {};
  for (const folder of plan.folders) {
    const { exclude = [] } = findFolderPayload(manifest, folder);
    for (const file of listArchivedFiles(plan)) {
      if (!isStrictlyWithin(file.path, folder.path) || !isSwitched(file.path)) continue;
      if (isExcludedPath(exclude, file.path.slice(folder.path.length + 1))) continue;
      // The deploy decides about a file that cannot be checked.
      if (!(await files.exists(join(tree, file.path)).catch(() => true))) records[file.path] = formatUnownedLine(file);
    }
  }
  return records;
}

/**
 * Lists the files of the restore's commit that come from the archive. The commit's other files come from the host,
 * belong to the stacks that provide a plug, or were generated for the restore.
 */
const listArchivedFiles = ({ made }: RestorePlan) => made.files.filter(({ blob, sealed }) => blob && !sealed);

const isRestored = ({ folders }: RestorePlan, path: string): boolean =>
  folders.some((folder) => isWithin(path, folder.path));

/**
 * Forgets the recorded inodes of the overlay folders that the restore replaced. Such a folder has a new inode, so if it
 * is empty, it would look like the mount point of a missing disk.
 */
export function resetPins({ state, store }: Dependencies, plan: RestorePlan, targets: readonly SwitchTarget[]): void {
  const isReplaced = (location: string): boolean =>
    targets.some(({ live }) => live.kind !== 'volume' && isWithin(location, live.path));
  const neighbours = store.allApplied().filter(({ stack }) => getNodeName(stack) === getNodeName(plan.target));
  for (const stack of new Set([plan.target, ...neighbours.map(({ stack }) => stack)])) {
    const pins = [...readPins(state, stack)];
    const isStale = ([path, { location }]: (typeof pins)[number]): boolean =>
      isReplaced(location) || (stack === plan.target && isRestored(plan, path));
    if (pins.some(isStale))
      state.stack.overlayPins.put(
        stack,
        pins.map((pin) => (isStale(pin) ? [pin[0], { ...pin[1], inode: '' }] : pin)),
      );
  }
}

/** Tells the next deploy from git that the overlay has the archived version of its tracked files. */
export function recordOverlayFiles({ state, store }: Dependencies, plan: RestorePlan): void {
  const record = state.stack.overlayFiles.get(plan.target) ?? { written: {}, preexisting: [] };
  const mounted = store.applied(plan.target)?.desired.overlay?.paths ?? [];
  if (mounted.length === 0) return;
  const isReplaced = (path: string): boolean => isRestored(plan, path) && mounted.some((used) => isWithin(path, used));
  const written = Object.fromEntries([
    ...Object.entries(record.written).filter(([path]) => !isReplaced(path)),
    ...listArchivedFiles(plan).flatMap((file) => (isReplaced(file.path) ? [[file.path, formatUnownedLine(file)]] : [])),
  ]);
  state.stack.overlayFiles.put(plan.target, { ...record, written });
}
