// Overrides the replica counts of a resolved project, for manual scaling and restarts.
import type { Model } from '../../core/state/desired.ts';

/** Compose requires `scale` and `deploy.replicas` to agree. Neither is part of a service's config hash. */
export function withReplicaCounts(model: Model, counts: ReadonlyMap<string, number>): Model {
  const project = JSON.parse(model.text) as {
    services: Record<string, { scale?: number; deploy?: Record<string, unknown> }>;
  };
  for (const [service, count] of counts) {
    const spec = project.services[service];
    if (!spec) throw new Error(`the resolved project has no service ${service}`);
    if (spec.deploy) spec.deploy['replicas'] = count;
    else spec.scale = count;
    if (spec.scale !== undefined) spec.scale = count;
  }
  return { ...model, text: JSON.stringify(project) };
}
