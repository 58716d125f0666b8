// Decides which mounts from the overlay an archive holds, and explains each host mount and service-written file that it does not.
import { dirname, join } from 'node:path';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { PayloadSource } from '../../ports/payloads.ts';
import type { SealedFile } from '../archive/sealed-files.ts';
import type { Dependencies } from '../dependencies.ts';
import type { HookSubject } from '../hooks/load-revision.ts';
import { listServiceFiles } from '../mounted-files/ownership.ts';
import { isAtOrBelow, leavesRepository } from '../overlay/paths.ts';
import { getProjectPath, getStacksDir } from '../resolve/paths.ts';
import type { MountedFolder } from './data-locations.ts';

export interface HostMounts {
  /** The overlay folders that can be captured, by repository path. */
  readonly sources: ReadonlyMap<string, PayloadSource>;
  readonly omitted: readonly { readonly message: string; readonly isWritable: boolean }[];
}

export async function inspectHostMounts(
  deps: Dependencies,
  subject: HookSubject,
  folders: readonly MountedFolder[],
  sealed: readonly SealedFile[],
  model: string,
): Promise<HostMounts> {
  const mounts = listMountSources(model);
  const isSealed = (path: string): boolean => sealed.some(({ hostPath }) => hostPath === path);
  const sources = new Map<string, PayloadSource>();
  const omitted: HostMounts['omitted'][number][] = [];
  for (const { path, overlay, isTracked } of folders) {
    if (overlay === undefined) continue;
    const location = join(overlay, path);
    const isWritable = mounts.some((mount) => mount.path === location && mount.isWritable);
    if (isSealed(location) || (isTracked && !isWritable)) continue;
    const found = await findFolderSource(deps, subject, overlay, path);
    if (typeof found === 'string') omitted.push({ message: `${location} ${found}`, isWritable });
    else sources.set(path, found);
  }
  for (const { kind, path } of mounts)
    if (
      (kind === 'secret' || kind === 'config') &&
      !isSealed(path) &&
      !isAtOrBelow(path, getStacksDir(deps.settings.stateDir))
    )
      omitted.push({ message: `the ${kind} file ${path} stays on the host`, isWritable: false });
  for (const { path, hostPath } of await listServiceFiles(deps, subject.stack.name))
    if (folders.some((mount) => mount.isTracked && mount.path === path))
      omitted.push({ message: `changes that a service made to the mounted file ${hostPath}`, isWritable: true });
  return { sources, omitted };
}

/** Returns the reason if the path cannot be captured. */
async function findFolderSource(
  deps: Dependencies,
  { stack, resolved }: HookSubject,
  overlay: string,
  path: string,
): Promise<PayloadSource | string> {
  const declared = resolved.desired.placement?.sources ?? [];
  if (path === '') return 'is the whole overlay';
  if (leavesRepository(path)) return 'is outside the overlay';
  if (!declared.some((mount) => mount.path === path)) return 'is mounted through a committed link';
  // A restore would give this stack a private copy of, say, a shared media library.
  const others = listOtherUsers(deps, stack.name, path);
  if (others.length > 0 && !isAtOrBelow(path, getProjectPath(stack))) return `is shared with ${others.join(', ')}`;
  const location = join(overlay, path);
  const info = await deps.hostFiles.inspect(location);
  if (info && info.kind !== 'directory') return 'is a single mounted file';
  // The operator may link a folder to another disk. A link that a container could have made is not followed.
  const outer = declared.find((mount) => mount.isWritable && mount.path !== path && isAtOrBelow(path, mount.path));
  if (outer || !info) return { kind: 'folder', path: location, within: join(overlay, outer?.path ?? '') };
  return { kind: 'folder', path: info.realPath, within: dirname(info.realPath) };
}

/** The other deployed stacks that mount this overlay path or a part of it. */
function listOtherUsers({ store }: Dependencies, stack: string, path: string): readonly string[] {
  return store
    .allApplied()
    .filter((other) => other.stack !== stack && other.desired.overlay?.paths.some((used) => isAtOrBelow(used, path)))
    .map((other) => other.stack);
}

/** Returns the plan lines for overlay mounts whose `restored` folders move to the state directory. */
export function describeOverlayRestore(
  deps: Dependencies,
  stack: string,
  restored: readonly string[],
): readonly string[] {
  const overlay = deps.store.applied(stack)?.desired.overlay;
  if (!overlay) return [];
  return overlay.paths
    .filter((path) => restored.includes(path))
    .flatMap((path) => [
      `${join(overlay.directory, path)} is left untouched and never removed; ${stack} mounts the restored copy in the state directory instead`,
      ...listOtherUsers(deps, stack, path).map(
        (other) => `${other} keeps using the overlay's ${path}, and will not see the restored copy`,
      ),
    ]);
}
