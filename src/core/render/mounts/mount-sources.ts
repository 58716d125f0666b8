// Finds and rewrites the host paths that a resolved project mounts. Compose's spelling is kept, because it is hashed.
import { type ComposeProject, listMounts } from '../../compose/project.ts';
import { getRawField, parseRawJson, type RawValue, stringifyRawJson, toJs } from '../raw-json.ts';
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
    const path = readField(owner, key);
    if (typeof path !== 'string' || !path.startsWith('/')) return owner;
    const target = relocate({ kind, path: path.replaceAll('$$', '$'), isWritable });
    if (target === undefined) return owner;
    isChanged = true;
    return mapAt(owner, [key], () => ({ kind: 'scalar', raw: `"${escapeGoJson(target).replaceAll('$', '$$$$')}"` }));
  };
  let project = mapAt(parseRawJson(text), ['services', '*', 'volumes', '*'], (mount) =>
    readField(mount, 'type') === 'bind' ? rewrite(mount, 'source', 'bind', !readField(mount, 'read_only')) : mount,
  );
  project = mapAt(project, ['volumes', '*', 'driver_opts'], (options) => rewrite(options, 'device', 'device', true));
  project = mapAt(project, ['secrets', '*'], (secret) => rewrite(secret, 'file', 'secret', false));
  project = mapAt(project, ['configs', '*'], (config) => rewrite(config, 'file', 'config', false));
  return isChanged ? stringifyRawJson(project) : text;
}

function readField(owner: RawValue, key: string): unknown {
  const field = getRawField(owner, key);
  return field && toJs(field);
}

/** Replaces the values at a path of keys, in which `*` matches every key or item. */
function mapAt(value: RawValue, [key, ...rest]: readonly string[], change: (value: RawValue) => RawValue): RawValue {
  if (key === undefined) return change(value);
  if (value.kind === 'scalar') return value;
  if (value.kind === 'array') return { kind: 'array', items: value.items.map((item) => mapAt(item, rest, change)) };
  const entries = value.entries.map((entry) =>
    key === '*' || key === entry.key ? { ...entry, value: mapAt(entry.value, rest, change) } : entry,
  );
  return { kind: 'object', entries };
}
