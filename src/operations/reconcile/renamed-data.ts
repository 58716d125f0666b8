// Lists the data that a stack would not find under its new name. The checks are read-only.
import { join, relative, resolve } from 'node:path';
import { listAnonymousMounts, listProjectContainers } from '../../core/diff/containers.ts';
import { findSuccessorService } from '../../core/plan/renames.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import type { Applied } from '../../core/state/applied.ts';
import type { DesiredService } from '../../core/state/desired.ts';
import { listServiceMounts } from '../../core/state/desired-mounts.ts';
import type { Dependencies } from '../dependencies.ts';
import { findLocalData, listWrittenFiles } from '../overlay/local-data.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';

export interface LostData {
  /** For example `volume shop_data`. */
  readonly what: string;
  /** How to bring it to the new name. Null if only keeping the old name preserves it. */
  readonly remedy: string | null;
  /** The old stack must be stopped before the remedy is carried out. */
  readonly isInUse?: true;
}

export async function listLostData(
  deps: Dependencies,
  former: Applied,
  evaluated: EvaluatedStack,
): Promise<readonly LostData[]> {
  const { services } = former.desired;
  const continued = services.filter((service) => findSuccessorService(service, evaluated.resolved.desired));
  // The data of a service that the commit removes is not missed. Without a match, any service may have been renamed.
  const relevant = continued.length > 0 ? continued : services;
  const lost = [
    ...listLostVolumes(former, relevant, evaluated),
    ...(await listLostFolders(deps, former, relevant, evaluated)),
    ...(await listLostEnvFiles(deps, former, evaluated)),
    ...(await listLostSecrets(deps, former, evaluated)),
  ];
  return [...new Map(lost.map((entry) => [entry.what, entry])).values()];
}

function listLostVolumes(
  former: Applied,
  services: readonly DesiredService[],
  { resolved: { desired }, index }: EvaluatedStack,
): readonly LostData[] {
  const mounted = new Set(desired.services.flatMap((service) => service.volumes));
  const named = former.desired.volumes.filter(
    ({ key, name }) =>
      // The volumes of a Swarm stack may be on any of its nodes.
      (index.volumes.has(name) || former.desired.swarm !== undefined) &&
      !mounted.has(name) &&
      (services.some(({ volumes }) => volumes.includes(name)) || desired.volumes.some((other) => other.key === key)),
  );
  const anonymous = listProjectContainers(index, former.project)
    .filter((container) => services.some(({ name }) => name === container.service))
    .flatMap((container) => listAnonymousMounts(container).map((target) => `${target} of ${container.service}`));
  return [
    ...named.map(({ key, name }) => ({
      what: `volume ${name}`,
      remedy: `declare the volume ${key} with \`name: ${name}\``,
    })),
    ...anonymous.map((where) => ({ what: `the anonymous volume at ${where}`, remedy: null })),
  ];
}

async function listLostFolders(
  deps: Dependencies,
  former: Applied,
  services: readonly DesiredService[],
  { resolved }: EvaluatedStack,
): Promise<readonly LostData[]> {
  const { desired } = resolved;
  const mounted = listMountSources(await resolved.modelText()).map(({ path }) => resolve(path));
  const tree = getTreeDir(deps.settings.stateDir, former.stack);
  const { overlay } = former.desired;
  const files = listWrittenFiles(deps.store, former.stack);
  const lost: LostData[] = [];
  for (const service of former.desired.services)
    for (const { source, destination, isWritable } of listServiceMounts(service)) {
      if (!source.startsWith('/') || mounted.includes(source)) continue;
      const successor = findSuccessorService(service, desired);
      const replacement = (successor ? [successor] : desired.services)
        .flatMap(listServiceMounts)
        .find((mount) => mount.destination === destination);
      if (!replacement && !services.includes(service)) continue;
      const inTree = pathWithin(tree, source);
      const path = inTree ?? overlay?.paths.find((other) => join(overlay.directory, other) === source);
      // Git restores a read-only mount in the project folder. Another host path matters if it contains the old name.
      if (path === undefined ? !replacement || !source.includes(former.project) : inTree !== null && !isWritable)
        continue;
      const query = { location: source, path: path ?? '', files: path === undefined ? [] : files, isWritable };
      const mayBeElsewhere = former.desired.swarm !== undefined && path === undefined;
      if (!mayBeElsewhere && (await findLocalData(deps, query)).length === 0) continue;
      const target = replacement?.source && locateTarget(deps, replacement.source, desired.stack, inTree === null);
      lost.push({
        what: `the data in ${source}`,
        remedy: target ? `move ${source} to ${target}` : null,
        isInUse: true,
      });
    }
  return lost;
}

/** Data from the overlay stays in the overlay, although the new stack does not mount a path that is missing there. */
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
    if (await hostFiles.stat(file))
      lost.push({ what: `the variables in ${file}`, remedy: `move ${file} to ${folder}/` });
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
        remedy: `run \`windlass vault get ${key} --scope stack/${former.stack} --reveal | windlass vault set ${key} --scope stack/${name}\``,
      });
  return lost;
}
