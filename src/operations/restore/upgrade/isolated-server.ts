// Runs the old or the new server of an upgrade where no client can reach it.
import { join } from 'node:path';
import { type Draft, editModel } from '../../../core/compose/edit-model.ts';
import type { ComposeProject } from '../../../core/compose/project.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { DatabaseUpgrade, UpgradePlan } from '../../../state/records/restore-plan.ts';
import { startIsolatedContainer } from '../../databases/isolated-container.ts';
import { DatabaseServer } from '../../databases/server.ts';
import { mountData, SIDE_ROLES, toSideName } from '../../databases/side-container.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { Resolved } from '../../resolve/resolved.ts';
import { refuseUpgrade } from './plan-replacement.ts';

type Role = 'old' | 'new';

const SOCKET_FOLDERS = ['/run/postgresql', '/var/run/postgresql', '/tmp'];
const LOG_LINES = 10;

/** Besides the network, a client could use a socket in a shared mount. So the data is all that the server can write to. */
function mountUpgradeData(project: Draft<ComposeProject>, upgrade: DatabaseUpgrade, role: Role): void {
  const service = project.services[upgrade.service] ?? {};
  const [data, { mount: target }] =
    role === 'old' ? [upgrade.source, upgrade.oldLayout] : [upgrade.target.staged, upgrade.newLayout];
  mountData(project, upgrade.service, data, target);
  service.volumes = (service.volumes ?? []).map((mount) => {
    if (mount.target === target || !mount.source) return mount;
    const isForSockets = SOCKET_FOLDERS.some((folder) => isWithin(folder, mount.target));
    return isForSockets
      ? { type: 'tmpfs', target: mount.target, tmpfs: { mode: 0o1777 } }
      : { ...mount, read_only: true };
  });
}

export async function startIsolatedServer(
  deps: Dependencies,
  upgrade: DatabaseUpgrade,
  { role, resolved, image }: { readonly role: Role; readonly resolved: Resolved; readonly image: string },
  signal: AbortSignal,
): Promise<DatabaseServer> {
  const { service } = upgrade;
  const { desired } = resolved;
  const name = toSideName(desired.project, service, role);
  const model = editModel(await resolved.model(signal), (project) => mountUpgradeData(project, upgrade, role));
  await startIsolatedContainer(deps, 'postgres', { name, desired, model, service, image }, signal);
  return connect(deps, upgrade, role, name, signal);
}

/** Waits for the server, and makes sure that it runs on the planned files. The dump of any others would verify too. */
export async function connect(
  deps: Dependencies,
  upgrade: DatabaseUpgrade,
  role: Role,
  container: string,
  signal: AbortSignal,
): Promise<DatabaseServer> {
  const { service } = upgrade;
  const [major, { mount, directory }] =
    role === 'old' ? [upgrade.from, upgrade.oldLayout] : [upgrade.to, upgrade.newLayout];
  const server = new DatabaseServer(deps, container, { service, kind: 'postgres' }, signal);
  try {
    await server.waitUntilReady();
  } catch (error) {
    if (signal.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
    const log = await Array.fromAsync(deps.engine.logs(container, { tail: LOG_LINES, signal }), ({ text }) => text);
    // A message is published, so it takes only the name of a setting from the log.
    const [, setting] = /parameter "([\w.]+)"/.exec(log.join()) ?? [];
    const problem = setting ? `rejects the setting ${setting}` : 'does not start in an isolated container';
    throw refuseUpgrade(service, `PostgreSQL ${major} ${problem}`, log);
  }
  const found = await server.findDataDirectory();
  if (found !== join(mount, directory))
    throw refuseUpgrade(service, `PostgreSQL ${major} uses ${found} instead of ${join(mount, directory)}`);
  return server;
}

/** Shuts the servers down, and removes their containers. It is idempotent. */
export async function removeIsolatedServers(
  { jobs }: Dependencies,
  { target, upgrade }: UpgradePlan,
  signal: AbortSignal,
): Promise<void> {
  await Promise.all(
    SIDE_ROLES.map(async (role) => {
      const name = toSideName(getProjectName(target), upgrade.service, role);
      await jobs.kill(name, signal);
      await jobs.remove(name, signal);
    }),
  );
}
