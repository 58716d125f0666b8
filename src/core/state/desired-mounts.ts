// Reads a service's volumes and bind mounts from its stored definition, which is available without Compose.
import type { DesiredService } from './desired.ts';
import type { ObservedContainer } from './observed.ts';

export type ServiceMount = ObservedContainer['mounts'][number] & { readonly isWritable: boolean };

/** As on a container, `name` is set for a named volume and `source` for a bind mount. Other kinds have neither. */
export function listServiceMounts({ fields, volumeAt }: DesiredService): readonly ServiceMount[] {
  const mounts: ServiceMount[] = [];
  for (let position = 0; ; position++) {
    const read = (key: string): string | undefined => fields[`volumes.${position}.${key}`];
    const [kind = '', destination] = [read('type'), read('target')];
    if (destination === undefined) return mounts;
    mounts.push({
      kind,
      name: volumeAt?.[destination] ?? '',
      source: kind === 'bind' ? trimSlash(read('source') ?? '').replaceAll('$$', '$') : '',
      destination: trimSlash(destination),
      isWritable: read('read_only') !== 'true',
    });
  }
}

const trimSlash = (path: string): string => path.replace(/(?<=.)\/$/, '');
