// How a backup treats each writable mount of a stack.

export const MOUNT_TYPES = [
  'volume',
  'external-volume',
  'anonymous-volume',
  'project-path',
  'overlay-path',
  'host-path',
] as const;
export const COVERAGE_STATUSES = ['captured', 'excluded', 'uncovered'] as const;

export interface Verdict {
  /** `excluded` means that a setting leaves the mount out on purpose. */
  readonly status: (typeof COVERAGE_STATUSES)[number];
  /** A code such as `not-included`. It is a plain string, because a later version may store new ones. */
  readonly reason: string;
  readonly detail: string;
  /** The setting or change that would cover the mount. Only set if the mount is uncovered. */
  readonly help?: string;
}

export interface MountCoverage extends Verdict {
  readonly service: string;
  /** The path in the container. */
  readonly target: string;
  readonly type: (typeof MOUNT_TYPES)[number];
  /** The volume's name on the engine, or the path on the host. */
  readonly source: string;
}

/** An archive before version 4 does not list its mounts, so it has no uncovered ones. */
export const listUncoveredMounts = ({
  mounts = [],
}: {
  readonly mounts?: readonly MountCoverage[];
}): readonly MountCoverage[] => mounts.filter(({ status }) => status === 'uncovered');

/** System paths that are often mounted without `:ro` but hold no service data. */
export const SYSTEM_PATHS =
  /^\/(?:dev|proc|sys|run(?!\/media\/)|var\/run|etc\/localtime|etc\/timezone)(?:\/|$)|\.sock$/;
