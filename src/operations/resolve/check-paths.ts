// Checks that every path that the model mounts or builds from will hold what a checkout would hold there.

import { relative } from 'node:path';
import { isRefValue } from '../../core/archive/sealed-path.ts';
import { type ComposeProject, parseProject } from '../../core/compose/project.ts';
import { isWithin } from '../../core/paths.ts';
import { parseDockerignore } from '../../core/render/mounts/dockerignore.ts';
import { listUsedPaths, type UsedPath } from '../../core/render/mounts/used-paths.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import { LOCAL_NODE } from '../../core/state/placement.ts';
import { trackedBelow } from '../overlay/paths.ts';
import { getProjectPath, getStacksDir, pathWithin } from '../stack-paths.ts';
import { RevisionFiles } from './digests/revision-files.ts';
import { describeUntraced } from './inputs/input-files.ts';
import type { Scratch } from './inputs/scratch.ts';
import { isOnOwnNode, type Resolution } from './resolution.ts';

/**
 * `project` has been rewritten, so the paths that the overlay provides already point there, and not below `treeDir`.
 */
export async function checkUsedPaths(
  resolution: Resolution,
  context: ProjectContext,
  project: ComposeProject,
): Promise<void> {
  const { treeDir, tracked, deps } = resolution;
  for (const used of listUsedPaths(project)) {
    const written = pathWithin(treeDir, used.path);
    if (written !== null)
      await checkRepositoryPath(resolution, context, used, (await tracked.followLinks(written)) ?? written);
    else if (
      isFileUse(used) &&
      !isSwarm(resolution) &&
      pathWithin(getStacksDir(deps.settings.stateDir), used.path) === null
    )
      await checkHostFile(resolution, used);
  }
}

/**
 * Refuses a build context or Dockerfile whose relative path leaves the repository. From the project folder, it would
 * lead into the state directory. The overlay stage does the same for mounts.
 */
export function refuseEscapingBuilds(resolution: Resolution, output: string, scratch: Scratch): void {
  for (const { kind, path, user } of listUsedPaths(parseProject(output)))
    if (
      (kind === 'context' || kind === 'dockerfile') &&
      pathWithin(scratch.root, path) !== null &&
      pathWithin(scratch.tree, path) === null
    )
      throw resolution.invalid({
        code: 'PATH_OUTSIDE',
        summary: `${user} uses ${relative(scratch.project, path)}, which is outside the repository`,
        help: 'use an absolute path for a folder of the host',
      });
}

/** swarm-files/ has its own checks for the files that a Swarm stack uses. */
const isSwarm = ({ stack }: Resolution): boolean => stack.runtime === 'swarm';
const isFileUse = ({ kind }: UsedPath): boolean => kind === 'secret' || kind === 'config';

async function checkRepositoryPath(
  resolution: Resolution,
  context: ProjectContext,
  used: UsedPath,
  path: string,
): Promise<void> {
  const { tracked, stack, snapshot, deps } = resolution;
  const problems = [...tracked.unusable].filter(([entry]) => isWithin(entry, path) || isWithin(path, entry));
  if (problems.length > 0) {
    const dockerignore =
      used.kind === 'context'
        ? await new RevisionFiles(context, tracked).readDockerignore(used.path, used.dockerfile)
        : '';
    const isIgnored = parseDockerignore(dockerignore);
    for (const [entry, problem] of problems)
      if (isWithin(path, entry) || !isIgnored(relative(`/${path}`, `/${entry}`)))
        return resolution.block({ ...problem, detail: `${used.user} uses it` });
  }
  const files = tracked.list(path);
  if (stack.layout.kind === 'compose' && !isWithin(path, getProjectPath(stack))) {
    const inGit = snapshot.listing.entries.filter((entry) => isWithin(entry.path, path) && !isRefValue(entry));
    if (problems.length === 0 && inGit.length > files.length) return resolution.block(describeUntraced(path));
    const isFromGit = trackedBelow(files, path).length > 0;
    if (used.kind === 'bind' && !isSwarm(resolution) && isFromGit && used.isWritable && !tracked.get(path))
      resolution.warn({
        code: 'MOUNT_NOT_SHARED',
        summary: `${used.user} mounts this stack's own copy of ${path || 'the repository'}`,
        detail: 'git tracks files in it, so another stack that mounts the same path does not see what is written there',
        help: 'to share data, use an untracked folder, an absolute path or an external volume',
      });
  }
  // The operator may have put the file into the project folder.
  if (isFileUse(used) && !isSwarm(resolution) && files.length === 0 && (await resolution.statHost(used.path)) === null)
    resolution.block({
      code: 'REFERENCE_MISSING',
      summary: `${used.user} needs ${path}, which is not in git${deps.hostFiles.overlay === null ? '' : ' or the overlay'}`,
      help: 'put the file into the overlay (`overlay` in windlass.yaml), or commit it, encrypted with SOPS if it is secret',
    });
}

/**
 * Warns if the host file of a config or secret is missing. This is no error, because the engine mounts the file, and
 * may see files that this process does not.
 */
async function checkHostFile(resolution: Resolution, { path, user }: UsedPath): Promise<void> {
  if (!isOnOwnNode(resolution.deps, resolution.stack.name)) return;
  const isMissing = await resolution.statHost(path).then(
    (stat) => stat === null,
    () => false,
  );
  if (isMissing)
    resolution.warn({
      code: 'REFERENCE_MISSING',
      summary: `${user} needs ${path}, which does not exist on ${resolution.stack.node === LOCAL_NODE ? 'this host' : `node ${resolution.stack.node}`}`,
      help: "create the file on the engine's host before the deploy",
    });
}
