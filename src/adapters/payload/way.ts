// The interface of a transport, which moves uncompressed tars in and out of a volume or folder. The caller compresses
// and validates them.
import type { PayloadRecord } from '../../core/archive/payload.ts';

/** A volume or folder that is known to exist. */
export type Place =
  | {
      readonly kind: 'volume';
      readonly name: string;
      readonly mountpoint: string;
      /** False for volumes, such as NFS ones, that the engine mounts only while a container uses them. */
      readonly liesAtMountpoint: boolean;
    }
  | { readonly kind: 'folder'; readonly path: string };

export interface WayReadOptions {
  readonly signal: AbortSignal;
  readonly exclude: readonly string[];
  readonly allowChanging: boolean;
  /** Called before the stream ends, once for each thing that the tar omits. */
  readonly onNotCaptured: (message: string) => void;
  /** Receives a warning when the transfer stalls, before it times out. */
  readonly onStill?: ((message: string) => void) | undefined;
}

export interface WayWriteOptions {
  readonly signal: AbortSignal;
  readonly root: PayloadRecord['root'];
  /** Whether the payload has `trusted.*` extended attributes, which only a privileged process may set. */
  readonly hasTrustedAttributes: boolean;
}

export interface Way {
  readonly kind: PayloadRecord['way'];
  /** How much metadata survives a write and a read. It selects the fingerprint that verifies a restore. */
  readonly fidelity: 'exact' | 'portable';
  /** Returns the reason why this transport cannot be used, or null if it can. */
  obstacle(
    location: Place,
    options: { readonly signal: AbortSignal; readonly excludes: boolean },
  ): Promise<string | null>;
  /** Throws if the read is incomplete. It stops its process or container if the consumer stops early. */
  read(location: Place, options: WayReadOptions): AsyncIterable<Buffer>;
  write(location: Place, tar: AsyncIterable<Uint8Array>, options: WayWriteOptions): Promise<void>;
}

export const nameOf = (location: Place): string =>
  location.kind === 'volume' ? `the volume ${location.name}` : `the folder ${location.path}`;

/** Returns the path on the Docker engine's host. */
export const folderOf = (location: Place): string => (location.kind === 'volume' ? location.mountpoint : location.path);
