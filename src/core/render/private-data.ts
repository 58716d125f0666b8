// Gives a restored stack its own volumes and folders in place of those that its Compose file does not name or own.

import { join, normalize } from 'node:path';
import { sha256Hex } from '../archive/canonical-json.ts';
import { archivedHostPath } from '../archive/sealed-path.ts';
import type { Draft } from '../compose/edit-model.ts';
import { type ComposeProject, escapeDollars, parseEscapedProject } from '../compose/project.ts';
import { isWithin } from '../paths.ts';
import { rewriteMountSources } from './mounts/mount-sources.ts';

export interface AnonymousMount {
  readonly service: string;
  readonly target: string;
}

export interface PrivateData {
  /** The keys of the external volumes that become volumes of the project. */
  readonly volumes?: readonly string[];
  /** The host paths that move into the stack's tree, with every mount below them. */
  readonly paths?: readonly string[];
  /** The anonymous volumes that are restored before their container exists, and so need a known name. */
  readonly anonymous?: readonly (AnonymousMount & { readonly name: string })[];
}

const hash = (...parts: readonly string[]): string => sha256Hex(Buffer.from(JSON.stringify(parts)));

export const toAnonymousKey = ({ service, target }: AnonymousMount): string =>
  `windlass-anonymous-${hash(service, target).slice(0, 12)}`;

export const isAnonymousKey = (key: string): boolean => /^windlass-anonymous-[0-9a-f]{12}$/.test(key);

/** The name looks like one of the engine's, so the volume counts as anonymous once the stack follows git again. */
export const toAnonymousName = (project: string, archive: string, { service, target }: AnonymousMount): string =>
  hash(project, archive, service, target);

/** `text` is the output of `docker compose config`. The result must go through Compose again before it is hashed. */
export function withPrivateData(text: string, data: PrivateData, treeDir: string): string {
  const { volumes = [], paths = [], anonymous = [] } = data;
  const isPrivate = (path: string): boolean => paths.some((folder) => isWithin(normalize(path), folder));
  const relocated = rewriteMountSources(text, ({ kind, path }) =>
    kind === 'bind' && isPrivate(path) ? join(treeDir, archivedHostPath(path)) : undefined,
  );
  const model = parseEscapedProject(relocated) as Draft<ComposeProject>;
  const declared = { ...model.volumes };
  for (const key of volumes) if (Object.hasOwn(declared, key)) declared[key] = { name: `${model.name}_${key}` };
  for (const mount of anonymous) {
    const service = model.services[mount.service];
    if (!service) continue;
    const key = toAnonymousKey(mount);
    const target = escapeDollars(mount.target);
    const existing = service.volumes?.find((other) => normalize(`${other.target}/`) === normalize(`${target}/`));
    // The revision mounts something else there, so the anonymous volume came from a deploy that failed.
    if (existing && (existing.type !== 'volume' || existing.source)) continue;
    declared[key] = { name: mount.name };
    service.volumes = [
      ...(service.volumes ?? []).filter((other) => other !== existing),
      { ...existing, type: 'volume', source: key, target },
    ];
  }
  return JSON.stringify({ ...model, ...(Object.keys(declared).length > 0 ? { volumes: declared } : {}) });
}
