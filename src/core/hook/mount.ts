// Parses the entries of a job's `volumes`, which use Compose's short syntax.
import type { ComposeMount } from '../compose/project.ts';

export interface Mount {
  readonly kind: 'bind' | 'volume';
  /** The host path as written, or the volume's key. It is empty for an anonymous volume. */
  readonly source: string;
  readonly target: string;
  readonly readOnly: boolean;
}

/** Returns null if the text is not a valid mount. */
export function parseJobMount(text: string): Mount | null {
  const [first = '', second, mode, ...more] = text.split(':');
  if (text.includes('\0') || more.length > 0) return null;
  const target = second ?? first;
  if (!target.startsWith('/')) return null;
  if (second === undefined) return { kind: 'volume', source: '', target, readOnly: false };
  if (first === '') return null;
  const kind = /^[./~]/.test(first) ? 'bind' : 'volume';
  return { kind, source: first, target, readOnly: (mode ?? '').split(',').includes('ro') };
}

/** The options of a mount in Compose's long syntax. */
export type MountOptions = Omit<ComposeMount, 'type' | 'source' | 'target' | 'read_only'>;

/** Converts a job's mount to the long syntax, or returns null. `locate` finds the host path of a bind source. */
export function toComposeMount(text: string, locate: (source: string) => string): ComposeMount | null {
  const mount = parseJobMount(text);
  if (!mount) return null;
  const source = mount.kind === 'bind' ? locate(mount.source) : mount.source;
  return { type: mount.kind, source, target: mount.target, read_only: mount.readOnly, ...parseMountOptions(text) };
}

/** Reads the flags after the second colon of the short syntax. */
export function parseMountOptions(text: string): MountOptions {
  const flags = text.split(':')[2]?.split(',') ?? [];
  return {
    bind: {
      create_host_path: true,
      propagation: flags.find((flag) => /^r?(shared|slave|private)$/.test(flag)),
      selinux: flags.find((flag) => flag === 'z' || flag === 'Z'),
    },
    volume: { nocopy: flags.includes('nocopy') },
  };
}

export const createsHostPath = ({ bind }: MountOptions): boolean => bind?.create_host_path ?? false;
