// What the sandbox of a drill or rehearsal has done to a stack, and the same rules for the stack's jobs.
import { normalizeImageTag } from '../diff/observed-index.ts';
import { parseJobMount } from '../hook/mount.ts';
import { checkPath } from '../host-access/host-access.ts';
import type { Desired } from './desired.ts';
import { locateBindSource } from './relative-bind.ts';

export interface Sandbox {
  /** The only folders of the host that the copy may mount. */
  readonly folders: readonly string[];
  /** Describes the access that the original has and the copy lacks. */
  readonly omitted: readonly string[];
  /** Maps the normalized name of each image that the original builds to the copy's build of it. */
  readonly images: Readonly<Record<string, string>>;
  /** Set for a rehearsal, with the limit of each container. */
  readonly rehearsal?: { readonly memoryBytes: number };
}

type SandboxedStack = Pick<Desired, 'project' | 'projectDir' | 'overlay' | 'privatePaths' | 'sandbox'>;

interface JobSettings {
  readonly image: string | null;
  readonly volumes: readonly string[] | null;
}

/** Describes how a job's mount leaves the sandbox. Returns null if it does not, or if the stack has none. */
export function findJobEscape(desired: SandboxedStack, volume: string): string | null {
  const mount = parseJobMount(volume);
  if (!desired.sandbox || mount?.kind !== 'bind') return null;
  const path = mount.source.startsWith('~') ? mount.source : locateBindSource(desired, mount.source);
  const [grant] = checkPath(path, { ...desired, ...desired.sandbox, volumes: [] }, mount.readOnly ? 'reads' : 'mounts');
  return grant?.description ?? null;
}

/** Returns the settings unchanged unless the stack is in a sandbox. */
export function confineJob(desired: SandboxedStack, { image, volumes }: JobSettings): JobSettings {
  return {
    image: image && (desired.sandbox?.images[normalizeImageTag(image)] ?? image),
    volumes: volumes?.filter((volume) => findJobEscape(desired, volume) === null) ?? null,
  };
}
