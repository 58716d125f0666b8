// Runs the old or the new PostgreSQL server of a database upgrade in a container that no client can reach.
import { join, posix } from 'node:path';
import { type Draft, editModel } from '../../../core/compose/edit-model.ts';
import { type ComposeProject, type ComposeService, escapeDollars } from '../../../core/compose/project.ts';
import { isEngineUnavailable } from '../../../core/engine-availability.ts';
import { Fault } from '../../../core/fault.ts';
import { isWithin } from '../../../core/paths.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import type { DatabaseUpgrade, UpgradePlan } from '../../../state/records/restore-plan.ts';
import { startIsolatedContainer } from '../../databases/isolated-container.ts';
import { DatabaseServer } from '../../databases/server.ts';
import { mountData, type SideRole, toSideName } from '../../databases/side-container.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { Resolved } from '../../resolve/resolved.ts';
import { refuseUpgrade } from './plan-replacement.ts';

type Role = 'old' | 'new';

const SOCKET_FOLDERS = ['/run/postgresql', '/var/run/postgresql', '/tmp'];
const LOG_LINES = 10;

/**
 * Mounts the server's data, and makes that the only shared storage that it can write to. Otherwise a client could reach
 * the server through a socket in a shared mount, even without a network.
 */
function mountUpgradeData(project: Draft<ComposeProject>, upgrade: DatabaseUpgrade, role: Role): void {
  const service = project.services[upgrade.service] ?? {};
  const [data, { mount: target }] =
    role === 'old' ? [upgrade.source, upgrade.oldLayout] : [upgrade.target.staged, upgrade.newLayout];
  if (role === 'new') unmountOldVolume(project, upgrade, target);
  mountData(project, upgrade.service, { data, target });
  service.volumes = (service.volumes ?? []).map((mount) => {
    // With a private SELinux label, a second container would take the mount from the first.
    if (mount.bind?.selinux) mount.bind.selinux = 'z';
    if (mount.target === target || !mount.source) return mount;
    const isForSockets = SOCKET_FOLDERS.some((folder) => isWithin(folder, mount.target));
    return isForSockets
      ? { type: 'tmpfs', target: mount.target, tmpfs: { mode: 0o1777 } }
      : { ...mount, read_only: true };
  });
}

/**
 * The new version's definition may still mount the old server's volume, as a rehearsal's copy does with an anonymous
 * one. The new server would then be stopped with the other users of that volume, before the dump is replayed.
 */
function unmountOldVolume(
  project: Draft<ComposeProject>,
  { service, source }: DatabaseUpgrade,
  dataMount: string,
): void {
  const definition = project.services[service];
  if (!definition?.volumes || source.kind !== 'volume') return;
  definition.volumes = definition.volumes.filter(
    (mount) => mount.target === dataMount || project.volumes?.[mount.source ?? '']?.name !== source.name,
  );
}

const normalizeRunPath = (path: string): string => posix.resolve(path).replace(/^\/var(?=\/run(?:\/|$))/, '');

/** Frees the folder of the server's socket for a volume that only the upgrade's containers share. */
function unmountSockets(service: Draft<ComposeService>, folder: string): void {
  const isOther = (target: string): boolean => normalizeRunPath(target) !== normalizeRunPath(folder);
  service.volumes = (service.volumes ?? []).filter(({ target }) => isOther(target));
  if (service.tmpfs) service.tmpfs = service.tmpfs.filter((entry) => isOther(entry.replace(/:.*/, '')));
}

/** Returns the folder in which the live server has its socket, or null if that is part of its data's mount. */
export async function findSocketFolder(
  live: DatabaseServer,
  { service, oldLayout: { mount, directory } }: DatabaseUpgrade,
  signal: AbortSignal,
): Promise<string | null> {
  const lines: string[] = [];
  const { exitCode } = await live.deps.engine.exec(live.containerId, {
    command: ['head', '-n', '5', join(mount, directory, 'postmaster.pid')],
    signal,
    onLine: ({ text }) => lines.push(text),
  });
  const folder = lines[4];
  if (exitCode !== 0 || !folder?.startsWith('/'))
    throw refuseUpgrade(service, 'its server has no socket in a folder', lines);
  return isWithin(folder, mount) ? null : folder;
}

export interface IsolatedServerInput {
  readonly role: Role;
  readonly resolved: Resolved;
  readonly image: string;
  /** The folder of the server's socket. It gets a volume of its own, which `startDumpClient` mounts too. */
  readonly sockets?: string | null;
}

export async function startIsolatedServer(
  deps: Dependencies,
  upgrade: DatabaseUpgrade,
  { role, resolved, image, sockets }: IsolatedServerInput,
  signal: AbortSignal,
): Promise<DatabaseServer> {
  const { service } = upgrade;
  const { desired } = resolved;
  const name = toSideName(desired.project, service, role);
  const model = editModel(await resolved.model(signal), (project) => {
    mountUpgradeData(project, upgrade, role);
    const definition = project.services[service];
    if (!definition || !sockets) return;
    unmountSockets(definition, sockets);
    definition.volumes?.push({ type: 'volume', target: escapeDollars(sockets) });
  });
  await startIsolatedContainer(deps, 'postgres', { name, desired, model, service, image }, signal);
  return connect(deps, upgrade, role, name, signal);
}

/**
 * Starts a container of the new PostgreSQL image to dump the isolated old server, because only the new version's dump
 * allows for what has changed between the versions. The container has the old server's credentials and socket, so it
 * logs in as a backup does.
 */
export async function startDumpClient(
  deps: Dependencies,
  upgrade: DatabaseUpgrade,
  { resolved, sockets }: Pick<IsolatedServerInput, 'resolved' | 'sockets'>,
  signal: AbortSignal,
): Promise<DatabaseServer> {
  const { service, oldLayout } = upgrade;
  const { desired } = resolved;
  const old = (await deps.engine.observeProject(desired.project, signal)).find(
    ({ name }) => name === toSideName(desired.project, service, 'old'),
  );
  const volume = old?.mounts.find(
    ({ destination }) => sockets && normalizeRunPath(destination) === normalizeRunPath(sockets),
  );
  if (sockets && !volume) throw refuseUpgrade(service, 'the socket of its old server cannot be shared');
  const model = editModel(await resolved.model(signal), (project) => {
    mountUpgradeData(project, upgrade, 'old');
    const definition = project.services[service] ?? {};
    for (const mount of definition.volumes ?? []) if (mount.target === oldLayout.mount) mount.read_only = true;
    // The script that runs the dump finds the server's socket through a file in the data directory.
    definition.environment = {
      ...definition.environment,
      PGDATA: escapeDollars(join(oldLayout.mount, oldLayout.directory)),
    };
    definition.entrypoint = ['sleep', String(2 ** 31 - 1)];
    definition.command = [];
    if (!sockets || !volume) return;
    unmountSockets(definition, sockets);
    mountData(project, service, { data: { kind: 'volume', name: volume.name }, target: escapeDollars(sockets) });
  });
  const name = toSideName(desired.project, service, 'tool');
  await startIsolatedContainer(deps, 'postgres', { name, desired, model, service, image: upgrade.image.id }, signal);
  return new DatabaseServer(deps, name, { service, kind: 'postgres' }, signal);
}

/**
 * Waits for the server, and makes sure that it runs on the planned files. The later comparison of rows would not notice
 * a dump of the wrong files.
 */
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
    // The error message is published, and the log may hold private data, so quote only the name of a setting from it.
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
  const toName = (role: SideRole): string => toSideName(getProjectName(target), upgrade.service, role);
  // Remove the dump client first, or the volume with the old server's socket would outlive that server's container.
  await jobs.remove(toName('tool'), signal);
  await Promise.all(
    [toName('old'), toName('new')].map(async (name) => {
      await jobs.kill(name, signal);
      await jobs.remove(name, signal);
    }),
  );
}
