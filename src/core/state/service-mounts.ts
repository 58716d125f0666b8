// Reads a service's mounts from its stored definition, which is available without Compose.
import { escapeDollars } from '../compose/project.ts';
import { isWithin } from '../paths.ts';
import type { DesiredService } from './desired.ts';
import { hasField, readSetting } from './service-fields.ts';

type MountSource =
  | { readonly kind: 'bind'; readonly path: string }
  /** An anonymous volume has an empty name. */
  | { readonly kind: 'volume'; readonly name: string; readonly subpath?: string | undefined }
  | { readonly kind: 'image'; readonly name: string }
  /** A mount without stored data, such as a tmpfs. It only hides what is below its target. */
  | { readonly kind: 'other' }
  /** The stored definition has only a masked source, so the mount may be any folder. See `readSetting`. */
  | { readonly kind: 'unknown' };

export type ContainerMount = MountSource & { readonly target: string; readonly isWritable: boolean };

export const trimSlashes = (path: string): string => path.replace(/\/+$/, '');
const trimPath = (path: string): string => trimSlashes(path) || '/';

/** Lists the `volumes` of the service. */
export function listServiceMounts(service: DesiredService): readonly ContainerMount[] {
  const mounts: ContainerMount[] = [];
  for (let position = 0; hasField(service, `volumes.${position}.target`); position++) {
    const read = (key: string) => readSetting(service, `volumes.${position}.${key}`);
    const [kind, source, target] = [read('type'), read('source'), read('target')];
    const place = { target: target ? trimPath(target) : '(secret)', isWritable: read('read_only') !== 'true' };
    if (kind === 'volume') {
      const name = service.volumeAt?.[escapeDollars(target ?? '')] ?? '';
      mounts.push({ kind, name, subpath: read('volume.subpath') ?? undefined, ...place });
    } else if (kind === null || source === null || target === null) {
      // The path is masked because it may contain a secret, but `service.mounts` has the exact paths of files from git.
      // If several of them match, all get this mount's access, which errs towards writable and so loses no data.
      const tracked = service.mounts.filter(
        (mount) =>
          mount.kind === 'bind' &&
          mount.source === (source ?? mount.source) &&
          mount.target === (target ?? mount.target),
      );
      for (const { source: path, target } of tracked) mounts.push({ ...place, kind: 'bind', path, target });
      if (tracked.length === 0 || !(source ?? target)) mounts.push({ kind: 'unknown', ...place });
    } else if (kind === 'bind') mounts.push({ kind, path: trimPath(source ?? ''), ...place });
    else mounts.push(kind === 'image' ? { kind, name: source ?? '', ...place } : { kind: 'other', ...place });
  }
  return mounts;
}

/** Adds the configs and secrets, which a container has as read-only bind mounts. */
export const listContainerMounts = (service: DesiredService): readonly ContainerMount[] => [
  ...service.mounts
    .filter(({ kind, source }) => kind !== 'bind' && source.startsWith('/'))
    .map(({ source, target }) => ({ kind: 'bind' as const, path: source, target, isWritable: false })),
  ...listServiceMounts(service),
];

/**
 * Whether the service may mount a matching path. For a mount whose source is unknown the answer is yes, unless `seen`
 * lists the paths that the engine reported and none of them matches.
 */
export const mayMountPath = (
  service: DesiredService,
  matches: (path: string) => boolean,
  seen?: readonly string[],
): boolean =>
  listContainerMounts(service).some((mount) =>
    mount.kind === 'unknown'
      ? (seen?.some(matches) ?? true)
      : mount.kind === 'bind' && matches(trimSlashes(mount.path)),
  );

export const listBindSources = (mounts: readonly ContainerMount[]): string[] =>
  mounts.flatMap((mount) => (mount.kind === 'bind' ? mount.path : []));

export const listWritableSources = (mounts: readonly ContainerMount[]): readonly string[] =>
  listBindSources(mounts.filter(({ isWritable }) => isWritable));

/** The paths at which one container can write to a host file. A deeper mount hides the file. */
export function findWritableTargets(mounts: readonly ContainerMount[], hostPath: string): readonly string[] {
  return mounts.flatMap((mount) => {
    if (!mount.isWritable || mount.kind !== 'bind' || !isWithin(hostPath, trimSlashes(mount.path))) return [];
    const path = mount.target + hostPath.slice(trimSlashes(mount.path).length);
    return mounts.some(({ target }) => target.length > mount.target.length && isWithin(path, target)) ? [] : [path];
  });
}
