// Refuses what a confined stack declares beyond its own containers, volumes and folder.

import { basename, join } from 'node:path';
import { parseEscapedProject } from '../../core/compose/project.ts';
import { listHostAccess } from '../../core/host-access/compose-access.ts';
import { formatGrant, type Grant, isGranted, parseGrant } from '../../core/host-access/grants.ts';
import { describeHostAccess, type HostAccess } from '../../core/host-access/host-access.ts';
import { listJobAccess } from '../../core/host-access/job-access.ts';
import { HOST_ACCESS_HELP, type HostAccessPolicy, isConfined, listGrants } from '../../core/host-access/policy.ts';
import { isWithin } from '../../core/paths.ts';
import type { ProjectContext } from '../../core/render/project-context.ts';
import type { Place } from '../../core/spec/diagnostic.ts';
import { listContainerJobs } from '../mounted-files/stack-mounts.ts';
import { findBootTarget } from './boot-target.ts';
import type { StagedInputs } from './inputs/stage-inputs.ts';
import type { Finding } from './invalid-stack.ts';
import type { Resolution } from './resolution.ts';

const refuse = (summary: string): Finding => ({ code: 'HOST_ACCESS_REFUSED', summary, help: HOST_ACCESS_HELP });

const suggestGrant = (stack: string, needs: Grant): string =>
  `remove it, or add "${formatGrant(needs)}" to \`hostAccess.grants.${stack}.${needs.kind}\` in the controller's windlass.yaml`;

/**
 * Returns the policy that confines the stack, or null. The copy in a drill or rehearsal is exempt, because no setting
 * lists its name, and its sandbox has already removed all access to the host.
 */
function findPolicy({ deps, stack, variant }: Resolution): HostAccessPolicy | null {
  const { hostAccess } = deps.settings;
  return !variant.enclosed && isConfined(hostAccess, findBootTarget(deps, stack.name, variant)) ? hostAccess : null;
}

/** Call this before Compose runs: a remote file can have it read any file of the controller. */
export function refuseRemoteFiles(resolution: Resolution, { sourceTexts }: StagedInputs): void {
  if (findPolicy(resolution) && sourceTexts === undefined)
    throw resolution.invalid(refuse('the project includes or extends a remote file, which cannot be checked'));
}

/** `model` is Compose's output before its mounts are pointed at the overlay. Call this once they have been. */
export function refuseHostAccess(resolution: Resolution, context: ProjectContext, model: string): void {
  const policy = findPolicy(resolution);
  if (!policy) return;
  const volumes = (resolution.variant.private?.anonymous ?? []).map(({ name }) => name);
  const boundary = { project: context.project, folders: [context.treeDir], volumes };
  const name = findBootTarget(resolution.deps, resolution.stack.name, resolution.variant);
  const grants = listGrants(policy, name);
  const block = (access: HostAccess, place: Place | undefined): void => {
    if (policy.isUnknown?.(access.description) || isGranted(grants, access.needs)) return;
    const help = access.needs ? suggestGrant(name, access.needs) : HOST_ACCESS_HELP;
    resolution.block({ ...refuse(describeHostAccess(access)), help, ...(place && { place }) });
  };
  for (const access of listHostAccess(parseEscapedProject(model), boundary))
    block(access, resolution.sources.locate(access.key));
  for (const job of listContainerJobs(resolution)) {
    const file = resolution.stack.files.find(({ path }) => basename(path) === `${job.name}.job.yaml`)?.path;
    for (const access of listJobAccess([job], context.projectDir, boundary))
      block(access, file === undefined ? undefined : { file, line: 0, column: 0 });
  }
  refuseOverlayPaths(resolution, policy, grants);
}

/** A commit can declare a stack in any folder, so even its own folder of the overlay may hold the controller's files. */
function refuseOverlayPaths(
  resolution: Resolution,
  { controllerPaths }: HostAccessPolicy,
  grants: readonly Grant[],
): void {
  const { overlay } = resolution.desiredFields;
  if (!overlay) return;
  const reserved = [resolution.deps.settings.stateDir, join(overlay.directory, '.git'), ...controllerPaths];
  for (const path of overlay.paths) {
    const location = join(overlay.directory, path);
    const needs = parseGrant('paths', `${location}:rw`);
    if (reserved.some((other) => isWithin(location, other) || isWithin(other, location)))
      resolution.block(refuse(`the stack mounts ${location}, which has files of the controller or of git`));
    else if (!isWithin(path, overlay.projectPath) && !isGranted(grants, needs))
      resolution.block({
        ...refuse(`the stack mounts ${location}, which is outside its own folder of the overlay`),
        help: suggestGrant(resolution.stack.name, needs),
      });
  }
}
