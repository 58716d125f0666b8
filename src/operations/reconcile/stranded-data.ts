// Refuses a deploy that would cut a service off from what no mount shows: a password, or files in an old project folder.
// The checks are read-only: moving data is left to the operator.

import { join, resolve } from 'node:path';
import { listWorkloads } from '../../core/diff/workloads.ts';
import { asFault, Fault } from '../../core/fault.ts';
import { isStrictlyWithin, isWithin } from '../../core/paths.ts';
import { listMountSources } from '../../core/render/mounts/mount-sources.ts';
import { getNodeName } from '../../core/state/stack-id.ts';
import { getHostPath, isSameLocation } from '../../core/storage/location.ts';
import { toVolumeKey } from '../../state/scopes/volume.ts';
import type { Dependencies } from '../dependencies.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { wasInVault } from '../resolve/secrets.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { formatFiles, holdsData, inspectLocation, MAX_FILES_SHOWN } from '../storage/inspect-location.ts';

const MAX_FILES_SEARCHED = 10_000;

/**
 * Returns the error that blocks the deploy, or null. It never throws: a check that cannot run blocks the deploy too.
 */
export async function checkStrandedData(deps: Dependencies, evaluated: EvaluatedStack): Promise<Fault | null> {
  // A stack restored from an archive brings its own data and secrets.
  if (evaluated.diff.changes.length === 0 || evaluated.snapshot.origin === 'archive') return null;
  try {
    return (
      checkLostSecrets(deps, evaluated) ??
      (await checkMovedFolder(deps, evaluated)) ??
      (await checkReinstalledElsewhere(deps, evaluated))
    );
  } catch (error) {
    return asFault(error, 'FILES_FAILED');
  }
}

/**
 * Refuses a deploy that would generate new secrets for existing containers or volumes. A database keeps the
 * password that it was created with, and its container may hold the last copy of it.
 */
function checkLostSecrets(
  { state }: Dependencies,
  { name, applied, attempt, resolved, index }: EvaluatedStack,
): Fault | null {
  const { desired } = resolved;
  // A deployed stack may get further secrets, but none that it already had.
  const unminted = resolved.unminted.filter((secret) => (applied ? wasInVault({ state }, name, secret) : !attempt));
  if (unminted.length === 0) return null;
  const [existing] = [
    ...listWorkloads(index, desired.project).map(({ kind, name }) => `${kind} ${name}`),
    ...desired.volumes
      .filter((volume) => index.volumes.get(volume.name)?.project === desired.project)
      // A recorded uninstall leaves the stack's secrets in the vault, so the missing ones must be new.
      .filter((volume) => state.volume.orphaned.get(toVolumeKey(name, volume.name)) === null)
      .map((volume) => `volume ${volume.name}`),
  ];
  if (existing === undefined) return null;
  const keys = unminted.map(({ key, scopes }) => `${key} of ${scopes[0] ?? 'fleet'}`);
  return new Fault(
    'VAULT_SECRET_LOST',
    `${existing} already exists, but the vault has no ${keys.join(', ')}: a newly generated value would not match the existing data of stack ${name}`,
    { data: { stack: name, keys } },
  );
}

/** When a stack's folder moves in git, the untracked files that its services wrote stay at the old path. */
async function checkMovedFolder(
  deps: Dependencies,
  { name, applied, attempt, resolved, copied = [], leftBehind = [] }: EvaluatedStack,
): Promise<Fault | null> {
  const { files, settings, store, state } = deps;
  const directory = getTreeDir(settings.stateDir, name);
  const [from, to] = [applied?.desired.projectDir ?? '', resolved.desired.projectDir];
  if (resolved.desired.swarm || from === to || !isWithin(from, directory)) return null;
  const restored = Object.entries(state.stack.generations.get(name)?.folders ?? {})
    .filter(([path]) => isStrictlyWithin(`${directory}/${path}`, from))
    .map(([, path]) => `${directory}/${path}`);
  // Once the old containers are gone, only the stored record tells which data the operator has copied to its new place.
  const confirmed = ((attempt && state.stack.storage.get(name)?.copies?.originals) || []).filter(
    (original) => !leftBehind.some(({ location }) => isSameLocation(location, original)),
  );
  const originals = [...copied, ...confirmed].flatMap((location) => getHostPath(location) ?? []);
  for (const folder of [from, ...restored]) {
    if (originals.length > 0) {
      const except = [to, ...originals].flatMap((path) => pathWithin(folder, path) ?? []);
      const location = { kind: 'path', node: getNodeName(name), path: folder } as const;
      if (!holdsData(await inspectLocation(deps, location, { stack: name, except }))) continue;
    }
    const stranded = await files.listUntracked({
      directory,
      written: store.written(name),
      folder,
      except: to,
      limit: MAX_FILES_SHOWN,
    });
    if (stranded.length > 0)
      return new Fault(
        'DATA_LEFT_BEHIND',
        `the folder of ${name} moved, and ${formatFiles(stranded)} would stay behind in ${folder}; the new location is ${to}`,
        { data: { stack: name, from: folder, to, left: stranded } },
      );
  }
  return null;
}

/**
 * A stack that moves out of discovery is pruned, which deletes the record of its folder. When it returns, its data is
 * recognised by the path below the project folder.
 */
async function checkReinstalledElsewhere(
  { files, settings }: Dependencies,
  { name, applied, attempt, resolved }: EvaluatedStack,
): Promise<Fault | null> {
  const directory = getTreeDir(settings.stateDir, name);
  // A Swarm stack has no project folder, and must not need the files of a manager that may be down.
  if (applied || attempt || resolved.desired.swarm || !(await files.exists(directory))) return null;
  const { projectDir } = resolved.desired;
  const query = { directory, written: {}, folder: directory, except: projectDir, limit: MAX_FILES_SEARCHED };
  const leftovers = (await files.listUntracked(query)).map((path) => join(directory, path));
  if (leftovers.length === 0) return null;
  const sources = listMountSources(await resolved.project());
  const unmounted = leftovers.filter((file) => !sources.some(({ path }) => isWithin(file, resolve(path))));
  for (const { path, isWritable } of sources) {
    const to = resolve(path);
    if (!isWritable || to === projectDir || !isWithin(to, projectDir) || (await files.exists(to))) continue;
    const suffix = to.slice(projectDir.length);
    for (const file of unmounted) {
      const position = `${file}/`.indexOf(`${suffix}/`, directory.length);
      if (position < 0) continue;
      const from = file.slice(0, position + suffix.length);
      return new Fault(
        'DATA_LEFT_BEHIND',
        `the folder of ${name} moved since it was last deployed, and its data would stay behind in ${from}; the new location is ${to}`,
        { data: { stack: name, from, to } },
      );
    }
  }
  return null;
}
