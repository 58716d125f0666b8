// The inputs, besides Compose's output, from which a desired state is built.
import type { Extension } from '../spec/load/compose/scan.ts';
import type { Desired, VolumeOwner } from '../state/desired.ts';
import type { TreeEntry } from '../state/listing.ts';

/** What identifies the content of a mount from the overlay: the files that git tracks there, or the version of an untracked file. */
export type OverlayContent = { readonly trackedPath: string } | { readonly version: string };

/** The digests of the inputs that cannot be identified without reading files. An empty digest adds nothing to a label. */
export interface InputDigests {
  /** By mount source, the real path and content digest of each mount whose source leads through a symlink. */
  readonly links: ReadonlyMap<string, { readonly path: string; readonly digest: string }>;
  /** By service, the digest of the inputs that only a new container picks up, regardless of `onFileChange`. */
  readonly services: ReadonlyMap<string, { readonly digest: string }>;
  /**
   * By service, the image that it builds, the digest of the build's inputs, and the services whose images it builds on.
   */
  readonly builds: ReadonlyMap<
    string,
    { readonly image: string; readonly digest: string; readonly bases: readonly string[] }
  >;
}

export interface ProjectContext {
  readonly stack: string;
  readonly revision: string;
  readonly project: string;
  /** The stack's directory on the host that corresponds to the repository root. It is the same for all revisions. */
  readonly treeDir: string;
  readonly projectDir: string;
  readonly inputDigest: string;
  readonly composeVersion: string;
  readonly files: readonly TreeEntry[];
  readonly decrypted?: Desired['decrypted'];
  /** The content of overlay mounts, by absolute source path. */
  readonly overlayContent?: ReadonlyMap<string, OverlayContent>;
  readonly inputs?: InputDigests;
  readonly extensions: Readonly<Record<string, Extension>>;
  /** Owners of volumes by their key in the Compose file. */
  readonly owners: readonly VolumeOwner[];
  /**
   * The variables that configs and secrets name in `environment:`; Compose outputs only their names. The values contain
   * secret tokens whenever the project text does.
   */
  readonly environment: Readonly<Record<string, string>>;
  /** The resolved secret values. A field that contains one is masked. */
  readonly secretValues?: readonly string[];
  /** Salts the digests of possibly secret values, so that they cannot be guessed without the state directory. */
  readonly salt: string;
}
