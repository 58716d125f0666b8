// A commit that describes a restored stack as if it came from git.
import type { Hostnames } from '../../core/archive/caveats.ts';
import type { Manifest } from '../../core/archive/manifest.ts';
import type { Variant } from '../../core/render/variant.ts';

/**
 * A file of a synthetic commit. Its content is the archive `blob`, the inline `text`, or else an object of the git
 * source.
 */
export interface SyntheticFile {
  readonly path: string;
  readonly mode: '100644' | '100755' | '120000';
  /** The git blob ID of the content. */
  readonly oid: string;
  readonly blob?: { readonly digest: string; readonly sizeBytes: number };
  /** Set if `blob` is a pack that holds the content among other files. */
  readonly isPacked?: true;
  readonly text?: string;
  /** Marks a host file: `blob` is its ciphertext, and `oid` that of its plaintext. */
  readonly sealed?: { readonly salt?: string };
  /** Marks a sealed secret or config that the stack mounts in place of the file at its absolute path. */
  readonly isMounted?: true;
}

/** A commit built from an archive. It has no secrets. It is stored and hashed, so its properties must not change. */
export interface SyntheticCommit {
  readonly archive: string;
  /** The stack that the commit declares. */
  readonly stack: string;
  readonly subject: string;
  readonly madeAtMs: number;
  readonly files: readonly SyntheticFile[];
  readonly ports?: Variant['ports'];
  readonly constraints?: Variant['constraints'];
  readonly isolated?: boolean;
  readonly isolation?: Variant['isolation'];
  readonly takenNames?: Variant['takenNames'];
  readonly only?: Variant['only'];
  /** Set if the services need not run the images that the archive recorded. */
  readonly images?: 'current';
  /** With `images`, the deployed images that services keep because their archived tag cannot be had. */
  readonly keptImages?: Manifest['images'];
  /** The generated host names that the archived data lies under. */
  readonly hostnames?: Hostnames;
  readonly enclosed?: Variant['enclosed'];
  readonly imitation?: Variant['imitation'];
  readonly rehearsal?: Variant['rehearsal'];
  readonly private?: Variant['private'];
  /** The original `@secret` expression of each variable that now refers to a restored vault value. */
  readonly minted?: Readonly<Record<string, string>>;
}
