// Finds the mounts whose content changed in git or on disk.
import { isWithin } from '../paths.ts';
import { type Desired, type DesiredService, listSources, type MountedContent } from '../state/desired.ts';
import type { Reloaded } from './context.ts';

export const triggersReload = ({ onChange }: MountedContent): boolean =>
  onChange.kind === 'restart' || onChange.kind === 'signal';

/** Returns null if the stack has no mount that restarts or signals a service. */
export function listReloadMounts({ services }: Desired): Reloaded | null {
  const reloading = services.filter(({ mounts }) => mounts.some(triggersReload));
  return reloading.length === 0
    ? null
    : Object.fromEntries(reloading.map(({ name, mounts }) => [name, mounts.filter(triggersReload)]));
}

export const findEditedMounts = ({ mounts }: DesiredService, edited: readonly string[]): readonly MountedContent[] =>
  mounts.filter(
    (mount) =>
      mount.onChange.kind !== 'ignore' &&
      listSources(mount).some((source) => edited.some((path) => isWithin(path, source))),
  );

export function findChangedMounts(before: DesiredService | undefined, after: DesiredService): string[] {
  if (!before) return [];
  const old = new Map(before.mounts.map((mount) => [mount.target, mount.digest]));
  const targets = after.mounts
    .filter((mount) => mount.onChange.kind === 'recreate' && old.get(mount.target) !== mount.digest)
    .map((mount) => mount.target);
  return before.fixedInputs === after.fixedInputs ? targets : [...targets, 'a link or seccomp profile'];
}
