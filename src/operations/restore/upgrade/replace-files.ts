// Replaces a database's files with those of a later major version, or returns to the old ones. It records a restore's phases:
//
//   begun     The old server serves, while the new one is prepared.
//   staged    The old server stops, and its dump is replayed.
//   booted    The new files are verified, and the switch moves them into place.
//   switched  Clients may have written to the new files, so there is no way back.

import { join } from 'node:path';
import { countBytes } from '../../../core/async/count-bytes.ts';
import { listMounts } from '../../../core/compose/project.ts';
import type { Change } from '../../../core/diff/change.ts';
import { listProjectContainers } from '../../../core/diff/containers.ts';
import { Fault, ignoreFault } from '../../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../../core/paths.ts';
import { plural } from '../../../core/plural.ts';
import { formatDuration } from '../../../core/spec/duration.ts';
import { LABELS } from '../../../core/state/labels.ts';
import { getProjectName } from '../../../core/state/stack-id.ts';
import { getLocationName } from '../../../ports/data-mover.ts';
import { attempts } from '../../../state/attempts.ts';
import type { UpgradePlan } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { escapeTarGlob } from '../../backup/capture/data-location.ts';
import { advanceLog } from '../../databases/advance-log.ts';
import { findServer } from '../../databases/find-server.ts';
import type { DatabaseServer } from '../../databases/server.ts';
import { runTool } from '../../databases/side-container.ts';
import { loadDeployedSubject } from '../../hooks/load-revision.ts';
import { isActiveContainer } from '../../lifecycle/running-containers.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { beginStorageChange } from '../../start-check/begin-change.ts';
import { recordLiveUses } from '../dropped-data.ts';
import type { RestoreJournal } from '../restore-journal.ts';
import { removeStagedData } from '../stage-data.ts';
import { isMoveComplete } from '../switch/data-moves.ts';
import {
  planSwitch,
  releaseUsers,
  removeSwitchLeftovers,
  stopDataUsers,
  switchData,
  undoSwitch,
} from '../switch/data-switch.ts';
import { reportLog } from '../write-ahead-logs.ts';
import { assertExtensionTables } from './assert-extensions.ts';
import {
  connect,
  findSocketFolder,
  removeIsolatedServers,
  startDumpClient,
  startIsolatedServer,
} from './isolated-server.ts';
import { inspectLiveServer, listNeighbours, refuseUpgrade } from './plan-replacement.ts';

export type UpgradeJournal = RestoreJournal & { readonly plan: UpgradePlan };

const RESTART_TIMEOUT_MS = 60_000;
const SET_OWNER = 'chown -- "$1" /data && chmod -- "$2" /data';

/** Throws if the upgrade would lose some of the live server's data. It changes nothing. */
export async function checkLiveServer(journal: UpgradeJournal, evaluated: EvaluatedStack, signal: AbortSignal) {
  const { ctx } = journal;
  const { service } = journal.plan.upgrade;
  const { resolved } = await loadDeployedSubject(ctx, evaluated.applied!, signal);
  // A backup of its files may have restarted the server just now. If it does not answer, the inspection says why.
  const starting = await findServer(ctx, resolved.desired, { service, kind: 'postgres' }, signal);
  await starting?.waitUntilReady(RESTART_TIMEOUT_MS).catch(ignoreFault);
  const live = await inspectLiveServer(ctx, evaluated, service, signal);
  await assertExtensionTables(journal, service, { ...live, resolved }, signal);
  return { live, resolved };
}

/**
 * Dumps the old server, replays the dump in the new one and moves the new files into place (the phases `begun` to
 * `switched`). The project folder must have the new revision's files.
 */
export async function replaceFiles(
  journal: UpgradeJournal,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<void> {
  const { ctx, plan } = journal;
  const { deps } = ctx;
  const { upgrade } = plan;
  const { service, target } = upgrade;
  const { live, resolved } = await checkLiveServer(journal, evaluated, signal);
  const sockets = await findSocketFolder(live.server, upgrade, signal);
  const fresh = await prepareNewServer(journal, evaluated, live.server, signal);
  await recordLiveUses(journal);

  journal.report(`PostgreSQL ${upgrade.to}`, 'starts with the settings of the old server', {
    phase: 'staged',
    downSinceMs: deps.clock.nowMs(),
  });
  const switching = { generation: journal.record.before.generation, unkept: [] };
  await planSwitch(journal, { ...switching, targets: [target] }, signal);
  await stopDataUsers(journal, signal);
  const stopped = await readStarts(journal);
  if (stopped === null) throw refuseUpgrade(service, 'its old server does not stay stopped');
  journal.report(`PostgreSQL ${upgrade.from}`, 'stopped', { stoppedServer: stopped });
  const old = await startIsolatedServer(
    deps,
    upgrade,
    { role: 'old', resolved, image: live.container.imageId, sockets },
    signal,
  );
  // Clients could write until the server stopped.
  await assertExtensionTables(journal, service, { server: old, container: live.container, resolved }, signal);
  const excluded = (await listNeighbours(old, upgrade, signal)).map(escapeTarGlob);
  if (excluded.length > 0) await planSwitch(journal, { ...switching, targets: [{ ...target, excluded }] }, signal);

  journal.report('rows', 'being replayed');
  const dump = (await startDumpClient(deps, upgrade, { resolved, sockets }, signal)).dump();
  await journal.withProgress((report) =>
    fresh.replay(countBytes(dump.stream, (bytes) => report(`replaying ${service}`, bytes, null))),
  );
  const tables = dump.getTables();
  await fresh.assertRows(tables);
  await removeIsolatedServers(deps, plan, signal);
  const rows = tables.reduce((sum, table) => sum + table.rows, 0);
  journal.report('rows', `${plural(rows, 'row')} in ${plural(tables.length, 'table')}, as in the dump`, {
    phase: 'booted',
  });
  await switchFiles(journal, signal);
}

/**
 * Starts the new server on empty storage while the old one still serves. A new version that rejects its mounts or the
 * old settings thus fails before any downtime.
 */
async function prepareNewServer(
  journal: UpgradeJournal,
  { resolved }: EvaluatedStack,
  live: DatabaseServer,
  signal: AbortSignal,
): Promise<DatabaseServer> {
  const { deps } = journal.ctx;
  const { upgrade } = journal.plan;
  const { service, target, newLayout } = upgrade;
  const { desired } = resolved;
  const { staged } = target;
  const image = upgrade.image.id;
  await removeStagedData(journal, signal);
  const labels = { 'com.docker.compose.project': desired.project, [LABELS.restore]: journal.record.id };
  if (staged.kind === 'volume') await requireArchiveTools(deps).payloads.createVolume({ ...staged, labels }, signal);
  else await deps.files.ensureFolder(staged.path);
  // A server that does not start as root cannot make the storage its own.
  const owner = desired.owners.find(({ volume }) => volume === getLocationName(target.live));
  const args = owner ? [`${owner.uid}:${owner.gid}`, owner.mode] : [upgrade.user || 'postgres', '755'];
  const { exitCode, output } = await runTool(
    deps,
    desired,
    { service, image, command: ['sh', '-c', SET_OWNER, 'sh', ...args], mounts: [{ data: staged, target: '/data' }] },
    signal,
  );
  if (exitCode !== 0) throw refuseUpgrade(service, `the new storage cannot be given to user ${args[0]}`, output);

  const server = await startIsolatedServer(deps, upgrade, { role: 'new', resolved, image }, signal);
  const directory = join(newLayout.mount, newLayout.directory);
  const mounted = listMounts(await resolved.project(signal), service).filter((mount) =>
    isStrictlyWithin(mount.target, directory),
  );
  const settings = await live.readSettings();
  await server.writeSettings(
    settings.filter(({ path }) => !mounted.some((mount) => isWithin(join(directory, path), mount.target))),
  );
  await deps.jobs.kill(server.containerId, signal);
  const mounts = [{ data: staged, target: newLayout.mount }];
  reportLog(journal, service, await advanceLog(deps, desired, { service, image, mounts, directory }, signal));
  await deps.engine.start(server.containerId, signal);
  return connect(deps, upgrade, 'new', server.containerId, signal);
}

const listServers = async ({ ctx, plan }: UpgradeJournal) =>
  (await ctx.deps.engine.observeProject(getProjectName(plan.target))).filter(
    ({ service, oneOff }) => service === plan.upgrade.service && !oneOff,
  );

/**
 * Returns the IDs and start times of the service's containers, or null while one runs. A later call shows whether the
 * old server was started meanwhile.
 */
async function readStarts(journal: UpgradeJournal): Promise<string | null> {
  const servers = await listServers(journal);
  return servers.some(isActiveContainer)
    ? null
    : servers
        .map(({ id, detail }) => `${id} ${detail?.startedAt}`)
        .sort()
        .join();
}

/** Moves the verified new database files into place (the phases `booted` to `switched`). It can be repeated. */
export async function switchFiles(journal: UpgradeJournal, signal: AbortSignal): Promise<void> {
  const { engine, store } = journal.ctx.deps;
  const { target, upgrade } = journal.plan;
  const starts = await readStarts(journal);
  const isRemovedBySwitch = starts === '' && journal.record.switch?.moves.every(isMoveComplete);
  if (starts !== journal.record.stoppedServer && !isRemovedBySwitch)
    throw refuseUpgrade(upgrade.service, 'its old server was started meanwhile, so the dump may lack rows');
  await switchData(journal, signal);
  for (const { id } of await listServers(journal)) await engine.remove(id, signal);
  // From here on, a heal must not go back to the deployed revision.
  attempts(store, target).markChanged();
  journal.report('files', `switched to PostgreSQL ${upgrade.to}`, { phase: 'switched' });
}

/** Starts the server ahead of the rest of the deploy, whose hooks may need it. Returns how long the database was down. */
export async function startNewServer(
  journal: UpgradeJournal,
  evaluated: EvaluatedStack,
  signal: AbortSignal,
): Promise<number> {
  const { ctx, plan, note } = journal;
  const { clock, settings } = ctx.deps;
  const { service } = plan.upgrade;
  const limited = AbortSignal.any([
    signal,
    AbortSignal.timeout(Math.min(evaluated.stack.timeoutMs ?? settings.timeoutMs, 2 ** 31 - 1)),
  ]);
  await beginStorageChange(ctx.deps, evaluated, { note });
  await ctx
    .runtimeFor(evaluated.stack)
    .startService(withDependentRestarts(evaluated, service), service, { signal: limited, note });
  const server = await findServer(ctx, evaluated.resolved.desired, { service, kind: 'postgres' }, limited);
  if (!server)
    throw new Fault('UPGRADE_FAILED', `database ${service} exited; see \`windlass logs ${plan.target} ${service}\``);
  await server.waitUntilReady();
  const downtimeMs = clock.nowMs() - (journal.record.downSinceMs ?? journal.record.startedAtMs);
  if (!journal.record.items['downtime'])
    journal.report('downtime', formatDuration(Math.ceil(downtimeMs / 1_000) * 1_000));
  await releaseUsers(journal, signal, (stack) => stack !== plan.target);
  return downtimeMs;
}

/**
 * Adds the restarts that `depends_on.restart` asks for. The diff lacks them, because the old container is already
 * removed, so it sees a new database instead of a replaced one.
 */
function withDependentRestarts(evaluated: EvaluatedStack, database: string): EvaluatedStack {
  const {
    diff,
    index,
    resolved: { desired },
  } = evaluated;
  const creation = diff.changes.find(({ service, repair }) => service === database && repair === 'create');
  if (!creation) return evaluated;
  const dependents = desired.services
    .filter(({ dependsOn }) => dependsOn.some(({ service, restart }) => restart && service === database))
    .filter(
      ({ name }) =>
        !diff.changes.some(({ service, repair }) => service === name && /^(?:re)?(?:create|start)$/.test(repair)),
    );
  const restarts = listProjectContainers(index, desired.project)
    .filter(({ service, state }) => state === 'running' && dependents.some(({ name }) => name === service))
    .map(
      ({ service, id, name }): Change => ({
        ...creation,
        repair: 'restart',
        cause: 'dependency-anew',
        service,
        id,
        name,
        detail: database,
        fields: [],
      }),
    );
  return { ...evaluated, diff: { ...diff, changes: [...diff.changes, ...restarts] } };
}

/** Puts the old files back, and starts the containers that still exist. It can be repeated. */
export async function returnToOldFiles(journal: UpgradeJournal): Promise<void> {
  const { deps } = journal.ctx;
  const { signal } = new AbortController();
  await removeIsolatedServers(deps, journal.plan, signal);
  await undoSwitch(journal, signal);
  await releaseUsers(journal, signal);
  deps.state.request.switchLocks.delete(journal.record.id);
  await removeSwitchLeftovers(journal, signal);
  await removeStagedData(journal, signal);
}
