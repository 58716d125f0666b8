// Finds the ways to the host that the declaration of a confined or sandboxed stack does not show: symlinks, and
// building an image that others run with host access. The engine follows links in a mount source at every start, and a
// container can make a link wherever it may write.

import { basename, dirname, join, relative } from 'node:path';
import type { ComposeProject } from '../../core/compose/project.ts';
import { normalizeImageTag, type ObservedIndex } from '../../core/diff/observed-index.ts';
import { Fault, ignoreCodes } from '../../core/fault.ts';
import { type HostAccessPolicy, isConfined, listGrants } from '../../core/host-access/policy.ts';
import { isStrictlyWithin, isWithin } from '../../core/paths.ts';
import { listUsedPaths } from '../../core/render/mounts/used-paths.ts';
import type { Desired, Sandbox } from '../../core/state/desired.ts';
import { formatStackId, getProjectName } from '../../core/state/stack-id.ts';
import type { HostPaths } from '../../ports/host-files.ts';
import type { Dependencies } from '../dependencies.ts';
import { findBootTarget } from '../resolve/boot-target.ts';
import { getStacksDir, getTreeDir } from '../stack-paths.ts';
import { listContainerJobs, listJobMounts, type ResolvedStack } from './stack-mounts.ts';

/** The stack as it is about to run. */
export interface PlannedStack extends Pick<ResolvedStack, 'stack' | 'snapshot'> {
  readonly desired: Desired;
  readonly readProject: () => Promise<ComposeProject>;
  readonly observe: () => Promise<ObservedIndex>;
}

interface Use {
  readonly path: string;
  readonly isWritable: boolean;
  /** The name of the container that mounts the path, or null if only the planned deploy will use it. */
  readonly container: string | null;
}

const OWN_HELPER_IMAGE = /^windlass-helper:/;

export async function findIndirectAccess(deps: Dependencies, planned: PlannedStack): Promise<Fault | null> {
  const { hostAccess: policy } = deps.settings;
  const { name, runtime } = planned.stack;
  // Swarm neither builds nor mounts the project folder.
  if (runtime === 'swarm') return null;
  const target = findBootTarget(deps, name, deps.source.variant(planned.snapshot.revision.commit));
  let problem: string | null = null;
  // A sandbox, the temporary stack of a drill or rehearsal, is only checked for mounts that lead out of it. The stack
  // that it was made from has already passed the host access rules for its own name.
  if (planned.desired.sandbox) problem = await findSandboxEscape(deps, planned, planned.desired.sandbox);
  else if (isConfined(policy, target)) {
    const project = await planned.readProject();
    problem =
      findReservedImage(deps, policy, { ...planned.desired, stack: target }, project) ??
      (await findLink(deps, planned, project));
  }
  return problem === null ? null : new Fault('HOST_ACCESS_REFUSED', `${name} ${problem}`, { data: { stack: name } });
}

/**
 * Describes a mount that leads out of the temporary stack's own folders, or returns null. Restored data can hold a
 * symlink to anywhere.
 */
async function findSandboxEscape(deps: Dependencies, planned: PlannedStack, sandbox: Sandbox): Promise<string | null> {
  const project = await planned.readProject();
  const mounted = listUsedPaths(project).filter(({ kind }) => kind !== 'context' && kind !== 'dockerfile');
  for (const { path } of [...mounted, ...listJobUses(planned)]) {
    const root = sandbox.folders.find((folder) => isWithin(path, folder));
    const [base, used] = root ? await findRealPaths(deps.hostFiles, root, path) : [];
    if (!root || (base && used && !isWithin(used, base))) return `cannot be isolated: ${path} leads out of its folder`;
  }
  return null;
}

function findReservedImage(
  { store }: Dependencies,
  policy: HostAccessPolicy,
  { services, stack: builder }: Desired,
  project: ComposeProject,
): string | null {
  const built = services.flatMap(({ name, image, build }) =>
    build ? [image, ...(project.services[name]?.build?.tags ?? [])] : [],
  );
  if (built.length === 0) return null;
  const trusted = store
    .allApplied()
    .filter(
      ({ stack }) =>
        !isConfined(policy, stack) ||
        (getProjectName(stack) !== getProjectName(builder) && listGrants(policy, stack).length > 0),
    );
  const images = trusted.flatMap(({ desired }) => desired.services.map(({ image }) => image));
  const reserved = [...policy.helperImages, ...images].map(normalizeImageTag);
  const image = built.map(normalizeImageTag).find((tag) => OWN_HELPER_IMAGE.test(tag) || reserved.includes(tag));
  return image === undefined ? null : `builds the image ${image}, which runs with access to the host`;
}

async function findLink(deps: Dependencies, planned: PlannedStack, project: ComposeProject): Promise<string | null> {
  const { stack, desired } = planned;
  const treeDir = getTreeDir(deps.settings.stateDir, stack.name);
  const roots = [treeDir, ...(desired.overlay ? [desired.overlay.directory] : [])];
  const findRoot = (path: string): string | undefined => roots.find((root) => isWithin(path, root));
  const wanted = listPlannedUses(planned, project).filter(({ path }) => findRoot(path));
  const links = stack.files.flatMap(({ mode, path }) => (mode === '120000' ? join(treeDir, path) : []));
  if (wanted.length + links.length === 0) return null;
  const current = listCurrentUses(deps, await planned.observe()).filter(({ path }) => findRoot(path));
  const uses = [...wanted, ...current];
  for (const use of uses) {
    const link = links.find((path) => isWithin(use.path, path));
    if (link) return `uses ${describeUse(use)} through the link ${relative(treeDir, link)}`;
    const writer = (use.container === null ? uses : wanted).find(
      ({ path, isWritable }) => isWritable && isStrictlyWithin(use.path, path),
    );
    if (writer)
      return `uses ${describeUse(use)} inside the writable ${describeUse(writer)}, so a container could replace it with a link`;
  }
  for (const { path } of wanted) {
    const check = leadsThroughLink(deps.hostFiles, findRoot(path) ?? treeDir, path);
    // A preview may not look at the host, and the deploy checks again.
    if (await check.catch(ignoreCodes('NOT_PREVIEWED'))) return `uses ${path} through a link`;
  }
  return null;
}

const describeUse = ({ path, container }: Use): string => (container === null ? path : `${path} of ${container}`);

const listPlannedUses = (planned: PlannedStack, project: ComposeProject): readonly Use[] => [
  ...listUsedPaths(project).flatMap(({ kind, path, isWritable = false }) =>
    kind === 'dockerfile' ? [] : { path, isWritable, container: null },
  ),
  ...listJobUses(planned),
];

const listJobUses = (planned: PlannedStack): readonly Use[] =>
  listContainerJobs(planned)
    .flatMap((job) => listJobMounts(job, planned.desired))
    .flatMap((mount) =>
      mount.kind === 'bind' ? { path: mount.path, isWritable: mount.isWritable, container: null } : [],
    );

/** Only the containers of confined stacks count: the others need no link to reach the host. */
function listCurrentUses({ settings, node }: Dependencies, { observed }: ObservedIndex): readonly Use[] {
  return observed.containers
    .filter(({ workingDir }) => isWithin(workingDir, getStacksDir(settings.stateDir)))
    .filter(({ project }) => isConfined(settings.hostAccess, node ? formatStackId(project, node) : project))
    .flatMap(({ name, mounts }) =>
      mounts.flatMap(({ kind, source, isReadOnly }) =>
        kind === 'bind' ? { path: source, isWritable: !isReadOnly, container: name } : [],
      ),
    );
}

async function leadsThroughLink(files: HostPaths, root: string, path: string): Promise<boolean> {
  const [base, used] = await findRealPaths(files, root, path);
  return base !== undefined && used !== join(base, relative(root, path));
}

/**
 * Returns where `root` and `path` really are, or nothing if `root` does not exist. The engine creates the missing end
 * of a path, so its last existing folder decides.
 */
async function findRealPaths(files: HostPaths, root: string, path: string): Promise<readonly string[]> {
  const [base, found] = await Promise.all([files.inspect(root), files.inspect(path)]);
  if (base === null) return [];
  if (found !== null) return [base.realPath, found.realPath];
  const [, parent = base.realPath] = path === root ? [] : await findRealPaths(files, root, dirname(path));
  return [base.realPath, join(parent, basename(path))];
}
