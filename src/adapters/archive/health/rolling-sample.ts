// Chooses which files of a store a check reads. It goes through them in the order of their names, and each check goes
// on where the last has stopped, so every file has its turn.
import { Fault } from '../../../core/fault.ts';
import type { SamplePosition, SampleResult } from '../../../ports/store-health.ts';

/** A file counts as at least this large, so that the budget limits the number of requests too. */
export const MIN_FILE_COST_BYTES = 256 * 1024;
/** Limits how many unreadable files are remembered, because they are tried again outside the budget. */
const MAX_UNREADABLE = 5;

export interface SampledFile {
  readonly name: string;
  readonly kind: 'metadata' | 'data';
  readonly sizeBytes: number;
  check(): Promise<void>;
}

const getCost = ({ sizeBytes }: SampledFile): number => Math.max(sizeBytes, MIN_FILE_COST_BYTES);

export async function readRollingSample(
  files: readonly SampledFile[],
  budgetBytes: number,
  from: SamplePosition | null,
  signal: AbortSignal,
): Promise<SampleResult> {
  const unreadable: string[] = [];
  const position = { metadata: '', data: '', savedBytes: 0, ...from, unreadable };
  // Metadata gets at most half of the budget, so a larger file takes its turn with the data, which can save up.
  const getTurn = (file: SampledFile): SampledFile['kind'] => (getCost(file) > budgetBytes / 2 ? 'data' : file.kind);
  const sorted = files.toSorted((a, b) => (a.name < b.name ? -1 : 1));
  let [readBytes, spentBytes] = [0, 0];

  let fault: Fault | null = null;

  /** Returns false after a fault. A file with a bad sector is remembered, or the next sample would call the store intact. */
  async function readFile({ name, check }: SampledFile): Promise<boolean> {
    try {
      await check();
      return true;
    } catch (error) {
      if (signal.aborted || !(error instanceof Fault)) throw error;
      fault = error;
      if (unreadable.length < MAX_UNREADABLE) unreadable.push(name);
      return false;
    }
  }

  /** Returns whether all files of the turn were read. */
  async function readTurn(turn: SampledFile['kind'], limitBytes: number): Promise<boolean> {
    const own = sorted.filter((file) => getTurn(file) === turn && !unreadable.includes(file.name));
    const last = position[turn];
    for (const file of [...own.filter(({ name }) => name > last), ...own.filter(({ name }) => name <= last)]) {
      signal.throwIfAborted();
      if (spentBytes + getCost(file) > limitBytes) return false;
      spentBytes += getCost(file);
      // The position moves first, so that a file which can never be read does not stop the sample for good.
      position[turn] = file.name;
      if (!(await readFile(file))) return false;
      readBytes += file.sizeBytes;
    }
    return true;
  }

  const availableBytes = budgetBytes === 0 ? 0 : budgetBytes + position.savedBytes;
  position.savedBytes = 0;
  for (const file of sorted) if (from?.unreadable.includes(file.name)) await readFile(file);
  await readTurn('metadata', budgetBytes / 2);
  const metadataBytes = spentBytes;
  const isComplete = await readTurn('data', availableBytes);
  if (!isComplete && spentBytes === metadataBytes) position.savedBytes = availableBytes - spentBytes;
  return { position, readBytes, storedBytes: files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0), fault };
}
