// Compares a running container, field by field, with the one that a takeover would create in its place. A setting that
// is removed or replaced is reported as lost.

import { resolve } from 'node:path';
import { type ComposeProject, listMounts, listServiceFiles } from '../compose/project.ts';
import type { FieldChange } from '../diff/change.ts';
import { isSameReference } from '../images/pins.ts';
import { isPlainSetting } from '../render/secrets/private-values.ts';
import { displayField, HIDDEN } from '../render/secrets/secret-values.ts';
import type { DesiredService, Resources } from '../state/desired.ts';
import { formatImage } from '../state/image-pin.ts';
import type { ObservedContainer } from '../state/observed.ts';
import { flattenSettings, ITEM_SEPARATOR, type RunningSettings, readServiceSettings } from './settings.ts';

export interface Difference {
  /** With secrets masked. */
  readonly field: FieldChange;
  /** Names what is lost, without its value. Null if nothing is. */
  readonly loss: string | null;
}

export interface Successor {
  readonly project: ComposeProject;
  readonly service: DesiredService;
  /** The ID of the image that it gets, if that is known before the deploy. */
  readonly imageId: string | undefined;
  /** Set if the service's image is built, and so can be compared only after the build. */
  readonly isBuilt: boolean;
}

export function compareContainer(
  container: ObservedContainer,
  running: RunningSettings,
  { project, service, imageId, isBuilt }: Successor,
): Difference[] {
  const wanted = readServiceSettings(project, service.name);
  const [before, defaults, after] = [running.container, running.image, wanted].map(flattenSettings) as [
    Map<string, string>,
    Map<string, string>,
    Map<string, string>,
  ];
  // A new entrypoint discards the image's command.
  if (wanted.entrypoint) defaults.delete('command');
  const imageName = before.get('image') ?? '';
  if (imageId === container.imageId || isBuilt) for (const fields of [before, after]) fields.delete('image');
  else if (isSameReference(imageName, service.image))
    before.set('image', `${imageName} (${formatImage({ id: container.imageId, digest: null })})`);
  before.set('container_name', container.name);
  after.set('container_name', service.containerName ?? `${container.project}-${service.name}-${container.number}`);
  // Aliases that equal the container's or the service's name are ignored, because every container has them.
  for (const fields of [before, after])
    for (const [key, alias] of fields)
      if (key.includes(`.aliases${ITEM_SEPARATOR}`) && [container.name, service.name].includes(alias))
        fields.delete(key);
  if (container.detail) {
    addResources(before, container.detail.resources);
    addResources(after, service.resources);
  }
  const differences: Difference[] = [];
  for (const key of [...new Set([...before.keys(), ...after.keys()])].sort()) {
    const [old, next] = [before.get(key), after.get(key) ?? defaults.get(key)];
    if (old === next) continue;
    const [path = '', item] = key.split(ITEM_SEPARATOR);
    const isLost = Boolean(old) && (old !== defaults.get(key) || next === '');
    const field = maskField(service, { path, before: old ?? null, after: next ?? null });
    differences.push({ field, loss: isLost ? (item === undefined ? path : `${path} ${field.before}`) : null });
  }
  return differences;
}

function addResources(fields: Map<string, string>, { restart, memoryBytes, nanoCpus }: Resources): void {
  if (restart !== 'no') fields.set('restart', restart);
  if (memoryBytes > 0) fields.set('mem_limit', String(memoryBytes));
  // Compose passes the number of CPUs through a 32-bit float.
  if (nanoCpus > 0) fields.set('cpus', String(Math.round(nanoCpus / 1e6) / 1e3));
}

/**
 * Masks the values of a changed field that may be secrets. Windlass does not know the secrets of a container that it
 * did not create, so an old value is shown only if it is recognizably a plain setting.
 */
function maskField({ fields }: DesiredService, { path, before, after }: FieldChange): FieldChange {
  const isSecret = Object.entries(fields).some(
    ([key, value]) => (key === path || key.startsWith(`${path}.`)) && displayField(key, value, fields) === HIDDEN,
  );
  const mask = (value: string | null, isHidden: boolean): string | null =>
    value === '' ? '""' : value !== null && isHidden ? HIDDEN : value;
  return { path, before: mask(before, isSecret || !isPlainSetting(path, before ?? '')), after: mask(after, isSecret) };
}

export interface MountChange {
  readonly target: string;
  /** A host path or the name of a volume. Null if nothing is mounted there. */
  readonly from: string | null;
  readonly to: string | null;
  readonly wasReadOnly: boolean;
  readonly isReadOnly: boolean;
}

/** Anonymous volumes are left out, because a new container inherits them. */
export function compareMounts(container: ObservedContainer, { project, service }: Successor): MountChange[] {
  const declared = project.services[service.name];
  const wanted = new Map<string, { readonly source: string; readonly isReadOnly: boolean }>();
  for (const { type, source, target, named, read_only: isReadOnly = false } of listMounts(project, service.name))
    if (named || type === 'bind') wanted.set(resolve(target), { source: named?.name ?? resolve(source), isReadOnly });
  for (const { path, definition } of listServiceFiles(project, service.name))
    if (definition.file) wanted.set(path, { source: resolve(definition.file), isReadOnly: true });
  const inherits = Boolean(declared?.volumes_from?.length || declared?.use_api_socket);
  const running = new Map(
    container.mounts
      .filter(({ kind, name }) => kind === 'bind' || (kind === 'volume' && !/^(?:[0-9a-f]{64})?$/.test(name)))
      .filter(({ destination }) => !inherits || wanted.has(resolve(destination)))
      .map(({ kind, name, source, destination, isReadOnly = false }) => [
        resolve(destination),
        { source: kind === 'bind' ? resolve(source) : name, isReadOnly },
      ]),
  );
  return [...new Set([...running.keys(), ...wanted.keys()])].sort().flatMap((target) => {
    const [old, next] = [running.get(target), wanted.get(target)];
    if (old?.source === next?.source && old?.isReadOnly === next?.isReadOnly) return [];
    const [wasReadOnly, isReadOnly] = [old?.isReadOnly ?? false, next?.isReadOnly ?? false];
    return [{ target, from: old?.source ?? null, to: next?.source ?? null, wasReadOnly, isReadOnly }];
  });
}
