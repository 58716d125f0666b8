// Extracts one archived folder or file to its staging path, beside the stack's live data. A symlink in the archive must
// never redirect a write or a mount to another place.
import { dirname, join } from 'node:path';
import type { PayloadRecord } from '../../core/archive/payload.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { StagedFolder } from '../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../archive/read-archive.ts';
import { resolveRealPath } from '../backup/capture/host-roots.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir } from '../stack-paths.ts';
import { locateLivePath } from './plan/archived-paths.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { removeDataFolder } from './retained-data.ts';
import { getFolderHost } from './swarm/folder-nodes.ts';

/** The folder that a single file is extracted into, before it is moved to `to`. */
const toFileStaging = (to: string): string => join(dirname(to), '.windlass-staged-file');

/** `write` extracts and verifies the payload in a folder that does not exist yet. */
export async function stagePath(
  journal: RestoreJournal,
  folder: StagedFolder,
  { file }: PayloadRecord,
  write: (path: string) => Promise<unknown>,
  signal: AbortSignal,
): Promise<void> {
  const deps = getFolderHost(journal.ctx.deps, journal.plan, folder.path);
  const { payloads } = requireArchiveTools(deps);
  const within = getTreeDir(deps.settings.stateDir, journal.plan.target);
  const path = `${within}/${folder.to}`;
  if (!(await isDirect(deps, within, dirname(path))))
    throw new Fault('PAYLOAD_HOSTILE', `cannot restore ${folder.path}: the archive has a symlink above it`);
  // Remove the leftovers of an earlier attempt. Nothing else writes to a staging path before it is mounted.
  await removeDataFolder(deps, path, signal);
  await deps.files.ensureFolder(dirname(path));
  if (file === undefined) {
    await write(path);
    return;
  }
  const staging = toFileStaging(path);
  await removeDataFolder(deps, staging, signal);
  await write(staging);
  const extracted = { kind: 'file', path: join(staging, file), within } as const;
  if (!(await isDirect(deps, within, extracted.path)) || (await deps.hostFiles.stat(extracted.path))?.kind !== 'file')
    throw new Fault('PAYLOAD_HOSTILE', `cannot restore ${folder.path}: its payload is not a regular file`);
  const staged = { kind: 'file', path, within } as const;
  if (!(await payloads.renameData(extracted, staged, signal))) await payloads.copyData(extracted, staged, signal);
  await removeDataFolder(deps, staging, signal);
}

/** Whether no link lies between `root` and `path`. */
async function isDirect(deps: Dependencies, root: string, path: string): Promise<boolean> {
  return (await findTarget(deps, path)) === (await resolveRealPath(deps, root)) + path.slice(root.length);
}

/** Resolves the symlinks in `path`. Returns null if the path leads through a dangling link. */
const findTarget = (deps: Dependencies, path: string): Promise<string | null> =>
  resolveRealPath(deps, path).catch((error: unknown) =>
    error instanceof Fault && error.code === 'OVERLAY_UNAVAILABLE' ? null : Promise.reject(error),
  );

/**
 * The engine follows links in a mount source. This removes each staged link that would lead a mount out of the restored
 * folder, unless the stack is restored in place and its live folder has the same link.
 */
export async function removeEscapingLinks(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan } = journal;
  const folders = plan.folders.filter(({ inner }) => inner);
  const within = getTreeDir(ctx.deps.settings.stateDir, plan.target);
  for (const folder of folders) {
    const deps = getFolderHost(ctx.deps, plan, folder.path);
    const staged = await resolveRealPath(deps, `${within}/${folder.to}`);
    const live = plan.target === plan.stack ? (await locateLivePath(deps, plan, folder)).path : null;
    for (const inside of Object.values(folder.inner ?? {})) {
      let prefix = '';
      for (const name of inside.split('/')) {
        prefix = join(prefix, name);
        const path = join(staged, prefix);
        // Without root, a service's folder may be unreadable. That is an error only for a restore under another stack's
        // name, where an unchecked link could lead to the original stack's data.
        const target = await findTarget(deps, path).catch((error: unknown) =>
          live === null ? Promise.reject(error) : path,
        );
        if (target !== null && isWithin(target, staged)) continue;
        if (target !== null && live !== null && target === (await findTarget(deps, join(live, prefix)))) break;
        await requireArchiveTools(deps).payloads.removePath({ kind: 'file', path, within }, signal);
        journal.report(`link ${join(folder.path, prefix)}`, 'not restored: a mount would follow it out of the folder');
        break;
      }
    }
  }
}
