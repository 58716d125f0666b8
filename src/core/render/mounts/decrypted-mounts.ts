// Points the mounts of a Compose model at decrypted files. It keeps Compose's spelling and key order, because the text is hashed.

import { unescapeDollars } from '../../compose/project.ts';
import type { ContainerJob } from '../../hook/job.ts';
import {
  getRawEntries,
  getRawField,
  mapField,
  mapSection,
  parseRawJson,
  type RawValue,
  rawEntry,
  stringifyRawJson,
  toJs,
} from '../raw-json.ts';
import { escapeGoJson } from '../secrets/token.ts';

export interface DecryptedBind {
  readonly service: string;
  /** The target of the declared mount. It equals `target` unless the file is in a mounted folder. */
  readonly declaredTarget: string;
  readonly source: string;
  readonly target: string;
}

export interface DecryptedMounts {
  readonly binds: DecryptedBind[];
  /** Name → plaintext path. */
  readonly secrets: Map<string, string>;
  readonly configs: Map<string, string>;
}

/** Job names are not unique across phases, so jobs are identified by what decides their mounts. */
export const jobVolumesKey = ({ service, volumes }: ContainerJob): string => JSON.stringify([service, volumes]);

const string = (text: string): RawValue => ({ kind: 'scalar', raw: `"${escapeGoJson(text).replaceAll('$', '$$$$')}"` });

export function withDecryptedMounts(model: string, mounts: DecryptedMounts): string {
  if (mounts.binds.length + mounts.secrets.size + mounts.configs.size === 0) return model;
  let project = mapSection(parseRawJson(model), 'services', (service, name) => {
    const binds = mounts.binds.filter((bind) => bind.service === name);
    return mapField(service, 'volumes', (volumes) => rewriteVolumes(volumes, binds));
  });
  for (const section of ['secrets', 'configs'] as const)
    project = mapSection(project, section, (definition, key) => {
      const path = mounts[section].get(key);
      return path ? mapField(definition, 'file', () => string(path)) : definition;
    });
  return stringifyRawJson(project);
}

function rewriteVolumes(volumes: RawValue, binds: readonly DecryptedBind[]): RawValue {
  if (volumes.kind !== 'array') return volumes;
  const items = [...volumes.items];
  for (const [index, declared] of volumes.items.entries()) {
    const declaredTarget = unescapeDollars(String(toJs(getRawField(declared, 'target') ?? string(''))));
    for (const { source, target } of binds.filter((bind) => bind.declaredTarget === declaredTarget)) {
      const entries = [
        rawEntry('type', string('bind')),
        rawEntry('source', string(source)),
        rawEntry('target', string(target)),
        rawEntry('read_only', { kind: 'scalar', raw: 'true' }),
        // This carries over SELinux labelling.
        ...getRawEntries(declared).filter(({ key }) => key === 'bind'),
      ];
      items[target === declaredTarget ? index : items.length] = { kind: 'object', entries };
    }
  }
  return { kind: 'array', items };
}
