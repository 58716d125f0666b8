// Stages a restore: writes and verifies the archived data next to the live data. Also removes staged data again.

import type { PayloadRecord } from '../../core/archive/payload.ts';
import { forEachConcurrently } from '../../core/async/concurrency.ts';
import { Fault } from '../../core/fault.ts';
import { LABELS } from '../../core/state/labels.ts';
import { getProjectName } from '../../core/state/stack-id.ts';
import type { StagedVolume } from '../../state/records/restore-plan.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import { readArchive, requireArchiveTools } from '../archive/read-archive.ts';
import { protectSealed, restoreSealedIn } from '../archive/sealed-files.ts';
import { getTreeDir } from '../stack-paths.ts';
import { openCommitContext } from './partial/deployed-commit.ts';
import type { RestoreJournal } from './restore-journal.ts';
import { removeDataFolder } from './retained-data.ts';
import { removeEscapingLinks, stagePath } from './stage-paths.ts';
import { getFolderHost, listFolderHosts } from './swarm/folder-nodes.ts';
import { holdsUndoneData } from './switch/undone-data.ts';
import { writeArchived } from './write-archived.ts';

/**
 * A small volume mostly waits for its helper container, so several are written at once. Large ones would only compete for
 * the disk, and for the one line that shows their progress.
 */
const MAX_SMALL_VOLUME_BYTES = 16 * 1024 * 1024;
/** Each run of restic holds the repository's index in memory. */
const MAX_PARALLEL_VOLUMES = 2;

export async function stageData(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { settings } = journal.ctx.deps;
  const { archives } = requireArchiveTools(journal.ctx.deps);
  const { target } = journal.plan;
  const { manifest } = await readArchive(archives, journal.plan.archive);
  const findPayload = (kind: string, name: string) => {
    const found = manifest.payloads.find((payload) => payload.kind === kind && payload.name === name);
    if (!found) throw new Error(`payload ${name} is in the plan but not in the archive`);
    return found;
  };
  const isStaged = (name: string): boolean => journal.record.staged.includes(name);
  const markStaged = (name: string, kind: string): void =>
    journal.report(`${kind} ${name}`, 'written and verified', { staged: [...journal.record.staged, name] });
  const volumes = journal.plan.volumes
    .filter(({ name }) => !isStaged(name))
    .map((staged) => ({
      staged,
      expected: staged.payload === null ? null : findPayload(staged.anonymous ? 'anonymous' : 'volume', staged.payload),
    }));
  const small = volumes.filter(({ expected }) => (expected?.plainBytes ?? 0) <= MAX_SMALL_VOLUME_BYTES);
  const batches = [small, ...volumes.filter((volume) => !small.includes(volume)).map((volume) => [volume])];
  for (const batch of batches) {
    await forEachConcurrently(batch, MAX_PARALLEL_VOLUMES, ({ staged, expected }) =>
      stageVolume(journal, staged, expected, signal),
    );
    for (const { staged } of batch) markStaged(staged.name, 'volume');
  }
  const tree = getTreeDir(settings.stateDir, target);
  for (const host of new Set([journal.ctx.deps, ...listFolderHosts(journal.ctx.deps, journal.plan)]))
    await protectSealed(host, journal.plan.made);
  const { source } = (await openCommitContext(journal.ctx, journal.plan, signal)).deps;
  // A folder comes before the folders inside it, which staging it would remove.
  for (const folder of journal.plan.folders.toSorted((a, b) => a.to.length - b.to.length)) {
    const path = `${tree}/${folder.to}`;
    if (isStaged(path)) continue;
    assertNotLive(journal, folder.to);
    const expected = findPayload(folder.kind ?? 'bind', folder.payload);
    const host = getFolderHost(journal.ctx.deps, journal.plan, folder.path);
    const extract = (staging: string) =>
      writeArchived(
        journal,
        requireArchiveTools(host).payloads,
        expected,
        { kind: 'folder', path: staging, within: tree },
        signal,
      );
    await stagePath(journal, folder, expected, extract, signal);
    if (!folder.isFile) await restoreSealedIn({ ...host, source }, journal.plan.made, folder.path, path);
    markStaged(path, folder.isFile ? 'file' : 'folder');
  }
  await removeEscapingLinks(journal, signal);
}

/** It replaces what an interrupted attempt has left. Without a payload, the volume stays empty. */
async function stageVolume(
  journal: RestoreJournal,
  staged: StagedVolume,
  expected: PayloadRecord | null,
  signal: AbortSignal,
): Promise<void> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  await removeStagedVolume(journal, staged.name, signal);
  const volume = {
    kind: 'volume' as const,
    name: staged.name,
    driverOpts: staged.driverOpts,
    labels: {
      ...staged.labels,
      'com.docker.compose.project': getProjectName(journal.plan.target),
      'com.docker.compose.volume': staged.key,
      // Compose would take an empty hash for a changed definition.
      ...(staged.hash === '' ? {} : { 'com.docker.compose.config-hash': staged.hash }),
      [LABELS.restore]: journal.record.id,
    },
  };
  if (expected === null) await payloads.createVolume(volume, signal);
  else await writeArchived(journal, payloads, expected, volume, signal);
}

/** Protects the folders that the live stack mounts from being overwritten or removed, even by a stale plan. */
function assertNotLive(journal: RestoreJournal, folder: string): void {
  const { before } = journal.record;
  if (Object.values(before.generation?.folders ?? {}).includes(folder))
    throw new Fault('PLAN_STALE', `cannot stage into ${folder}: it holds the live data of ${journal.plan.target}`);
}

/** Removes the volume only if this restore created it. */
async function removeStagedVolume(journal: RestoreJournal, name: string, signal: AbortSignal): Promise<void> {
  const { payloads } = requireArchiveTools(journal.ctx.deps);
  const found = await payloads.inspectVolume(name, signal);
  if (found?.labels[LABELS.restore] === journal.record.id) await payloads.removeVolume(name, signal);
  // A later volume with the same name must have its ownership set again.
  if (found === null || found.labels[LABELS.restore] === journal.record.id)
    journal.ctx.deps.state.volume.owners.delete(toVolumeKey(journal.plan.target, name));
}

/** Removes the staged data, except for what the rollback keeps in that place. */
export async function removeStagedData(journal: RestoreJournal, signal: AbortSignal): Promise<void> {
  const { settings } = journal.ctx.deps;
  const tree = getTreeDir(settings.stateDir, journal.plan.target);
  for (const { name } of journal.plan.volumes)
    if (!holdsUndoneData(journal, name)) await removeStagedVolume(journal, name, signal);
  for (const { to } of journal.plan.folders) {
    assertNotLive(journal, to);
    if (holdsUndoneData(journal, `${tree}/${to}`)) continue;
    await removeDataFolder(getFolderHost(journal.ctx.deps, journal.plan, to), `${tree}/${to}`, signal);
  }
  journal.save({ staged: [] });
}
