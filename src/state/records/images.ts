// The stored results of a stack's registry checks, and the images that were built for it.
import type { ImagePin, RegistryUpdate } from '../../core/state/image-pin.ts';

export interface ImageCheck {
  /** The time of the last check, or else when the schedule was first seen. */
  readonly checkedAtMs: number;
  /** The newer images that the registry has, by service. */
  readonly updates: Readonly<Record<string, RegistryUpdate>>;
  /** The images that the last check could not read. Each failure is reported only when it begins. */
  readonly failing: readonly string[];
  /** Why the `failing` images could not be read, with secrets redacted. */
  readonly error?: string;
  /** The IDs of the deployed images that their registry lacks. Each is reported only once. */
  readonly unfollowed?: readonly string[];
}

/** An image that something other than Windlass has started on a service's data. */
export interface OutsideImage {
  readonly pin: ImagePin;
  /** The name and ID of the image that was recorded for the service at that time. */
  readonly replaces: string;
  readonly seenAtMs: number;
}

export interface BuiltImage {
  readonly id: string;
  /** The tag that the build gave it. */
  readonly reference: string;
}

/** An image that was not on its node until Windlass pulled or copied it. */
export interface FetchedImage {
  /** The names that Windlass may have given it. */
  readonly references: readonly string[];
  readonly atMs: number;
}

/** The images of a stack's jobs, `pre_start` hooks and image mounts, for which a deploy records no exact image ID. */
export interface UnpinnedImages {
  readonly deployed: readonly string[];
  readonly previous: readonly string[];
}
