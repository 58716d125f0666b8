// The stored facts about the files that a stack mounts.
import type { Written } from '../../ports/files.ts';

export interface WritableFiles {
  /** The desired digest for which the project folder was last prepared. */
  readonly digest: string;
  readonly paths: readonly string[];
}

export interface Pin {
  /** The absolute path of the mount source. */
  readonly location: string;
  readonly inode: string;
  /** The overlay did not have the path, which a deploy of this stack introduced. */
  readonly isNew?: true;
}

export interface OverlayRecord {
  readonly written: Written;
  /** Files that were in use before git tracked them. Reverting that commit must not delete them. */
  readonly preexisting: readonly string[];
}

/**
 * The decrypted SOPS files on disk, by path. The digest is that of the ciphertext, because a hash of the plaintext
 * would let a reader test guesses.
 */
export type DecryptedFiles = Record<string, { readonly digest: string; readonly fingerprint: string | null }>;
