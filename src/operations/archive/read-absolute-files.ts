// Finds out what an archive gets of the secrets and configs that a Compose stack mounts by an absolute path.
import { isWithin } from '../../core/paths.ts';
import { matchesAnyGlob } from '../../core/spec/backup-selection.ts';
import type { BackupConfig } from '../../core/spec/kinds/backup.ts';
import type { HostFile } from '../../state/records/resolve.ts';
import type { Dependencies } from '../dependencies.ts';
import { type Gap, readAbsoluteFile } from '../resolve/read-absolute-file.ts';
import type { Resolved } from '../resolve/resolved.ts';

/** Returns null where `readAbsoluteFile` gives a reason instead of content. */
export async function readAbsoluteBytes(deps: Dependencies, path: string): Promise<Uint8Array | null> {
  const read = await readAbsoluteFile(deps, path);
  return 'bytes' in read ? read.bytes : null;
}

/** Names those of the files that a backup would leave out now, unless `settings` exclude them on purpose. */
export async function listUnsealedFiles(
  deps: Dependencies,
  files: readonly HostFile[] = [],
  settings?: BackupConfig,
): Promise<readonly Gap[]> {
  const gaps: Gap[] = [];
  for (const { kind, path } of files) {
    if (matchesAnyGlob(settings?.volumes?.exclude ?? [], { kind: 'host', name: path })) continue;
    const read = await readAbsoluteFile(deps, path);
    if ('help' in read) gaps.push({ ...read, message: `backups leave out the ${kind} file ${path}: ${read.message}` });
  }
  return gaps;
}

/**
 * Lists the files that have gone, each with a service that still mounts it and so cannot start again. Only the allowed
 * folders count, because a controller in a container may not see the others.
 */
export async function listLostFiles(
  { hostFiles, settings }: Dependencies,
  resolved: Resolved,
  signal: AbortSignal,
): Promise<readonly { readonly service: string; readonly path: string }[]> {
  const folders = [...hostFiles.allowedDirectories, ...(settings.hostRoots ?? [])];
  const lost: { service: string; path: string }[] = [];
  for (const { path } of resolved.absoluteFiles ?? []) {
    if (!folders.some((folder) => isWithin(path, folder))) continue;
    const node = (await hostFiles.getSides())?.node ?? hostFiles;
    if ((await node.stat(path).catch(() => undefined)) !== null) continue;
    const model = await resolved.project(signal);
    for (const [service, declared] of Object.entries(model.services)) {
      const isMountedAs = (section: 'secrets' | 'configs'): boolean =>
        (declared[section] ?? []).some(({ source }) => model[section]?.[source]?.file === path);
      if (isMountedAs('secrets') || isMountedAs('configs')) lost.push({ service, path });
    }
  }
  return lost;
}
