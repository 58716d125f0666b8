// Recognises a renamed stack. The name is a stack's only identity, so a rename looks like a removed and a new stack
// that resemble each other.
import type { Applied } from '../state/applied.ts';
import type { Desired, DesiredService } from '../state/desired.ts';
import { hasSameValue, listFieldPaths } from '../state/service-fields.ts';
import { listServiceMounts } from '../state/service-mounts.ts';

/** Returns the removed stacks that the new one resembles most. There are several only if they are equally alike. */
export function findFormerStacks(desired: Desired, removed: readonly Applied[]): readonly Applied[] {
  const scores = removed.map((applied) => scoreStacks(applied.desired, desired));
  const best = Math.max(0, ...scores);
  return best === 0 ? [] : removed.filter((_, position) => scores[position] === best);
}

/**
 * Finds the service in `desired` that continues `before`. At least two of these three must match: the name, the image
 * and a mount target.
 */
export function findSuccessorService(before: DesiredService, desired: Desired): DesiredService | undefined {
  const likeness = (after: DesiredService): number =>
    (before.name === after.name ? 1.5 : 0) + Number(hasSameImage(before, after)) + Number(sharesTarget(before, after));
  return desired.services.filter((after) => likeness(after) >= 2).sort((a, b) => likeness(b) - likeness(a))[0];
}

/** Returns 0 for unrelated stacks. A commit may also edit the stack, so half of the services are enough. */
function scoreStacks(before: Desired, after: Desired): number {
  let continued = 0;
  let keepsImage = false;
  let sameImage = 0;
  let equalFields = 0;
  for (const service of before.services) {
    const successor = findSuccessorService(service, after);
    if (successor) {
      continued++;
      keepsImage ||= hasSameImage(service, successor);
      equalFields += scoreFields(service, successor);
    } else if (after.services.some((other) => hasSameImage(service, other))) sameImage++;
  }
  const isSameFolder = getFolder(before) === getFolder(after);
  const similar = continued + sameImage / 2;
  const half = Math.min(before.services.length, after.services.length) / 2;
  if (!isSameFolder && (keepsImage ? similar < half : similar <= half)) return 0;
  const sharesVolume = before.volumes.some(({ name }) => after.volumes.some((volume) => volume.name === name));
  const size = Math.max(1, before.services.length, after.services.length);
  return (similar + equalFields) / size + 2 * (Number(isSameFolder) + Number(sharesVolume));
}

/**
 * Returns the share of a service's fields that its successor keeps. A value that is secret in only one of the two may be
 * equal, so it counts as half: more than a known difference, and less than a known match.
 */
function scoreFields(before: DesiredService, after: DesiredService): number {
  const scores = listFieldPaths(before).map((path) => Number(hasSameValue(before, after, path) ?? 0.5));
  return scores.reduce((sum, score) => sum + score, 0) / (scores.length || 1);
}

/** The project directory as a repository path. */
function getFolder({ stack, projectDir }: Desired): string {
  const tree = `/stacks/${stack}/tree`;
  return projectDir.slice(projectDir.indexOf(tree) + tree.length);
}

/** Tags are ignored. An image that Compose builds is named after the project, so it counts by its service's name. */
const hasSameImage = (before: DesiredService, after: DesiredService): boolean =>
  getRepository(before.image) === getRepository(after.image) ||
  (before.build !== null && after.build !== null && before.name === after.name);

const getRepository = (image: string): string => image.replace(/@.*$/, '').replace(/:[^/]*$/, '');

function sharesTarget(before: DesiredService, after: DesiredService): boolean {
  const targets = new Set(listServiceMounts(after).map(({ target }) => target));
  // A host socket or a read-only file, such as /etc/localtime, is mounted by all kinds of services.
  return listServiceMounts(before).some(
    ({ target, isWritable }) => isWritable && !target.endsWith('.sock') && targets.has(target),
  );
}
