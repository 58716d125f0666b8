// Selects the parts of a volume or folder that keep their live contents in a restore, because they are another stack's
// data, or because a partial restore has not chosen them.
import { Fault } from '../../../core/fault.ts';
import { type DataLocation, getLocationName } from '../../../ports/data-mover.ts';
import type { KeptData, RestorePlan, StayingData } from '../../../state/records/restore-plan.ts';
import { requireArchiveTools } from '../../archive/read-archive.ts';
import type { Dependencies } from '../../dependencies.ts';
import { getFolderHost } from '../swarm/folder-nodes.ts';

export const toInnerLocation = (folder: string, path: string, kind: 'folder' | 'file' = 'folder'): DataLocation => ({
  kind,
  path: `${folder}/${path}`,
  within: folder,
});

/**
 * Lists the parts of a volume or folder that the plan keeps for other stacks and that may hold data now. A missing or
 * empty part has nothing to lose, so the archive fills it.
 */
export async function listKeptData(
  deps: Dependencies,
  plan: RestorePlan,
  payload: { readonly kind: string; readonly name: string | null },
  live: DataLocation,
  signal: AbortSignal,
): Promise<readonly KeptData[]> {
  const kept: KeptData[] = [];
  for (const part of plan.kept ?? []) {
    if (part.kind !== payload.kind || part.payload !== payload.name) continue;
    const location = part.path === '' || live.kind === 'volume' ? live : toInnerLocation(live.path, part.path);
    if (await mayHoldData(getFolderHost(deps, plan, getLocationName(live)), location, signal)) kept.push(part);
  }
  return kept;
}

/** Lists the parts of a volume or folder that a partial restore has not chosen. They stay even if they are empty. */
export const listUnchosenData = ({ only }: RestorePlan, kind: string, name: string): readonly StayingData[] =>
  only?.staying.filter((part) => part.kind === kind && part.payload === name) ?? [];

export async function mayHoldData(deps: Dependencies, location: DataLocation, signal: AbortSignal): Promise<boolean> {
  const { payloads } = requireArchiveTools(deps);
  if (location.kind === 'volume' && (await payloads.inspectVolume(location.name, signal)) === null) return false;
  try {
    return !['missing', 'empty'].includes(await payloads.findContents(location, signal));
  } catch (error) {
    // A location that cannot be read may hold data.
    if (error instanceof Fault && !signal.aborted) return true;
    throw error;
  }
}
