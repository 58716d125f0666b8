// Lets Compose create or start a service whose `volumes_from` names a service that has no container, such as a pruned
// one-shot. Compose refuses that, and a new container of the one-shot would run it again. So the model that Compose gets
// declares the mounts that the engine would have copied.

import type { ObservedIndex } from '../diff/observed-index.ts';
import type { Model } from '../state/desired.ts';
import { isAnonymous } from '../storage/location.ts';
import { isVolume } from '../storage/record.ts';
import type { Use } from '../storage/uses.ts';
import { type Draft, editModel } from './edit-model.ts';
import { type ComposeMount, type ComposeProject, escapeDollars, listServiceFiles, listVolumesFrom } from './project.ts';

/** The containers of a project, including those that are about to be created. */
type Present = readonly { readonly service: string }[];

const hasVolumesFrom = ({ text }: Model): boolean => text.includes('"volumes_from"');

const isMissing = (present: Present, name: string): boolean => !present.some(({ service }) => service === name);

/**
 * Declares by name the anonymous volumes that the providers without a container have left, so that they are inherited
 * like any other volume. `recorded` are the stack's last known mounts.
 */
export function withAnonymousVolumes(
  model: Model,
  present: Present,
  recorded: readonly Use[],
  existing: Pick<ObservedIndex['volumes'], 'has'>,
): Model {
  if (!hasVolumesFrom(model)) return model;
  return editModel(model, (project) => {
    const entries = Object.values(project.services).flatMap(listVolumesFrom);
    const missing = entries.flatMap(({ kind, name }) => (kind === 'service' && isMissing(present, name) ? name : []));
    for (const { service, location, isWritable, ...use } of recorded) {
      const provider = missing.includes(service) ? project.services[service] : undefined;
      if (!provider || !isVolume(location) || !isAnonymous(location) || !existing.has(location.name)) continue;
      const target = escapeDollars(use.target);
      const { volumes: mounts = [] } = provider;
      if (mounts.some((mount) => mount.target === target && mount.source)) continue;
      const source = `v${location.name}`;
      project.volumes = { ...project.volumes, [source]: { name: location.name, external: true } };
      const others = mounts.filter((mount) => mount.target !== target);
      provider.volumes = [...others, { type: 'volume', source, target, read_only: !isWritable }];
    }
  });
}

/** Replaces each provider without a container by its mounts. To create a container, call `withAnonymousVolumes` first. */
export function withInheritedMounts(model: Model, present: Present): Model {
  if (!hasVolumesFrom(model)) return model;
  return editModel(model, (project) => {
    const visited = new Set<string>();
    for (const name of Object.keys(project.services)) inheritMounts(project, name, present, visited);
  });
}

function inheritMounts(project: Draft<ComposeProject>, name: string, present: Present, visited: Set<string>): void {
  const service = project.services[name];
  if (!service?.volumes_from || visited.has(name)) return;
  visited.add(name);
  const kept: string[] = [];
  const taken = new Set([
    ...listOwnMounts(project, name).map(({ target }) => target),
    ...[service.tmpfs ?? []].flat().map((entry) => entry.split(':')[0]),
  ]);
  // The service's own mounts win over shared ones, and a later provider over an earlier one. Compose drops the access
  // mode of an entry, so `:ro` has no effect here either.
  for (const entry of service.volumes_from.toReversed()) {
    const [source] = listVolumesFrom({ volumes_from: [entry] });
    const provider = source?.kind === 'service' ? source.name : null;
    const isReplaced = provider !== null && isMissing(present, provider);
    if (isReplaced) inheritMounts(project, provider, present, visited);
    kept.unshift(...(isReplaced ? (project.services[provider]?.volumes_from ?? []) : [entry]));
    for (const mount of provider === null ? [] : listOwnMounts(project, provider)) {
      if (isReplaced && !taken.has(mount.target)) service.volumes = [...(service.volumes ?? []), withoutCopy(mount)];
      taken.add(mount.target);
    }
  }
  service.volumes_from = [...new Set(kept)];
}

const listOwnMounts = (project: ComposeProject, name: string): readonly ComposeMount[] => [
  ...(project.services[name]?.volumes ?? []),
  ...listServiceFiles(project, name).flatMap(({ path, definition: { file } }) =>
    file ? { type: 'bind', source: file, target: path, read_only: true } : [],
  ),
];

/** The engine does not fill a shared volume from the image of the service that takes it. */
const withoutCopy = (mount: ComposeMount): ComposeMount =>
  mount.type === 'volume' && mount.source ? { ...mount, volume: { ...mount.volume, nocopy: true } } : mount;
