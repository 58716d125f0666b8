// Defines the image pin, which identifies the exact image that a service runs, whatever its tag points to now.

export interface ImagePin {
  /** The service's `image`. A pin no longer applies once this changes. */
  readonly reference: string;
  /** The digest of the build inputs, if the stack builds the image. A pin no longer applies once this changes. */
  readonly build?: string;
  readonly id: string;
  /** `REPOSITORY@sha256:…`, by which a pruned image is pulled again. Null if the image came from no registry. */
  readonly digest: string | null;
  /** When the image was built. It is recorded because a tool that updates a container may delete the old image. */
  readonly builtAtMs?: number;
  /**
   * The image ID that the local tag had when the pinned image was found in the registry. The local tag's image is
   * older, so it does not count as an update.
   */
  readonly staleTagId?: string;
  /**
   * If a takeover found the pinned image running, the image ID that its tag had then. Nobody asked for the tag's image,
   * so it does not count as an update.
   */
  readonly adoptedTagId?: string;
}

/** By service, the exact image that it runs. */
export type ImagePins = Readonly<Record<string, ImagePin>>;

export interface ImageSelection {
  /** By service, the exact image to run. A service without one runs what its tag points to after the pull or build. */
  readonly pins: ImagePins;
  /** The entries of `pins` that replace a deployed image of the same name. They make the deploy an update. */
  readonly updates: ImagePins;
  readonly isRollback: boolean;
  /** The names whose newest image is skipped, because it was rolled back. */
  readonly skipped: readonly string[];
  /** The deployed Swarm services that `imageUpdates` cannot update, because they have no digest. */
  readonly unfollowed?: readonly string[];
  /**
   * By service, an image that something else has started on its data, and that the pin must not replace unasked. Absent
   * if the selection may replace any image, as that of a restore.
   */
  readonly outside?: ImagePins;
}

/** An image that a check found in the registry. */
export interface RegistryUpdate {
  readonly pin: ImagePin;
  /**
   * The ID of the image that was deployed at the time of the check. The update is outdated once another is deployed.
   */
  readonly replaces: string;
  /** The ID of an image whose deploy was under way at the time of the check. The update replaces that image too. */
  readonly follows?: string;
  readonly foundAtMs: number;
  /** Set if `reconcile --check-images` asked for its deploy, which then needs no schedule. */
  readonly isRequested?: true;
}

export function haveSameImages(a: ImagePins = {}, b: ImagePins = {}): boolean {
  const services = new Set([...Object.keys(a), ...Object.keys(b)]);
  return [...services].every((service) => a[service]?.id === b[service]?.id);
}

/** Abbreviates the registry digest, or else the image ID, as `docker images` does. */
export const formatImage = ({ id, digest }: Pick<ImagePin, 'id' | 'digest'>): string =>
  (digest ?? id).replace(/^.*sha256:/, '').slice(0, 12);
