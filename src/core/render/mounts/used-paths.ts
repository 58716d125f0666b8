// The host paths that the output of `docker compose config` uses.

import { posix } from 'node:path';
import { type ComposeProject, listMounts } from '../../compose/project.ts';

export interface UsedPath {
  readonly kind: 'bind' | 'secret' | 'config' | 'context' | 'dockerfile';
  readonly path: string;
  /** Names the user of the path in messages, such as `service "web"`. */
  readonly user: string;
  /** For a bind mount, the path in the container, or the key of the volume that uses the path as its `device`. */
  readonly target?: string;
  readonly isWritable?: boolean;
  /** For a build context, the path of its Dockerfile. */
  readonly dockerfile?: string;
}

/** Compose has already dropped inactive services, and the secrets, configs and volumes that no service uses. */
export function listUsedPaths(project: ComposeProject): readonly UsedPath[] {
  const used: UsedPath[] = [];
  const add = (path: string | undefined, use: Omit<UsedPath, 'path'>): void => {
    if (path?.startsWith('/')) used.push({ ...use, path: posix.resolve(path) });
  };
  for (const { type, service, source, target, read_only: isReadOnly } of listMounts(project))
    if (type === 'bind') add(source, { kind: 'bind', user: `service "${service}"`, target, isWritable: !isReadOnly });
  for (const [key, volume] of Object.entries(project.volumes ?? {}))
    if (volume?.driver_opts?.o?.includes('bind'))
      add(volume.driver_opts.device, { kind: 'bind', user: `volume "${key}"`, target: key, isWritable: true });
  for (const kind of ['secret', 'config'] as const)
    for (const [key, definition] of Object.entries(project[`${kind}s`] ?? {}))
      add(definition.file, { kind, user: `${kind} "${key}"` });
  for (const [name, service] of Object.entries(project.services)) {
    const { context, dockerfile: file = 'Dockerfile', additional_contexts: others = {} } = service.build ?? {};
    const user = `the build of service "${name}"`;
    for (const other of Object.values(others)) add(other, { kind: 'context', user });
    if (!context?.startsWith('/')) continue;
    const dockerfile = posix.resolve(context, file);
    add(context, { kind: 'context', user, dockerfile });
    add(dockerfile, { kind: 'dockerfile', user });
  }
  return used;
}
