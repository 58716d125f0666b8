// Relates the paths that a stack really mounts or builds from to the repository. A preview cannot derive them from git
// where a private variable chooses the path.
import { isWithin } from '../../core/paths.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

type Settings = Pick<Dependencies['settings'], 'stateDir'>;

/** Whether the host path leads to one of the `changed` repository paths. */
export function containsChange(
  settings: Settings,
  real: Desired,
  hostPath: string,
  changed: readonly string[],
): boolean {
  const source = real.decrypted?.find(({ path }) => path === hostPath)?.source ?? hostPath;
  const roots = [getTreeDir(settings.stateDir, real.stack), real.overlay?.directory ?? []].flat();
  const [folder] = roots.flatMap((root) => pathWithin(root, source) ?? []);
  return folder !== undefined && changed.some((path) => isWithin(path, folder) || isWithin(folder, path));
}

export const usesChangedFile = (settings: Settings, real: Desired, changed: readonly string[]): boolean =>
  real.services
    .flatMap(({ mounts, build }) => [...mounts.map(({ source }) => source), ...(build ? [build.context] : [])])
    .some((path) => containsChange(settings, real, path, changed));
