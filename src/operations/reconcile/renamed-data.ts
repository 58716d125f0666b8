// Lists the data that a stack would not find under its new name. The checks are read-only.

import { join, relative, resolve } from 'node:path';
import { findSuccessorService } from '../../core/plan/renames.ts';
import type { Applied } from '../../core/state/applied.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import type { Finding } from '../../core/storage/compare-storage.ts';
import { getHostPath } from '../../core/storage/location.ts';
import { listKnownUses } from '../../core/storage/stack-uses.ts';
import { listModelUses } from '../../core/storage/uses.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { describeMissedData, findMissedData } from '../storage/predecessor.ts';

export interface LostData {
  /** For example `volume shop_data`. */
  readonly what: string;
  /** How to bring it to the new name. Null if only keeping the old name preserves it. */
  readonly cure: string | null;
  /** The old stack must be stopped before the cure is carried out. */
  readonly isInUse?: true;
}

export async function listLostData(
  deps: Dependencies,
  former: Applied,
  evaluated: EvaluatedStack,
): Promise<readonly LostData[]> {
  const lost = [
    ...(await listLostStorage(deps, former, evaluated)),
    ...(await listLostEnvFiles(deps, former, evaluated)),
    ...(await listLostSecrets(deps, former, evaluated)),
  ];
  return [...new Map(lost.map((entry) => [entry.what, entry])).values()];
}

async function listLostStorage(
  deps: Dependencies,
  former: Applied,
  evaluated: EvaluatedStack,
): Promise<readonly LostData[]> {
  const { name, index, resolved } = evaluated;
  const uses = listKnownUses(former.desired, deps.state.stack.storage.get(former.stack)?.uses, index);
  const continued = former.desired.services.filter((service) => findSuccessorService(service, resolved.desired));
  const tree = getTreeDir(deps.settings.stateDir, former.stack);
  const isRelevant = ({ kind, use: { service, location, isWritable }, replacement }: Finding): boolean => {
    if (kind === 'replaced') return false;
    // The data of a service that the commit removes is not missed. Without a match, any service may have been renamed.
    if (!replacement && continued.length > 0 && !continued.some(({ name }) => name === service)) return false;
    if (isWritable || location.kind === 'volume') return true;
    // Git restores a read-only mount in the project folder. Another path matters if it goes with the old name.
    const isInOverlay = deps.hostFiles.overlay !== null && pathWithin(deps.hostFiles.overlay, location.path) !== null;
    return (
      pathWithin(tree, location.path) === null &&
      replacement !== null &&
      (isInOverlay || location.path.includes(former.project))
    );
  };
  const predecessor = { stack: former.stack, uses, isSwarm: Boolean(former.desired.swarm), node: { deps, index } };
  const after = listModelUses(await resolved.project(), { node: getNodeName(name), index });
  const findings = await findMissedData(predecessor, after, { isRelevant });
  return findings.map((finding) => ({
    what: describeMissedData(finding),
    ...suggestCure(deps, former, name, finding),
  }));
}

function suggestCure(
  deps: Dependencies,
  { stack, desired }: Applied,
  name: string,
  { use: { location }, replacement }: Finding,
): Omit<LostData, 'what'> {
  if (location.kind === 'volume') {
    const key = desired.volumes.find((volume) => volume.name === location.name)?.key;
    return { cure: key === undefined ? null : `declare the volume ${key} with \`name: ${location.name}\`` };
  }
  const isOnHost = pathWithin(getTreeDir(deps.settings.stateDir, stack), location.path) === null;
  const to = replacement && getHostPath(replacement.location);
  return {
    cure:
      to === null || location.path === '' ? null : `move ${location.path} to ${locateTarget(deps, to, name, isOnHost)}`,
    isInUse: true,
  };
}

/**
 * Returns the path to which the operator should move the data. Data from outside the project folder is directed to the
 * overlay, although the new stack only mounts a path from there once it exists.
 */
function locateTarget({ settings, hostFiles }: Dependencies, source: string, stack: string, isOnHost: boolean): string {
  const path = pathWithin(getTreeDir(settings.stateDir, stack), source);
  return isOnHost && path !== null && hostFiles.overlay !== null ? join(hostFiles.overlay, path) : source;
}

/** Without its untracked `.env`, the stack would start with default passwords and data paths. */
async function listLostEnvFiles(
  { hostFiles, settings }: Dependencies,
  former: Applied,
  { name, resolved: { desired } }: EvaluatedStack,
): Promise<readonly LostData[]> {
  const { overlay } = hostFiles;
  if (overlay === null || desired.hostDotenvFiles) return [];
  const folder = join(overlay, relative(getTreeDir(settings.stateDir, name), desired.projectDir));
  const lost: LostData[] = [];
  for (const path of former.desired.hostDotenvFiles ?? []) {
    const file = resolve(overlay, path);
    if (await hostFiles.stat(file)) lost.push({ what: `the variables in ${file}`, cure: `move ${file} to ${folder}/` });
  }
  return lost;
}

/** A database keeps the password that it was created with, so a newly generated one would lock the stack out. */
async function listLostSecrets(
  { vault }: Dependencies,
  former: Applied,
  { name, resolved }: EvaluatedStack,
): Promise<readonly LostData[]> {
  const lost: LostData[] = [];
  for (const { key, stack } of resolved.unminted)
    if (stack === name && (await vault?.mark(key, [`stack/${former.stack}`])))
      lost.push({
        what: `the generated secret ${key}`,
        cure: `run \`windlass vault get ${key} --scope stack/${former.stack} --reveal | windlass vault set ${key} --scope stack/${name}\``,
      });
  return lost;
}
