// Starts a database's server where no client can reach it: for an upgrade, or for the trial replay of a dump.
import { editModel } from '../../core/compose/edit-model.ts';
import { escapeDollars } from '../../core/compose/project.ts';
import { withoutInitScripts } from '../../core/databases/init-scripts.ts';
import { type DatabaseKind, RECIPES } from '../../core/databases/recipes.ts';
import type { Dependencies } from '../dependencies.ts';
import { type SideContainer, startSideContainer } from './side-container.ts';

/** Starts the service without a network or init scripts. It mounts whatever the Compose model in `input` declares. */
export async function startIsolatedContainer(
  deps: Dependencies,
  kind: DatabaseKind,
  input: SideContainer,
  signal: AbortSignal,
): Promise<void> {
  const { command } = await deps.engine.readImageDefaults(input.image, signal);
  const model = editModel(input.model, (project) => {
    const service = project.services[input.service] ?? {};
    if (!service.entrypoint) service.command ??= command.map(escapeDollars);
    Object.assign(service, withoutInitScripts(service));
    service.network_mode = 'none';
    for (const key of ['networks', 'volumes_from', 'links', 'external_links'] as const) delete service[key];
    service.command?.push(...RECIPES[kind].listIsolationArgs(service.command));
  });
  await startSideContainer(deps, { ...input, model }, signal);
}
