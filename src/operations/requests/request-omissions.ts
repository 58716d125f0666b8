// Finds the data that the archives of a request leave out, so that approvers know what it will not bring back.
import { describeUncoveredData } from '../../core/archive/partial.ts';
import { isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../archive/read-archive.ts';
import type { Dependencies } from '../dependencies.ts';

export interface PartialArchive {
  readonly stack: string;
  readonly archive: string;
  readonly uncovered: readonly string[];
}

/** Reads only manifests. Throws ARCHIVE_* for a missing or untrusted archive. */
export async function listPartialArchives(deps: Dependencies, request: Request): Promise<readonly PartialArchive[]> {
  if (isInPlaceRequest(request) || request.archive === undefined) return [];
  const { archives } = requireArchiveTools(deps);
  const members =
    request.kind === 'Recover'
      ? (await readRequestedGroup(archives, request)).members.filter(({ stack }) => request.stacks.includes(stack))
      : [{ stack: request.stack, archive: request.archive }];
  const partial: PartialArchive[] = [];
  for (const { stack, archive } of members) {
    const uncovered = describeUncoveredData((await readArchive(archives, archive)).manifest);
    if (uncovered.length > 0) partial.push({ stack, archive, uncovered });
  }
  return partial;
}
