// Lets the PostgreSQL servers of a restore go on archiving their write-ahead log, whether a dump or their files are restored.

import { join, relative } from 'node:path';
import { type ComposeProject, listMounts } from '../../core/compose/project.ts';
import { listDatabases } from '../../core/databases/declared.ts';
import { RECIPES } from '../../core/databases/recipes.ts';
import { isEngineUnavailable } from '../../core/engine-availability.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { isWithin } from '../../core/paths.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import { type DataLocation, getLocationName } from '../../ports/data-mover.ts';
import { publishEvent } from '../../state/event-bus.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { resolveRealPath } from '../backup/capture/host-roots.ts';
import { advanceLog, describeLogFailure, type LogOutcome } from '../databases/advance-log.ts';
import { type ToolMount, toSideName } from '../databases/side-container.ts';
import type { Dependencies } from '../dependencies.ts';
import { getTreeDir } from '../stack-paths.ts';
import { listMountedPaths } from './plan/archived-paths.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { getFolderHost } from './swarm/folder-nodes.ts';
import { findVolumeNode } from './swarm/restore-context.ts';

/**
 * Advances the position of each PostgreSQL server's write-ahead log in the restored data, before that data goes live. A
 * failure is reported, but does not fail the restore.
 */
export async function advanceRestoredLogs(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan } = journal;
  if (continuesLog(journal)) return;
  const snapshot = await ctx.reader.read(plan.commit);
  const stack = snapshot.fleet.stacks.get(plan.target);
  const servers = stack ? listDatabases(stack).filter(({ kind }) => RECIPES[kind].mayArchiveLog) : [];
  if (!stack || servers.length === 0) return;
  const { manifest } = await readArchive(requireArchiveTools(ctx.deps).archives, plan.archive);
  const resolved = await ctx.resolver.resolve(stack, snapshot, signal, { generation: { volumes: {}, folders: {} } });
  const project = await resolved.project(signal);
  for (const { service } of servers) {
    if (plan.only && !plan.only.writers.includes(service)) continue;
    const mounts = await listStagedMounts(journal, project, service);
    if (!mounts[0]) continue;
    const node = findVolumeNode(plan, getLocationName(mounts[0].data))?.node ?? ctx.node.name;
    const { deps } = ctx.unrouted.forNode(node);
    const archived = manifest.images.find((image) => image.service === service);
    const { image: declared, environment } = project.services[service] ?? {};
    const deployed = deps.store.applied(plan.target)?.images?.[service]?.id;
    const directory =
      manifest.databases?.find((database) => database.service === service)?.dataDirectory ??
      environment?.['PGDATA'] ??
      null;
    journal.save({ isBooting: true, logTool: { service, node } });
    const advance = async (): Promise<LogOutcome | null> => {
      const image = await findImage(deps, [archived?.imageId, archived?.digest, declared, deployed], signal);
      return image === null
        ? describeLogFailure(`its image is not on node ${node} yet`)
        : advanceLog(deps, resolved.desired, { service, image, mounts, directory }, signal);
    };
    const outcome = await advance().catch((error: unknown) => {
      if (signal.aborted || !(error instanceof Fault) || isEngineUnavailable(error.code)) throw error;
      return describeLogFailure(deps.redact(error.message));
    });
    await removeLogTool(journal, signal);
    reportLog(journal, service, outcome);
  }
}

/**
 * Whether the log can continue as it is. That holds for a move that stopped the server and archived its files, since
 * the old server has written nothing later.
 */
function continuesLog({ ctx, plan }: RestoreJournal): boolean {
  const { clones, intents } = ctx.deps.state.request;
  return clones.list().some(({ id, endedAtMs, archive, returnRestore }) => {
    const work = endedAtMs === 0 ? intents.get(id) : null;
    const isColdMove = work?.operation === 'move' && work.plan.archive === null;
    return isColdMove && (plan.archive === archive || plan.archive === returnRestore?.archive);
  });
}

export function reportLog(journal: RestoreJournal, service: string, outcome: LogOutcome | null): void {
  if (outcome === null) return;
  const { target: stack, commit: revision } = journal.plan;
  const item = `write-ahead log of ${service}`;
  journal.report(item, outcome.status);
  const message = `${item}: ${outcome.status}`;
  publishEvent(journal.ctx.deps, {
    stack,
    level: outcome.isAdvanced ? 'info' : 'warning',
    reason: 'WriteAheadLog',
    message,
    revision,
  });
}

/**
 * Removes the container that moves the log forward. If a crash left it behind, it would keep the restored data from
 * being removed. It is idempotent.
 */
export async function removeLogTool(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { ctx, plan, record } = journal;
  if (!record.logTool) return;
  const { service, node } = record.logTool;
  await ctx.unrouted.forNode(node).deps.jobs.remove(toSideName(getProjectName(plan.target), service, 'tool'), signal);
  journal.save({ logTool: null });
}

/**
 * Returns the first of the images that the engine has. Trying any image of the service is safe, because PostgreSQL's
 * tools refuse the files of another major version.
 */
async function findImage(
  { engine }: Dependencies,
  names: readonly (string | null | undefined)[],
  signal: AbortSignal,
): Promise<string | null> {
  for (const name of names)
    if (
      name &&
      (await engine.readImageDefaults(name, signal).catch(ignoreCodes('IMAGE_MISSING', 'NOT_FOUND', 'ENGINE_REFUSED')))
    )
      return name;
  return null;
}

/** Lists only the service's mounts of restored data, so that the tool cannot reach a live file. */
async function listStagedMounts(
  journal: RestoreJournal,
  project: ComposeProject,
  service: string,
): Promise<readonly ToolMount[]> {
  const { volumes } = journal.plan;
  const mounts: ToolMount[] = [];
  for (const { type, source, target, volume } of listMounts(project, service)) {
    const name = volumes.find(({ key }) => type === 'volume' && key === source)?.name;
    const data =
      type === 'bind' ? await findStagedFolder(journal, source) : name && ({ kind: 'volume', name } as const);
    if (data) mounts.push({ data, target, ...(volume?.subpath && { subpath: volume.subpath }) });
  }
  for (const { anonymous, name } of volumes)
    if (anonymous?.service === service) mounts.push({ data: { kind: 'volume', name }, target: anonymous.target });
  return mounts;
}

async function findStagedFolder({ ctx, plan }: RestoreJournal, source: string): Promise<DataLocation | null> {
  const tree = getTreeDir(ctx.deps.settings.stateDir, plan.target);
  const model = { services: { server: { volumes: [{ type: 'bind', source, target: '/' }] } } };
  const [mounted] = listMountedPaths(ctx.deps, plan.target, model);
  const folder = plan.folders.find(({ isFile, path }) => mounted && !isFile && isWithin(mounted.path, path));
  if (!mounted || !folder) return null;
  const root = join(tree, folder.to);
  const path = join(root, relative(folder.path, mounted.path));
  const host = getFolderHost(ctx.deps, plan, folder.path);
  // A link in the restored data may lead the mount of a subfolder to the live data.
  const isInside = async (): Promise<boolean> =>
    isWithin(await resolveRealPath(host, path), await resolveRealPath(host, root));
  return path === root || (await isInside().catch(() => false)) ? { kind: 'folder', path, within: tree } : null;
}
