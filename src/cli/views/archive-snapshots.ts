// Formats the commands with which restic alone restores the data of an archive.
import type { SnapshotDescription } from '../../app/backups/list.ts';
import { oneLine } from '../../core/escape-text.ts';
import { quoteWord } from '../../core/request/commands.ts';
import { PACKAGED_PROGRAMS } from '../../core/setup/debian-package.ts';

/** The restic of the Debian package is not in the search path of the user's shell. */
const RESTIC = process.execPath === PACKAGED_PROGRAMS.node ? PACKAGED_PROGRAMS.restic : 'restic';

export function formatSnapshots(id: string, snapshots: readonly SnapshotDescription[]): readonly string[] {
  const lines = snapshots.map(({ kind, name, repository, passwordFile, snapshot, path }) => {
    const password = passwordFile ? `--password-file ${quoteWord(passwordFile)}` : '--insecure-no-password';
    const restic = `${RESTIC} -r ${quoteWord(repository ?? '')} ${password}`;
    const command =
      repository === null
        ? `snapshot ${snapshot.slice(0, 8)}`
        : path.endsWith('/')
          ? `${restic} restore ${snapshot.slice(0, 8)}:${path.slice(0, -1)} --target FOLDER`
          : `${restic} dump ${snapshot.slice(0, 8)} ${path}`;
    return `restic     ${oneLine(`${kind} ${name}: ${command}`)}`;
  });
  return snapshots.some(({ repository }) => repository === null)
    ? [
        ...lines,
        `restic     the store is encrypted with age; \`windlass backups export ${id.slice(0, 12)} FILE\` writes a tar with a plain repository`,
      ]
    : lines;
}
