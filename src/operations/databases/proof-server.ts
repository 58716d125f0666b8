// Defines the empty server into which a backup replays a dump: the live one's image and settings, on storage of its
// own.
import { posix } from 'node:path';
import { editModel } from '../../core/compose/edit-model.ts';
import { escapeDollars, listMounts, listServiceFiles } from '../../core/compose/project.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { copyMounts, isKernelPath } from './copy-mounts.ts';
import type { DatabaseServer } from './server.ts';
import type { SideContainer } from './side-container.ts';

export interface LiveServer {
  readonly server: DatabaseServer;
  readonly container: ObservedContainer;
  readonly service: string;
  readonly dataDirectory: string;
}

/**
 * Service settings that the trial server does not get. They give access to the host, or would hide the files that are
 * copied into its container, or would keep them from being copied.
 */
const DROPPED_KEYS = [
  ...['privileged', 'cap_add', 'cap_drop', 'security_opt', 'userns_mode'],
  ...['configs', 'secrets', 'tmpfs', 'read_only'],
];

/**
 * Gathers all that the replay needs from the live server, so that a deploy may replace that server during the replay.
 */
export async function describeProofServer(
  resolved: Resolved,
  { server, container, service, dataDirectory }: LiveServer,
  signal: AbortSignal,
): Promise<Omit<SideContainer, 'name'>> {
  const project = await resolved.project(signal);
  const mountPoints = [
    ...listMounts(project, service).map(({ target }) => target),
    ...listServiceFiles(project, service).map(({ path }) => path),
    ...[project.services[service]?.tmpfs ?? []].flat().map((entry) => entry.replace(/:.*/, '')),
    ...container.mounts.map(({ destination }) => destination),
  ].map((path) => posix.resolve('/', path));
  const files = await copyMounts(server, dataDirectory, mountPoints, signal);
  const folders = files.filter(({ path, content }) => content === null && mountPoints.includes(path));
  const model = editModel(await resolved.model(signal), ({ services }) => {
    const declared = services[service] ?? {};
    services[service] = {
      ...Object.fromEntries(Object.entries(declared).filter(([key]) => !DROPPED_KEYS.includes(key))),
      volumes: [
        ...(declared.volumes ?? []).filter(({ type, target }) => type === 'tmpfs' && isKernelPath(target)),
        // The engine removes an anonymous volume together with its container.
        ...folders.map(({ path }) => ({ type: 'volume', target: escapeDollars(path), volume: { nocopy: true } })),
      ],
    };
  });
  return { desired: resolved.desired, model, service, image: container.imageId, files, isExpendableServer: true };
}
