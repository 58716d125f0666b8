// Judges the mounts of containers that Windlass did not create, or has no record of. Nobody asked for other storage, so a
// takeover is refused if it would lose any.

import { join, relative } from 'node:path';
import { type ComposeProject, listServiceFiles } from '../../core/compose/project.ts';
import { isWithin } from '../../core/paths.ts';
import type { Stake } from '../../core/start-check/stake.ts';
import type { ObservedContainer } from '../../core/state/observed.ts';
import type { Finding } from '../../core/storage/compare-storage.ts';
import { formatLocation, getHostPath } from '../../core/storage/location.ts';
import type { DataFinding } from '../../core/storage/review.ts';
import { addGenerationCopies } from '../../state/data-generations.ts';
import type { Dependencies } from '../dependencies.ts';
import { findCheckoutRoot, trackedBelow } from '../overlay/paths.ts';
import type { EvaluatedStack } from '../resolve/evaluated-stack.ts';
import { getTreeDir, pathWithin } from '../stack-paths.ts';
import { formatFiles, holdsData, type InspectOptions } from './inspect-location.ts';

const MOVE_ON_NODE =
  'set the `overlay` of the node in windlass.yaml to the old checkout; or on the node, run `docker compose stop` in the old folder and move the data to the new path; or mount it by its absolute path';

const findContainer = ({ index, resolved }: EvaluatedStack, { use }: Finding): ObservedContainer | undefined =>
  index.containers.get(resolved.desired.project)?.find(({ id }) => id === use.container);

/** The repository path that the service will mount instead, from its project folder or the overlay. */
function findProjectPath({ settings }: Dependencies, evaluated: EvaluatedStack, finding: Finding): string | null {
  const to = finding.replacement && getHostPath(finding.replacement.location);
  if (to === null) return null;
  const { overlay } = evaluated.resolved.desired;
  return (
    pathWithin(getTreeDir(settings.stateDir, evaluated.name), to) ??
    overlay?.paths.find((path) => join(overlay.directory, path) === to) ??
    null
  );
}

export function isTakenOver(deps: Dependencies, evaluated: EvaluatedStack, finding: Finding): boolean {
  const { name, applied, attempt, index, resolved } = evaluated;
  const container = findContainer(evaluated, finding);
  const isRunningTask = index.observed.swarm?.tasks.some(
    ({ Status }) => Status.ContainerStatus?.ContainerID === finding.use.container,
  );
  if (applied === null && !attempt?.touched) return resolved.desired.swarm ? isRunningTask === true : !!container;
  // An adopted container that was never recreated may still mount the old checkout.
  const tree = getTreeDir(deps.settings.stateDir, name);
  const from = getHostPath(finding.use.location);
  return (
    container !== undefined &&
    from !== null &&
    !isWithin(container.workingDir, tree) &&
    !isWithin(from, tree) &&
    findProjectPath(deps, evaluated, finding) !== null
  );
}

/** Whether a read-only mount matters. Windlass supplies secrets, configs and decrypted files from other places. */
export function needsMount(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  finding: Finding,
  project: ComposeProject,
): boolean {
  const { use, replacement } = finding;
  const { swarm, decrypted = [] } = evaluated.resolved.desired;
  if (use.location.kind === 'volume') return true;
  if (swarm || isWithin(use.location.path, getTreeDir(deps.settings.stateDir, evaluated.name))) return false;
  const to = replacement && getHostPath(replacement.location);
  if (to !== null && decrypted.some(({ path }) => isWithin(path, to))) return false;
  return !listServiceFiles(project, use.service).some(({ path }) => path === use.target);
}

/**
 * Returns the tracked files that belong in a folder mounted from the old checkout, so that they do not count as data.
 */
export function findCheckoutFiles(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  finding: Finding,
): InspectOptions['tracked'] {
  const { name, stack, resolved } = evaluated;
  const from = getHostPath(finding.use.location);
  if (from === null) return undefined;
  const tree = getTreeDir(deps.settings.stateDir, name);
  const workingDir = findContainer(evaluated, finding)?.workingDir;
  const path =
    pathWithin(tree, from) ??
    findProjectPath(deps, evaluated, finding) ??
    (workingDir ? join(relative(tree, resolved.desired.projectDir), relative(workingDir, from)) : null);
  if (path === null) return undefined;
  return {
    path: path === '.' ? '' : path,
    files: addGenerationCopies(stack.files, deps.state.stack.generations.get(name)),
  };
}

/** Returns a stake for each of the findings that loses anything. */
export async function listUnadoptedData(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  findings: readonly DataFinding[],
): Promise<readonly Stake[]> {
  const stakes: Stake[] = [];
  let overlay: string | null = null;
  for (const finding of findings) {
    const { use, replacement } = finding;
    const contents = await describeContents(deps, evaluated, finding);
    if (contents === null) continue;
    const fate = replacement
      ? `would be replaced by ${formatLocation(replacement.location)}`
      : `would no longer be mounted at ${use.target} of ${use.service}`;
    const [from, path] = [getHostPath(use.location), findProjectPath(deps, evaluated, finding)];
    let cure = `in git, mount ${formatLocation(use.location)} at ${use.target} of ${use.service}`;
    if (from !== null && path !== null && (await deps.hostFiles.getSides())) cure = MOVE_ON_NODE;
    else if (from !== null && path !== null) {
      overlay ??= findCheckoutRoot(from, path);
      if (overlay) cure = `run again with --overlay ${overlay}`;
    }
    stakes.push({
      code: 'DATA_NOT_ADOPTED',
      services: [use.service],
      message: `${formatLocation(use.location)}${contents} ${fate}`,
      cure,
      acceptedBy: 'without-data',
      endsByEdit: path === null && finding.contents.state === 'filled',
      data: overlay ? { overlay } : {},
    });
  }
  return stakes;
}

/** Returns null if the location holds nothing that would be lost. */
async function describeContents(
  deps: Dependencies,
  evaluated: EvaluatedStack,
  finding: DataFinding,
): Promise<string | null> {
  const { files, state, problem } = finding.contents;
  if (files.length > 0) return ` (not in git: ${formatFiles(files)})`;
  if (holdsData(finding.contents)) return problem === undefined ? '' : ` (${problem})`;
  const from = getHostPath(finding.use.location);
  const to = finding.replacement && getHostPath(finding.replacement.location);
  if (state !== 'missing' || from === null || to === null) return null;
  if (isWithin(from, getTreeDir(deps.settings.stateDir, evaluated.name))) return null;
  // The old path seems to be missing, but this process may run in a container that cannot see it. Report it, unless git
  // has files for the mount or the new path exists.
  const path = findProjectPath(deps, evaluated, finding);
  if (path !== null && trackedBelow(evaluated.stack.files, path).length > 0) return null;
  const host = (await deps.hostFiles.getSides())?.node ?? deps.hostFiles;
  return (await host.inspect(to)) === null ? ' (not visible to Windlass)' : null;
}
