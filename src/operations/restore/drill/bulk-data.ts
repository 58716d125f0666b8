// Decides what the copy of a drill or rehearsal gets of the data in `backup.bulk`, and says what it leaves out.
import { posix } from 'node:path';
import { BulkSelector, planSample } from '../../../core/archive/bulk-selection.ts';
import type { Manifest } from '../../../core/archive/manifest.ts';
import type { PayloadRecord } from '../../../core/archive/payload.ts';
import { ignoreFault } from '../../../core/fault.ts';
import { readBackupSettings } from '../../../core/plan/setting-changes.ts';
import { type BackupDataSource, formatSourceGlob, listBulkFolders } from '../../../core/spec/backup-selection.ts';
import type { LoadedStack } from '../../../core/spec/loaded.ts';
import { stripGenerationPrefix } from '../../../state/data-generations.ts';
import type { PartialPayload } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getProjectDir, getTreeDir } from '../../stack-paths.ts';

/** Which files of one bulk volume or folder a drill or rehearsal restores. */
export interface BulkData extends PartialPayload {
  /** The name of the data, as `backup.bulk` would write it. */
  readonly label: string;
  readonly totalFiles: number;
  readonly restoredFiles: number;
}

function toDataSource({ settings }: Dependencies, stack: LoadedStack, payload: PayloadRecord): BackupDataSource | null {
  const { kind, file } = payload;
  if (kind === 'dump' || kind === 'file' || file !== undefined) return null;
  if (kind !== 'bind') return { kind, name: payload.name };
  const name = stripGenerationPrefix(payload.name);
  const path = posix.join(getTreeDir(settings.stateDir, stack.name), name);
  return { kind, name, written: posix.relative(getProjectDir(settings.stateDir, stack), path) };
}

/**
 * Selects the files of each bulk folder that the copy gets. That needs only a listing of a restic snapshot, but a whole
 * read of a tar.
 */
async function selectBulkData(
  deps: Dependencies,
  stack: LoadedStack,
  payloads: readonly PayloadRecord[],
  round: number | null,
  signal: AbortSignal,
): Promise<readonly BulkData[]> {
  const { store, files } = requireArchiveTools(deps).archives;
  const settings = readBackupSettings(stack);
  const selected: BulkData[] = [];
  for (const payload of payloads) {
    const { kind, name, format, entries, plainBytes, contentBytes = plainBytes } = payload;
    const source = toDataSource(deps, stack, payload);
    const folders = source ? listBulkFolders(settings, source) : [];
    if (!source || folders.length === 0) continue;
    const sample = round === null ? null : planSample(entries.count, contentBytes, round);
    if (sample?.every === 1) continue;
    const scan = async (selector: BulkSelector): Promise<BulkSelector> => {
      if (format !== 'restic')
        await files?.scan(store.readBlob(payload.blob.digest, signal), payload, (entry) => selector.add(entry));
      else
        for await (const entries of store.trees.list(payload, '', signal))
          for (const entry of entries) selector.add(entry);
      return selector;
    };
    const first = await scan(new BulkSelector(folders, sample));
    const { neededLate } = first;
    const selection = (neededLate ? await scan(new BulkSelector(folders, sample, neededLate)) : first).finish();
    const label = folders.map((folder) => formatSourceGlob(source) + (folder && `/${folder}`)).join(', ');
    if (selection) selected.push({ kind, name, label, ...selection });
  }
  return selected;
}

/**
 * Adds to each stack of a drill or rehearsal which of its bulk files the copy gets. `stacks` supply the backup
 * settings. With a `round`, the copies also get that round's share of the rolling sample.
 */
export async function withBulkData<Member extends { readonly stack: string; readonly manifest: Manifest }>(
  deps: Dependencies,
  members: readonly Member[],
  stacks: ReadonlyMap<string, LoadedStack> | undefined,
  round: number | null,
  signal: AbortSignal,
): Promise<readonly (Member & { readonly bulk: readonly BulkData[] })[]> {
  const completed = [];
  for (const member of members) {
    const stack = stacks?.get(member.stack);
    const selecting = stack && selectBulkData(deps, stack, member.manifest.payloads, round, signal);
    // The last member is the stack under test. A damaged archive of another one must not end the run here, and its
    // restore reports the damage.
    const bulk = (await (member === members.at(-1) ? selecting : selecting?.catch(ignoreFault))) ?? [];
    const named = bulk.map((data) => ({ ...data, label: `${data.label} of stack ${member.stack}` }));
    completed.push({ ...member, bulk: member === members.at(-1) ? bulk : named });
  }
  return completed;
}

const describeShare = (files: number, { totalFiles, label }: BulkData): string =>
  `${files.toLocaleString('en-US')} of ${totalFiles.toLocaleString('en-US')} ${totalFiles === 1 ? 'file' : 'files'} in ${label}`;

export const describeLeftOutFiles = (data: BulkData): string =>
  `\`backup.bulk\` leaves out ${describeShare(data.totalFiles - data.restoredFiles, data)}`;

export const describeSample = (data: BulkData): string =>
  `checked a rolling sample of ${describeShare(data.restoredFiles, data)}`;

/** Returns what to add to the message of a failure, which the missing files may have caused. */
export const mentionBulkData = (bulk: readonly BulkData[]): string =>
  bulk.length === 0
    ? ''
    : `; the copy lacks most files of ${bulk.map(({ label }) => label).join(', ')}, so check whether \`backup.bulk\` leaves out too much`;
