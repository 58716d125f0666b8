// Applies the sandbox of a drill or rehearsal to the stack's jobs.
import { normalizeImageTag } from '../diff/observed-index.ts';
import { checkPath } from '../host-access/host-access.ts';
import { planEmptyMount } from '../render/sandbox.ts';
import type { Desired } from '../state/desired.ts';
import { locateBindSource } from '../state/relative-bind.ts';
import { parseJobMount } from './mount.ts';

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

/** A host folder becomes an empty volume, as it does for a service. Any other way out is dropped. */
function confineMount(desired: SandboxedStack, volume: string, all: readonly string[]): string | null {
  if (findJobEscape(desired, volume) === null) return volume;
  const { source, target, readOnly } = parseJobMount(volume)!;
  const key = desired.sandbox?.jobFolders?.[source];
  if (key === undefined) return null;
  if (key === '') return target;
  const targets = all.flatMap((other) => parseJobMount(other)?.target ?? []);
  const options = planEmptyMount(target, readOnly, targets);
  return `${key}:${target}:${options.read_only ? 'ro' : 'rw'}${options.volume.nocopy ? ',nocopy' : ''}`;
}

/** Returns the settings unchanged unless the stack is in a sandbox. */
export function confineJob(desired: SandboxedStack, { image, volumes }: JobSettings): JobSettings {
  return {
    image: image && (desired.sandbox?.images[normalizeImageTag(image)] ?? image),
    volumes: volumes?.flatMap((volume) => confineMount(desired, volume, volumes) ?? []) ?? null,
  };
}
