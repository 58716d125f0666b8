// The list of the versions that a stack can be rolled back to. It starts with the applied version, and goes back in
// time.
import { haveSameImages, type ImagePins } from './image-pin.ts';

export interface DeployedVersion {
  readonly revision: string;
  /** The commit that made this version, if it is older than `revision`. */
  readonly commitId?: string;
  /** The digest of the desired state. */
  readonly digest: string;
  /** Absent if only the run history knows the version. */
  readonly images?: ImagePins;
  /** The services that had completed at the end of the deploy. */
  readonly completed?: readonly string[];
  /** Set if only its jobs tell this version from the one before: the commit that changed them. */
  readonly jobsRevision?: string;
}

const MAX_VERSIONS = 10;

const hasSameServices = (left: DeployedVersion, right: DeployedVersion): boolean =>
  left.digest === right.digest && (!left.images || !right.images || haveSameImages(left.images, right.images));

export const isSameVersion = (left: DeployedVersion, right: DeployedVersion): boolean =>
  hasSameServices(left, right) && left.jobsRevision === right.jobsRevision;

export function addVersion(versions: readonly DeployedVersion[], added: DeployedVersion): readonly DeployedVersion[] {
  const [newest, ...older] = versions;
  return [added, ...(newest && isSameVersion(newest, added) ? older : versions)].slice(0, MAX_VERSIONS);
}

/**
 * Returns -1 if the list lacks the version. Without an exact match, the same commit or else the same digest will do,
 * because an image may have been rebuilt or a secret changed since the deploy.
 */
export function findVersionIndex(versions: readonly DeployedVersion[], wanted: DeployedVersion): number {
  const indexes = [
    versions.findIndex((version) => version.revision === wanted.revision && hasSameServices(version, wanted)),
    versions.findIndex(({ revision }) => revision === wanted.revision),
    versions.findIndex((version) => hasSameServices(version, wanted)),
    versions.findIndex(({ digest }) => digest === wanted.digest),
  ];
  return indexes.find((index) => index >= 0) ?? -1;
}

/** Drops the versions that are newer than the one at `index`, and also any earlier deploys of those same versions. */
export function rejectNewerVersions(versions: readonly DeployedVersion[], index: number): readonly DeployedVersion[] {
  const rejected = versions.slice(0, index);
  const isRejected = (version: DeployedVersion): boolean => rejected.some((other) => isSameVersion(other, version));
  return versions.slice(index).filter((version, position) => position === 0 || !isRejected(version));
}

/** Returns the list after the stack has gone back to `target`, or null if the list lacks that version. */
export function returnToVersion(
  versions: readonly DeployedVersion[],
  target: DeployedVersion,
): readonly DeployedVersion[] | null {
  const index = findVersionIndex(versions, target);
  if (index < 0) return null;
  const [found, ...older] = rejectNewerVersions(versions, index);
  return [{ ...target, ...(found?.jobsRevision && { jobsRevision: found.jobsRevision }) }, ...older];
}
