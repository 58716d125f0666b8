// The record of one restic repository's health, which every backup, copy and check of this host shares.
import { readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { asList, parseJsonMap } from '../../../core/json.ts';
import { asRecordFault } from '../../archive/archive-fault.ts';
import { withStoreLock } from '../../archive/store-lock.ts';
import { nullIfMissing } from '../../files/errno.ts';
import type { RepositoryRecords } from '../in-store/repository-records.ts';

const FILE = 'health.json';
const LOCK_TIMEOUT_MS = 60_000;

export interface HealthRecord {
  /** The paths of the files that are lost or damaged, and on which restic would still rely. */
  readonly damaged: readonly string[];
  /** The paths of the lost or damaged files, repaired or not, whose archives have not been looked for yet. */
  readonly unreported: readonly string[];
  /** The IDs of the packs that no index lists, because they read wrong. */
  readonly strayPacks: readonly string[];
  /** The root trees of the snapshots that lacked data at the last inspection. */
  readonly brokenTrees: readonly string[];
}

/** A record that is missing or unreadable counts as empty, because the damage will be found again. */
export async function readHealthRecord(directory: string): Promise<HealthRecord> {
  const stored = parseJsonMap((await readFile(join(directory, FILE), 'utf8').catch(nullIfMissing)) ?? '');
  const readList = (field: keyof HealthRecord): readonly string[] => asList(stored?.[field]).map(String);
  return {
    damaged: readList('damaged'),
    unreported: readList('unreported'),
    strayPacks: readList('strayPacks'),
    brokenTrees: readList('brokenTrees'),
  };
}

/** Writes nothing unless the record changes, so that an intact repository on a full disk can be pruned. */
export async function updateHealthRecord(
  records: RepositoryRecords,
  change: (record: HealthRecord) => Partial<HealthRecord>,
): Promise<void> {
  const formatChanged = async (): Promise<string | null> => {
    const before = await readHealthRecord(records.directory);
    const text = JSON.stringify({ ...before, ...change(before) });
    return text === JSON.stringify(before) ? null : text;
  };
  try {
    if ((await formatChanged()) === null) return;
    const path = await records.preparePath(FILE);
    await withStoreLock(`${path}.lock`, LOCK_TIMEOUT_MS, async () => {
      const text = await formatChanged();
      if (text === null) return;
      await writeFile(`${path}.new`, text, { mode: 0o600, flush: true });
      await rename(`${path}.new`, path);
    });
  } catch (error) {
    throw asRecordFault(error, 'cannot record the health of a restic repository', records.directory);
  }
}
