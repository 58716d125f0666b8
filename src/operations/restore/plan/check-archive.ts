// Checks that an archive is intact, and that it can be restored into its target.

import type { Manifest, ParsedArchive } from '../../../core/archive/manifest.ts';
import { asFault, Fault } from '../../../core/fault.ts';
import { DEFAULT_RUNTIME } from '../../../core/state/placement.ts';
import type { RestorePlan, RestoreRequest } from '../../../state/records/restore-plan.ts';
import { findDamage } from '../../../state/store-memory.ts';
import { assertRestorableEntries } from '../../archive/check-entries.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import { markAffectedArchives } from '../../archive/verification-records.ts';
import { verifyForRestore } from '../../archive/verify-for-restore.ts';
import type { OperationContext } from '../../context.ts';
import type { Dependencies } from '../../dependencies.ts';
import type { EvaluatedStack } from '../../resolve/evaluated-stack.ts';
import { getTreeDir } from '../../stack-paths.ts';
import { listFolderHosts } from '../swarm/folder-nodes.ts';
import { isPathPayload } from './archived-paths.ts';

export function assertMatchingArchive({ store }: Dependencies, request: RestoreRequest, manifest: Manifest): void {
  const { archive: id, target = request.stack } = request;
  if (manifest.stack !== request.stack)
    throw new Fault('USAGE', `archive ${id.slice(0, 12)} belongs to stack ${manifest.stack}, not ${request.stack}`);
  const { runtime = DEFAULT_RUNTIME } = store.applied(target) ?? manifest;
  if (runtime !== manifest.runtime)
    throw new Fault(
      'USAGE',
      `cannot restore an archive of a ${manifest.runtime} stack into ${target}, which has \`runtime: ${runtime}\`: restore it under another name with --target`,
    );
}

/** The safety archive of a partial restore would bring a stack up with most of its data missing. */
export function assertWholeArchive({ id, manifest: { stack, only } }: ParsedArchive): void {
  if (only === undefined) return;
  const help =
    only.length === 0
      ? 'choose another archive'
      : `restore it in place with --only ${only.join(',')}, or read it with \`windlass backups extract\``;
  throw new Fault(
    'USAGE',
    `archive ${id.slice(0, 12)} holds only what a partial restore of ${stack} replaced: ${help}`,
    { data: { archive: id } },
  );
}

/** Returns whether every digest was verified. Throws ARCHIVE_DAMAGED, and records which archives share the damage. */
export async function verifyBlobs(deps: Dependencies, archive: ParsedArchive, signal: AbortSignal): Promise<boolean> {
  const { state, clock } = deps;
  const { id } = archive;
  const { archives } = requireArchiveTools(deps);
  const isDamaged = findDamage(state, id) !== null;
  const readsData = !deps.settings.plansQuickly || isDamaged;
  const verified = readsData
    ? await verifyForRestore(clock, archives.store, archive, isDamaged ? 'full' : 'quick', signal)
    : null;
  if (verified && verified.wrong.length > 0) {
    const primary = archives.own ?? archives.store;
    // Report the damage even if the other affected archives cannot be marked.
    const markingError = await markAffectedArchives(state, primary, id, verified.wrong, clock.nowMs()).then(
      () => '',
      (error: unknown) =>
        `; could not check which other archives are affected: ${asFault(error, 'ARCHIVE_FAILED').message}`,
    );
    throw new Fault(
      'ARCHIVE_DAMAGED',
      `${verified.wrong.length === 1 ? '1 blob' : `${verified.wrong.length} blobs`} of the archive ${id.slice(0, 12)} ${verified.wrong.length === 1 ? 'is' : 'are'} missing or damaged${markingError}; choose another archive from \`windlass backups list ${archive.manifest.stack}\``,
      {
        data: { archive: id, digests: verified.wrong.map((blob) => blob.digest) },
      },
    );
  }
  return verified !== null && !verified.sampled;
}

export function assertArchivedLayout({ layout }: Manifest, { stack }: EvaluatedStack): void {
  if (layout.kind !== 'compose' || stack.layout.kind !== 'compose') return;
  const loadedFiles = stack.layout.files;
  if (JSON.stringify(loadedFiles) !== JSON.stringify(layout.files))
    throw new Fault(
      'ARCHIVE_INVALID',
      `the restored stack would load the Compose files ${loadedFiles.join(', ')}, but the archive lists ${layout.files.join(', ')}`,
    );
}

/** Throws if this installation could not write the archive's entries next to the live data. */
export async function assertStageable(
  { deps }: OperationContext,
  manifest: Manifest,
  placed: Pick<RestorePlan, 'target' | 'volumeNodes'>,
  signal: AbortSignal,
): Promise<void> {
  const { target } = placed;
  const { archives } = requireArchiveTools(deps);
  const hasFolders = manifest.payloads.some(isPathPayload);
  const within = getTreeDir(deps.settings.stateDir, target);
  const staging = { kind: 'file', path: `${within}/.generation`, within } as const;
  for (const { payloads } of hasFolders ? listFolderHosts(deps, placed) : []) {
    const obstacle = await payloads?.findWriteObstacle(staging, signal);
    if (obstacle) throw new Fault('PAYLOAD_NO_WAY', `cannot restore the folders of ${target}: ${obstacle}`);
  }
  if (!deps.settings.plansQuickly) await assertRestorableEntries(archives, archives.store, manifest, signal);
}
