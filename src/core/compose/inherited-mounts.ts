// Lets Compose create or start a service whose `volumes_from` names a service that has no container, such as a pruned
// one-shot. Compose refuses that, and a new container of the one-shot would run it again. So the model that Compose gets
// declares the mounts that the engine would have copied.

import type { Model } from '../state/desired.ts';
import { isAnonymous } from '../storage/location.ts';
import { isVolume } from '../storage/record.ts';
import type { Use } from '../storage/uses.ts';
import { type Draft, editModel } from './edit-model.ts';
import { type ComposeMount, type ComposeProject, escapeDollars, listServiceFiles, listVolumesFrom } from './project.ts';

/**
 * `present` are the services' containers, including those that are about to be created. `recorded` are the stack's last
 * known mounts, which tell the names of anonymous volumes. They are needed only to create a container.
 */
export function withInheritedMounts(
  model: Model,
  present: readonly { readonly service: string }[],
  recorded: readonly Use[] = [],
): Model {
  if (!model.text.includes('"volumes_from"')) return model;
  return editModel(model, (project) => {
    const visited = new Set<string>();
    const inherit = (name: string): void => {
      const service = project.services[name];
      if (!service?.volumes_from || visited.has(name)) return;
      visited.add(name);
      const entries = service.volumes_from;
      const kept: string[] = [];
      const taken = new Set([
        ...listOwnMounts(project, name, []).map(({ target }) => target),
        ...[service.tmpfs ?? []].flat().map((entry) => entry.split(':')[0]),
      ]);
      // The service's own mounts win over shared ones, and a later provider over an earlier one. Compose drops the
      // access mode of an entry, so `:ro` has no effect here either.
      for (const [index, { kind, name: provider }] of [...listVolumesFrom(service).entries()].reverse()) {
        const isMissing = kind === 'service' && !present.some((container) => container.service === provider);
        if (isMissing) inherit(provider);
        kept.unshift(
          ...(isMissing ? (project.services[provider]?.volumes_from ?? []) : entries.slice(index, index + 1)),
        );
        if (kind !== 'service') continue;
        for (const mount of listOwnMounts(project, provider, isMissing ? recorded : [])) {
          if (isMissing && !taken.has(mount.target)) service.volumes = [...(service.volumes ?? []), mount];
          taken.add(mount.target);
        }
      }
      service.volumes_from = [...new Set(kept)];
    };
    for (const name of Object.keys(project.services)) inherit(name);
  });
}

/** Lists the mounts of a container of the service, and declares its recorded anonymous volumes in the project. */
function listOwnMounts(project: Draft<ComposeProject>, name: string, recorded: readonly Use[]): Draft<ComposeMount>[] {
  const mounts = new Map<string, Draft<ComposeMount>>();
  for (const mount of project.services[name]?.volumes ?? []) mounts.set(mount.target, mount);
  for (const { path, definition } of listServiceFiles(project, name))
    if (definition.file) mounts.set(path, { type: 'bind', source: definition.file, target: path, read_only: true });
  for (const use of recorded) {
    const { location } = use;
    const target = escapeDollars(use.target);
    if (use.service !== name || !isVolume(location) || !isAnonymous(location) || mounts.get(target)?.source) continue;
    const key = `v${location.name}`;
    project.volumes = { ...project.volumes, [key]: { name: location.name, external: true } };
    mounts.set(target, { type: 'volume', source: key, target, read_only: !use.isWritable });
  }
  // The engine does not fill a shared volume from the image of the service that takes it.
  return [...mounts.values()].map((mount) =>
    mount.type === 'volume' && mount.source ? { ...mount, volume: { ...mount.volume, nocopy: true } } : mount,
  );
}
