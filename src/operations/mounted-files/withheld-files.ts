// Takes the files that a deploy must not overwrite or remove yet out of a write. They lie among a service's data, and the
// backup before the update must find them as the deployed version left them.

import { isStrictlyWithin } from '../../core/paths.ts';
import { isUpToDate } from '../../core/state/file-record.ts';
import type { FilesInput, Written } from '../../ports/files.ts';
import type { Dependencies } from '../dependencies.ts';
import { loadWasWritable } from './ownership.ts';

export interface NarrowedWrite {
  readonly input: FilesInput;
  /** The records of the files that stay as they are. They must be stored along with the result of the write. */
  readonly withheld: Written;
}

/** A new file is still written, unless a withheld file is in its way. */
export function withholdWritableFiles(
  deps: Dependencies,
  stack: string,
  input: FilesInput,
  awaitsBackup = false,
): NarrowedWrite {
  if (!awaitsBackup) return { input, withheld: {} };
  const wasWritable = loadWasWritable(deps, stack, input.directory);
  const wanted = new Map(input.files.map((file) => [file.path, file]));
  const isChanged = (path: string, line: string): boolean => !wanted.has(path) || !isUpToDate(line, wanted.get(path)!);
  const records = Object.entries(input.before);
  const withheld = Object.fromEntries(records.filter(([path, line]) => isChanged(path, line) && wasWritable(path)));
  const removed = Object.keys(withheld).filter((path) => !wanted.has(path));
  const isBlocked = (path: string): boolean =>
    !Object.hasOwn(input.before, path) &&
    removed.some((other) => isStrictlyWithin(path, other) || isStrictlyWithin(other, path));
  const files = input.files.filter(({ path }) => !Object.hasOwn(withheld, path) && !isBlocked(path));
  const before = Object.fromEntries(records.filter(([path]) => !Object.hasOwn(withheld, path)));
  return { input: { ...input, files, before }, withheld };
}
