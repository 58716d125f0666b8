// Builds and parses the `git log` call that lists the changes to a folder, for the mirror and for clones.
import type { FileChange } from '../../ports/clone.ts';

/** Follows every parent and compares a merge with each, so that no merge can hide a change. */
export const FOLDER_HISTORY_ARGUMENTS: readonly string[] = [
  ...['-c', 'log.diffMerges=separate', '-c', 'log.follow=false', 'log'],
  ...['--format=%H', '--raw', '--root', '--no-abbrev', '--no-renames', '--full-history', '-m'],
];

export function parseFolderHistory(lines: readonly string[]): readonly FileChange[] {
  const changes: FileChange[] = [];
  let commit = '';
  for (const line of lines) {
    if (/^[0-9a-f]{40}$/.test(line)) commit = line;
    const [, mode = '', oid = '', path] = /^:\d{6} (\d{6}) [0-9a-f]{40} ([0-9a-f]{40}) [A-Z]\t(.+)$/.exec(line) ?? [];
    if (path !== undefined) changes.push({ commit, path, oid: mode.startsWith('100') ? oid : null });
  }
  return changes;
}
