// Edits a resolved Compose project before it is handed back to Compose. The result is no longer formatted as Compose
// prints it, so Windlass must never hash it.

import { toPreStartName } from '../diff/compose-hooks.ts';
import type { Model } from '../state/desired.ts';
import { type ComposeProject, parseEscapedProject } from './project.ts';

export type Draft<Value> = { -readonly [Key in keyof Value]: Draft<Value[Key]> };

/** `edit` changes a copy in which every `$` is still doubled. */
export function editModel(model: Model, edit: (project: Draft<ComposeProject>) => void): Model {
  const project = parseEscapedProject(model.text) as Draft<ComposeProject>;
  edit(project);
  return { ...model, text: JSON.stringify(project) };
}

/** Compose requires `scale` and `deploy.replicas` to agree. Neither is part of a service's config hash. */
export const withReplicas = (model: Model, name: string, count: number): Model =>
  editModel(model, ({ services: { [name]: service } }) => {
    if (!service) throw new Error(`the resolved project has no service ${name}`);
    if (service.deploy) service.deploy.replicas = count;
    if (!service.deploy || service.scale !== undefined) service.scale = count;
  });

/** Removes the `pre_start` hooks of all services, or only those that `names` lists as `toPreStartName` calls them. */
export function withoutPreStartHooks(model: Model, names?: readonly string[]): Model {
  if (names?.length === 0) return model;
  return editModel(model, ({ services }) => {
    for (const [name, service] of Object.entries(services))
      if (names?.includes(toPreStartName(name)) ?? true) delete service.pre_start;
  });
}
