// Finds the data that a service's new image will look for in a volume of its own. The old mount stays, so a comparison of
// mounts does not show this.
import { type ComposeProject, listMounts } from '../compose/project.ts';
import { isWithin } from '../paths.ts';
import { cleanPath, descend } from './location.ts';
import type { Use } from './uses.ts';

export interface ImageLayout {
  /** The targets of `VOLUME`. */
  readonly volumes: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
}

/**
 * Returns each mount whose data the new image will look for elsewhere, with the target of the new volume. `uses` are
 * the mounts that the service has now and keeps, and `mounted` all targets at which it will have storage.
 */
export function listMovedUses(
  project: ComposeProject,
  service: string,
  { uses, mounted }: { readonly uses: readonly Use[]; readonly mounted: readonly string[] },
  before: ImageLayout,
  after: ImageLayout,
): readonly Use[] {
  const { environment = {}, command, entrypoint, tmpfs = [] } = project.services[service] ?? {};
  const [oldVolumes, newVolumes] = [before.volumes.map(cleanPath), after.volumes.map(cleanPath)];
  const taken = [
    ...mounted,
    ...listMounts(project, service).map(({ target }) => target),
    ...[tmpfs].flat().map((entry) => entry.split(':')[0] ?? ''),
  ].map(cleanPath);
  const added = newVolumes.filter((target) => !oldVolumes.includes(target) && !taken.includes(target));
  const findMount = (path: string, targets = [...taken, ...newVolumes]): string | undefined =>
    targets.filter((target) => isWithin(path, target)).sort((a, b) => b.length - a.length)[0];
  const [oldVariables, newVariables] = [
    { ...before.environment, ...environment },
    { ...after.environment, ...environment },
  ];
  const settings = [...Object.values(newVariables), ...(command ?? []), ...(entrypoint ?? [])];
  const configuredMounts = settings.flatMap((text) => text?.match(/\/[\w./-]+/g) ?? []).map((path) => findMount(path));

  return uses.flatMap((use): Use[] => {
    const movedFrom = use.target;
    const covered = added.filter((target) => findMount(target, [...taken, ...oldVolumes]) === movedFrom);
    const isRedirected = (target: string): boolean =>
      Object.entries(oldVariables).some(
        ([name, path]) =>
          findMount(path ?? '', [...taken, ...oldVolumes]) === movedFrom &&
          findMount(newVariables[name] ?? '') === target,
      );
    // A setting such as PGDATA keeps the data in place, wherever the image declares its volume.
    const isAbandoned =
      oldVolumes.includes(movedFrom) && !newVolumes.includes(movedFrom) && !configuredMounts.includes(movedFrom);
    const successor = added.find(isRedirected) ?? (isAbandoned ? added[0] : undefined);
    if (successor !== undefined) return [{ ...use, movedFrom, target: successor }];
    // Only in a folder can Windlass tell whether the part that the new volume covers holds anything.
    return (use.location.kind === 'path' ? covered : []).map((target) => ({
      ...use,
      movedFrom,
      target,
      location: descend(use.location, target.slice(movedFrom.length + 1)),
    }));
  });
}

/** What the service finds in place of its moved data. */
export const withEmptyVolume = (use: Use): Use => ({
  ...use,
  location: { kind: 'volume', node: use.location.node, name: '' },
});
