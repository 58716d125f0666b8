// Finds the data that the archives of a request leave out, so that approvers know what it will not bring back.
import { formatRestoreCaveat, listCaveats } from '../../core/archive/caveats.ts';
import { describeFailedDrill } from '../../core/archive/failed-drill.ts';
import { describeUncoveredData } from '../../core/archive/partial.ts';
import { isInPlaceRequest, type Request } from '../../core/spec/kinds/request.ts';
import { findFailedDrill } from '../../state/failed-drills.ts';
import { readArchive, readRequestedGroup, requireArchiveTools } from '../archive/read-archive.ts';
import type { Dependencies } from '../dependencies.ts';

export interface PartialArchive {
  readonly stack: string;
  readonly archive: string;
  readonly uncovered: readonly string[];
}

export interface RequestOmissions {
  readonly partial: readonly PartialArchive[];
  /** What the archives hold and a restore cannot bring back by itself, each with its cure, and their failed drills. */
  readonly caveats: readonly string[];
}

/** Reads only manifests. Throws ARCHIVE_* for a missing or untrusted archive. */
export async function findRequestOmissions(deps: Dependencies, request: Request): Promise<RequestOmissions> {
  if (isInPlaceRequest(request) || request.archive === undefined) return { partial: [], caveats: [] };
  const { archives } = requireArchiveTools(deps);
  const members =
    request.kind === 'Recover'
      ? (await readRequestedGroup(archives, request)).members.filter(({ stack }) => request.stacks.includes(stack))
      : [{ stack: request.stack, archive: request.archive }];
  const partial: PartialArchive[] = [];
  const caveats: string[] = [];
  for (const { stack, archive } of members) {
    const { manifest } = await readArchive(archives, archive);
    for (const caveat of listCaveats(manifest))
      caveats.push(`in the archive of ${stack}, ${formatRestoreCaveat(caveat)}`);
    const failure = findFailedDrill(deps.state, manifest.stack, archive);
    if (failure) caveats.push(describeFailedDrill(archive, failure));
    const uncovered = describeUncoveredData(manifest);
    if (uncovered.length > 0) partial.push({ stack, archive, uncovered });
  }
  return { partial, caveats };
}
