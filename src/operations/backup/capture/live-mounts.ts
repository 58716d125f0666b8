// Lists what a stack's services mount. After a failed deploy the containers may mount more than the deployed revision.

import { normalize } from 'node:path';
import { type ComposeProject, listMounts } from '../../../core/compose/project.ts';
import type { ObservedContainer } from '../../../core/state/observed.ts';
import { trimSlashes } from '../../../core/state/service-mounts.ts';

export interface LiveMount {
  readonly service: string;
  readonly kind: 'volume' | 'bind';
  /** The volume's name on the engine, or an absolute path. */
  readonly source: string;
  readonly target: string;
  readonly isWritable: boolean;
}

/** `model` is the deployed Compose model, which also covers the services that have no container now. */
export function listLiveMounts(model: ComposeProject, containers: readonly ObservedContainer[]): readonly LiveMount[] {
  const declared = listMounts(model).map(({ service, type, source, named, target, read_only: isReadOnly }) => ({
    service,
    kind: type,
    source: named?.name ?? source,
    target,
    isWritable: !isReadOnly,
  }));
  const observed = containers.flatMap(({ service, mounts }) =>
    mounts.map(({ kind, name, source, destination, isReadOnly }) => ({
      service,
      kind,
      source: kind === 'volume' ? name : source,
      target: destination,
      isWritable: isReadOnly !== true,
    })),
  );
  const mounts = new Map<string, LiveMount>();
  // A container's own mount comes last, because it decides whether the service can write.
  for (const { service, kind, source, target, isWritable } of [...declared, ...observed]) {
    if (source === '' || (kind !== 'volume' && kind !== 'bind')) continue;
    const mount: LiveMount = {
      service,
      kind,
      source: kind === 'bind' ? cleanPath(source) : source,
      target: cleanPath(target),
      isWritable,
    };
    mounts.set(JSON.stringify([service, mount.source, mount.target]), mount);
  }
  return [...mounts.values()];
}

export const listServices = (mounts: readonly LiveMount[]): readonly string[] => [
  ...new Set(mounts.map(({ service }) => service)),
];

export const listWriters = (mounts: readonly LiveMount[]): readonly string[] =>
  listServices(mounts.filter(({ isWritable }) => isWritable));

export const cleanPath = (path: string): string => trimSlashes(normalize(path)) || '/';
