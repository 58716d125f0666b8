// Replays an archive's dumps into the servers of the first boot, the temporary stack that runs on the restored data
// before that goes live. It then compares their rows with the archive's counts.

import type { DatabaseRecord, Manifest } from '../../core/archive/manifest.ts';
import { listMounts } from '../../core/compose/project.ts';
import { findHoldingMount } from '../../core/databases/data-directory.ts';
import { RECIPES } from '../../core/databases/recipes.ts';
import { describeTables } from '../../core/databases/tables.ts';
import {
  EMPTY_AUTO_SETTINGS,
  type SettingsFile,
  withoutArchiveSettings,
} from '../../core/databases/write-ahead-log.ts';
import { Fault } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import type { Desired } from '../../core/state/desired.ts';
import type { RestorePlan } from '../../state/records/restore-plan.ts';
import { readArchiveBlob, requireArchivedFiles, requireArchiveTools } from '../archive/read-archive.ts';
import { cleanPath } from '../backup/capture/live-mounts.ts';
import type { OperationContext } from '../context.ts';
import { findServer } from '../databases/find-server.ts';
import type { DatabaseServer } from '../databases/server.ts';
import type { Resolved } from '../resolve/resolved.ts';
import { getTreeDir } from '../stack-paths.ts';
import { recordProof } from './record-replay.ts';
import type { ReplayReport } from './replay-report.ts';

const RESTART_TIMEOUT_MS = 2 * 60_000;

/**
 * Throws unless the server's data directory is on the restore's own storage. A replay deletes what its server holds,
 * and a request's overrides may have moved the data directory to live storage.
 */
export async function assertStagedDirectory(
  { deps }: OperationContext,
  plan: RestorePlan,
  boot: Resolved,
  { service, dataDirectory }: Pick<DatabaseRecord, 'service' | 'dataDirectory'>,
): Promise<void> {
  const mounts = listMounts(await boot.project(), service).map((mount) => ({
    ...mount,
    target: cleanPath(mount.target),
  }));
  const { named, source = '' } = findHoldingMount(mounts, dataDirectory) ?? {};
  const tree = getTreeDir(deps.settings.stateDir, plan.target);
  if (plan.volumes.some(({ name }) => name === named?.name)) return;
  if (plan.folders.some(({ to }) => isWithin(source, `${tree}/${to}`))) return;
  throw new Fault(
    'REPLAY_FAILED',
    `cannot replay the dump of database ${service}: ${dataDirectory} is not on restored storage`,
  );
}

export interface ReplayOptions {
  readonly signal: AbortSignal;
  readonly note: (line: string) => void;
  readonly report: ReplayReport;
}

export async function replayDatabases(
  ctx: OperationContext,
  plan: RestorePlan,
  manifest: Manifest,
  boot: Resolved,
  { signal, note, report }: ReplayOptions,
): Promise<void> {
  const { databases = [], payloads } = manifest;
  const { store } = requireArchiveTools(ctx.deps).archives;
  for (const database of databases) {
    const { service, settings, tables } = database;
    let server = await waitForServer(ctx, boot.desired, database, signal);
    await assertStagedDirectory(ctx, plan, boot, { service, dataDirectory: await server.findDataDirectory() });
    // The replay may depend on the settings, for example on a preloaded library.
    const stored = await readArchiveBlob(store, settings.digest, settings.sizeBytes, signal);
    const files: readonly SettingsFile[] = JSON.parse(stored.toString('utf8'));
    // The first boot must not write into the live server's archive of its write-ahead log.
    const unarchived = RECIPES[database.kind].mayArchiveLog ? withoutArchiveSettings(files) : null;
    if (await server.writeSettings(unarchived ?? files)) {
      const { containerId, deps } = server;
      // Restart the server so that it reads the settings. On Swarm, a stop makes Swarm replace the task.
      await (boot.desired.swarm ? deps.engine.stop(containerId, signal) : deps.engine.restart(containerId, signal));
      server = await waitForServer(ctx, boot.desired, database, signal, boot.desired.swarm && containerId);
    }
    note(`replaying the dump of database ${service}`);
    const payload = payloads.find(({ kind, name }) => kind === 'dump' && name === service)!;
    const dump = requireArchivedFiles(ctx.deps).decode(store.readBlob(payload.blob.digest, signal), payload);
    try {
      const replayed = await server.replay(dump, database.logins, { skipsFailed: plan.skipsFailed === true });
      await server.assertRows(tables);
      if (unarchived) await server.writeSettings([EMPTY_AUTO_SETTINGS, ...files]);
      report.onSkipped(service, replayed.skipped);
      await recordProof(ctx.deps, manifest, { ...replayed, service, server }, signal);
    } catch (error) {
      report.onFailed(service, error);
      throw error;
    }
    note(`database ${service} has the dump's ${describeTables(tables)}`);
  }
}

async function waitForServer(
  ctx: OperationContext,
  desired: Desired,
  database: DatabaseRecord,
  signal: AbortSignal,
  replacedId?: string,
): Promise<DatabaseServer> {
  const { clock } = ctx.deps;
  for (const untilMs = clock.nowMs() + RESTART_TIMEOUT_MS; clock.nowMs() < untilMs; await clock.sleep(500, signal)) {
    const server = await findServer(ctx, desired, database, signal);
    if (!server || server.containerId === replacedId) continue;
    await server.waitUntilReady();
    return server;
  }
  throw new Fault('REPLAY_FAILED', `cannot replay the dump of database ${database.service}: its server does not run`);
}
