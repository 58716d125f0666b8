// Plans where an upgrade reads the old files and puts the new ones, and refuses a layout in which that would harm other data.
import { dirname, join, relative } from 'node:path';
import { formatCaveat } from '../../../core/archive/caveats.ts';
import { listMounts } from '../../../core/compose/project.ts';
import { findHoldingMount } from '../../../core/databases/data-directory.ts';
import { formatExactImage } from '../../../core/databases/upgrade.ts';
import { Fault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { formatSize } from '../../../core/size.ts';
import { type DataLocation, describeLocation, getLocationName } from '../../../ports/data-mover.ts';
import { generationFolder, generationVolume, NO_GENERATION } from '../../../state/data-generations.ts';
import type { SwitchTarget } from '../../../state/records/data-switch.ts';
import type { DatabaseUpgrade, UpgradePlan } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { findHostPathObstacle, resolveRealPath } from '../../backup/capture/host-roots.ts';
import type { OperationContext } from '../../context.ts';
import { findServer } from '../../databases/find-server.ts';
import type { DatabaseServer } from '../../databases/server.ts';
import { createHoldFault, type VersionChange } from '../../databases/version-change.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { observeProjectContainers } from '../../runtime/project-containers.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { assertSpace, listStagingNeeds } from '../plan/free-space.ts';
import { findUnusedGeneration } from '../plan/plan-staging.ts';
import { checkMoves } from '../switch/check-moves.ts';
import { findDataReach, findUnstoppableUser, listDataUsers } from '../switch/data-users.ts';
import { defineVolume, retainedPath, retainedVolume } from '../switch/switch-targets.ts';

const MAX_NEIGHBOURS = 1_000;

export const refuseUpgrade = (service: string, reason: string, output: readonly string[] = []): Fault =>
  new Fault('UPGRADE_FAILED', `cannot upgrade database ${service}: ${reason}`, { data: { service, output } });

export const isInPlace = ({ source, target }: DatabaseUpgrade): boolean =>
  getLocationName(source) === getLocationName(target.live);

/** Throws unless the server runs and can be dumped. */
export async function inspectLiveServer(
  ctx: OperationContext,
  { resolved: { desired } }: EvaluatedStack,
  service: string,
  signal: AbortSignal,
) {
  const server = await findServer(ctx, desired, { service, kind: 'postgres' }, signal);
  const container = (await observeProjectContainers(ctx, desired.project)).find(({ id }) => id === server?.containerId);
  if (!server || !container)
    throw refuseUpgrade(
      service,
      'its old version must be running, in exactly one container; if it cannot start, revert the commit and repair that version first',
    );
  const found = await server.inspect();
  if ('obstacle' in found) throw refuseUpgrade(service, found.obstacle);
  return { server, container, ...found.facts };
}

export async function planReplacement(
  ctx: OperationContext,
  evaluated: EvaluatedStack,
  change: VersionChange,
  { safety, signal }: { readonly safety: boolean; readonly signal: AbortSignal },
): Promise<UpgradePlan> {
  const { service, from, to, server } = change;
  const { name, applied, snapshot, resolved } = evaluated;
  if (!server?.mount || !applied || to < from) throw createHoldFault(ctx.deps, evaluated, change);
  const { mount } = server;
  const old = await inspectLiveServer(ctx, evaluated, service, signal);
  const oldMount = findHoldingMount(
    old.container.mounts.map((other) => ({ ...other, target: other.destination })),
    old.dataDirectory,
  );
  if (oldMount?.kind !== 'volume' && oldMount?.kind !== 'bind')
    throw refuseUpgrade(service, `${old.dataDirectory} is in no volume or folder`);
  const deployed = await (await loadDeployedSubject(ctx, applied, signal)).resolved.project(signal);
  if (
    [mount, findHoldingMount(listMounts(deployed, service), old.dataDirectory)].some((other) => other?.volume?.subpath)
  )
    throw refuseUpgrade(service, 'its volume is mounted with a `subpath`');

  const tree = getTreeDir(ctx.deps.settings.stateDir, name);
  const locateFolder = async (declared: string): Promise<DataLocation> => {
    const path = await resolveRealPath(ctx.deps, declared);
    const realTree = await resolveRealPath(ctx.deps, tree);
    return isStrictlyWithin(path, realTree)
      ? { kind: 'folder', path: tree + path.slice(realTree.length), within: tree }
      : { kind: 'folder', path, within: dirname(path) };
  };
  const volume = mount.named && resolved.desired.volumes.find(({ key }) => key === mount.source);
  const number = await findUnusedGeneration(ctx, name, volume ? [volume.key] : [], [service], signal);
  const staging = volume ? generationVolume(name, volume.key, number) : generationFolder(number, service);
  const target: SwitchTarget = volume
    ? {
        live: { kind: 'volume', name: volume.name },
        staged: { kind: 'volume', name: staging },
        retained: retainedVolume(staging),
        create: defineVolume(resolved.desired.project, volume, mount.named ?? {}),
      }
    : {
        live: await locateFolder(mount.source),
        staged: { kind: 'folder', path: `${tree}/${staging}`, within: tree },
        retained: retainedPath(ctx.deps, { target: name }, staging),
      };
  const upgrade: DatabaseUpgrade = {
    service,
    from,
    to,
    image: server.image,
    user: server.user,
    source: oldMount.kind === 'volume' ? { kind: 'volume', name: oldMount.name } : await locateFolder(oldMount.source),
    oldLayout: { mount: oldMount.target, directory: relative(oldMount.target, old.dataDirectory) },
    newLayout: { mount: mount.target, directory: relative(mount.target, server.dataDirectory) },
    target,
  };
  const plan: UpgradePlan = {
    upgrade,
    archive: '',
    stack: name,
    target: name,
    commit: snapshot.revision.commit,
    made: { archive: '', stack: name, subject: '', madeAtMs: 0, files: [] },
    live: applied.desired.digest,
    safety,
    followGit: true,
    boot: { kind: 'double', why: 'the dump is replayed under the new version' },
    restoreJobs: [],
    volumes: volume ? [{ key: volume.key, name: staging, payload: null, hash: '', driverOpts: {}, labels: {} }] : [],
    folders: volume ? [] : [{ path: staging, to: staging, payload: '' }],
    generation: NO_GENERATION,
    replaced: isInPlace(upgrade) ? [{ kind: volume ? 'volume' : 'folder', name: getLocationName(target.live) }] : [],
    vaultKeys: [],
    ...(old.caveats.length > 0 && { caveats: old.caveats }),
    lines: [
      ...(safety ? [`back up ${name}`] : []),
      `stop ${service}, and dump ${formatSize(old.sizeBytes)} of PostgreSQL ${from} from ${describeLocation(upgrade.source)}`,
      `replay it under ${formatExactImage(server.image)}, and put the new files into ${describeLocation(target.live)}`,
      `deploy commit ${snapshot.revision.commit.slice(0, 7)}`,
    ],
  };
  const obstacle = await findStorageObstacle(ctx, evaluated, upgrade, signal);
  if (obstacle !== null) throw refuseUpgrade(service, obstacle);
  await listNeighbours(old.server, upgrade, signal);
  const moves = await checkMoves(ctx, plan, { bytes: old.sizeBytes }, [target], { signal, checksAccess: true });
  assertSpace([
    ...(await listStagingNeeds(ctx, name, [{ isFolder: !volume, bytes: old.sizeBytes }], signal)),
    ...moves.needs,
  ]);
  return {
    ...plan,
    lines: [...plan.lines, ...moves.lines, ...old.caveats.map(formatCaveat)],
  };
}

async function findStorageObstacle(
  ctx: OperationContext,
  { name, resolved }: EvaluatedStack,
  upgrade: DatabaseUpgrade,
  signal: AbortSignal,
): Promise<string | null> {
  const { deps } = ctx;
  const { payloads } = requireArchiveTools(deps);
  const {
    source,
    target: { live, create },
  } = upgrade;
  const users = await listDataUsers(ctx, await findDataReach(ctx, [source, live], signal));
  const mounts = listMounts(await resolved.project(signal));
  if (live.kind !== 'volume') {
    const declared = mounts.find(
      ({ service, target }) => service === upgrade.service && target === upgrade.newLayout.mount,
    );
    const { overlay } = deps.hostFiles;
    const isOwn =
      live.within === getTreeDir(deps.settings.stateDir, name) ||
      (overlay !== null && isStrictlyWithin(declared?.source ?? '', overlay));
    const obstacle = isOwn ? null : await findHostPathObstacle(deps, live.path);
    if (obstacle) return `${live.path} ${obstacle.detail}; ${obstacle.help}`;
  }
  if (source.kind !== 'volume') {
    const inner = [...mounts, ...users.flatMap((user) => user.mounts)].find((mount) =>
      isStrictlyWithin(mount.source, join(source.path, upgrade.oldLayout.directory)),
    );
    if (inner) return `${inner.source} is mounted by itself, and lies inside the old data directory: move it out`;
  }
  const method = await payloads.findMoveMethod(live, signal);
  if (typeof method !== 'string') return method.obstacle;
  if (!isInPlace(upgrade)) {
    const exists =
      live.kind === 'volume'
        ? await payloads.inspectVolume(live.name, signal)
        : (await payloads.findContents(live, signal)) !== 'missing';
    if (!exists && create?.driverOpts?.['device'])
      return `create ${describeLocation(live)} first, so that its device can be checked for other data`;
    if (exists && (await payloads.findMatch(live, '*', signal)))
      return `${describeLocation(live)} holds other data: mount the database's present storage, or an empty one`;
  }
  return findUnstoppableUser(users);
}

/** Lists what the old server's mount holds beside its data directory, by relative path. The switch must keep that. */
export async function listNeighbours(
  server: DatabaseServer,
  upgrade: DatabaseUpgrade,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const {
    service,
    oldLayout: { mount, directory },
    newLayout,
  } = upgrade;
  if (!isInPlace(upgrade) || directory === '') return [];
  const parents = directory.split('/').map((_, depth, names) => join(mount, ...names.slice(0, depth)));
  const lines: string[] = [];
  const { exitCode } = await server.deps.engine.exec(server.containerId, {
    command: ['find', ...parents, '-mindepth', '1', '-maxdepth', '1', '!', '-name', 'lost+found'],
    signal,
    onLine: ({ text }) => lines.length <= MAX_NEIGHBOURS && lines.push(text),
  });
  if (lines.length > MAX_NEIGHBOURS)
    throw refuseUpgrade(service, `${mount} has more than ${MAX_NEIGHBOURS} entries beside the data directory`);
  if (exitCode !== 0 || !lines.includes(join(mount, directory)) || !lines.every((line) => isWithin(line, mount)))
    throw refuseUpgrade(service, `the contents of ${mount} cannot be listed`, lines);
  const others = lines.filter((path) => !isWithin(join(mount, directory), path));
  const wanted = join(mount, newLayout.directory);
  const taken = others.find((path) => isWithin(path, wanted) || isWithin(wanted, path));
  if (taken) throw refuseUpgrade(service, `${taken} is in the way of the new data directory: move it`);
  return others.map((path) => relative(mount, path));
}
