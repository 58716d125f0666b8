// Parses the entries of a job's `volumes`, which use Compose's short syntax.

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
export interface MountOptions {
  readonly consistency?: string;
  readonly bind?: {
    readonly create_host_path?: boolean;
    readonly propagation?: string | undefined;
    readonly selinux?: string | undefined;
    readonly recursive?: string;
  };
  readonly volume?: {
    readonly nocopy?: boolean;
    readonly subpath?: string;
    readonly labels?: Readonly<Record<string, string>>;
  };
  readonly tmpfs?: { readonly size?: string | number; readonly mode?: number };
  readonly image?: { readonly subpath?: string };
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
