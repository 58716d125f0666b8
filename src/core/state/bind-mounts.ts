// Which host paths the containers of a stack can write to. Reads the stored desired state, so it needs no Compose call.
import { isWithin } from '../paths.ts';
import type { DesiredService } from './desired.ts';

export interface ContainerMount {
  /** The absolute host path of a bind mount; null for other mounts, which only hide what is below their target. */
  readonly source: string | null;
  readonly target: string;
  readonly readOnly: boolean;
}

export const trimSlashes = (path: string): string => path.replace(/\/+$/, '');

/** `fields` masks a value that contains a secret and cuts a long one. */
const mayEqual = (field: string, value: string): boolean => field.startsWith('~') || field === value.slice(0, 400);

export function listServiceMounts({ fields, mounts }: DesiredService): readonly ContainerMount[] {
  const found: ContainerMount[] = mounts
    .filter(({ kind, source }) => kind !== 'bind' && source.startsWith('/'))
    .map(({ source, target }) => ({ source, target, readOnly: true }));
  for (let index = 0; `volumes.${index}.target` in fields; index++) {
    const field = (name: string): string => fields[`volumes.${index}.${name}`] ?? '';
    const [source, target] = [field('source'), field('target')];
    const readOnly = !['', 'false'].includes(field('read_only'));
    // `mounts` has the exact paths. An ambiguous match errs towards writable, which never loses data.
    const tracked = mounts.filter(
      (mount) =>
        mayEqual(field('type'), mount.kind) && mayEqual(source, mount.source) && mayEqual(target, mount.target),
    );
    for (const mount of tracked.length > 0 ? tracked : [{ source, target }])
      found.push({
        source: mount.source.startsWith('/') ? trimSlashes(mount.source) : null,
        target: trimSlashes(mount.target),
        readOnly,
      });
  }
  return found;
}

/** The paths at which one container can write to a host file. A deeper mount hides the file. */
export function findWritableTargets(mounts: readonly ContainerMount[], hostPath: string): readonly string[] {
  return mounts.flatMap(({ source, target, readOnly }) => {
    if (readOnly || source === null || !isWithin(hostPath, source)) return [];
    const path = target + hostPath.slice(source.length);
    return mounts.some((other) => other.target.length > target.length && isWithin(path, other.target)) ? [] : [path];
  });
}
