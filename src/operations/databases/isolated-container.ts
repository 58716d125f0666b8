// Starts a database's server where no client can reach it: for an upgrade, or for the trial replay of a dump.
import { editModel } from '../../core/compose/edit-model.ts';
import { escapeDollars } from '../../core/compose/project.ts';
import { withoutInitScripts } from '../../core/databases/init-scripts.ts';
import type { DatabaseKind } from '../../core/databases/recipe.ts';
import type { Dependencies } from '../dependencies.ts';
import { type SideContainer, startSideContainer } from './side-container.ts';

/**
 * Arguments for an isolated PostgreSQL server. Without a network, it cannot listen on the live server's addresses or
 * reach the archive of its write-ahead log.
 */
const POSTGRES_SETTINGS = ['listen_addresses=localhost', 'logging_collector=off', 'archive_mode=off'];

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
    if (kind === 'postgres' && /^(?:postgres$|-)/.test(service.command?.[0] ?? ''))
      service.command?.push(...POSTGRES_SETTINGS.flatMap((setting) => ['-c', setting]));
  });
  await startSideContainer(deps, { ...input, model }, signal);
}
