// Finds and rewrites the host paths that a resolved project mounts. Compose's spelling is kept, because it is hashed.
import { type ComposeProject, listMounts } from '../../compose/project.ts';
import {
  mapField,
  mapMounts,
  mapSection,
  parseRawJson,
  type RawValue,
  readRawField,
  stringifyRawJson,
} from '../raw-json.ts';
import { escapeGoJson } from '../secrets/token.ts';

export interface MountSource {
  readonly kind: 'bind' | 'device' | 'secret' | 'config';
  readonly path: string;
  readonly isWritable: boolean;
}

/** Lists what `rewriteMountSources` offers for relocation. */
export function listMountSources(project: ComposeProject): readonly MountSource[] {
  const toSource = (kind: MountSource['kind'], path = '', isWritable = false): MountSource[] =>
    path.startsWith('/') ? [{ kind, path, isWritable }] : [];
  return [
    ...listMounts(project).flatMap((mount) =>
      mount.type === 'bind' ? toSource('bind', mount.source, !mount.read_only) : [],
    ),
    ...Object.values(project.volumes ?? {}).flatMap((volume) => toSource('device', volume?.driver_opts?.device, true)),
    ...Object.values(project.secrets ?? {}).flatMap(({ file }) => toSource('secret', file)),
    ...Object.values(project.configs ?? {}).flatMap(({ file }) => toSource('config', file)),
  ];
}

/** `relocate` returns the new path, or undefined to keep the source. */
export function rewriteMountSources(text: string, relocate: (source: MountSource) => string | undefined): string {
  let isChanged = false;
  const rewrite = (owner: RawValue, key: string, kind: MountSource['kind'], isWritable: boolean): RawValue => {
    const path = readRawField(owner, key);
    if (typeof path !== 'string' || !path.startsWith('/')) return owner;
    const target = relocate({ kind, path: path.replaceAll('$$', '$'), isWritable });
    if (target === undefined) return owner;
    isChanged = true;
    return mapField(owner, key, () => ({ kind: 'scalar', raw: `"${escapeGoJson(target).replaceAll('$', '$$$$')}"` }));
  };
  let project = mapMounts(parseRawJson(text), (mount) =>
    readRawField(mount, 'type') === 'bind'
      ? rewrite(mount, 'source', 'bind', !readRawField(mount, 'read_only'))
      : mount,
  );
  project = mapSection(project, 'volumes', (volume) =>
    mapField(volume, 'driver_opts', (options) => rewrite(options, 'device', 'device', true)),
  );
  project = mapSection(project, 'secrets', (secret) => rewrite(secret, 'file', 'secret', false));
  project = mapSection(project, 'configs', (config) => rewrite(config, 'file', 'config', false));
  return isChanged ? stringifyRawJson(project) : text;
}
