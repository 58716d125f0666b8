// The parsed form that all SOPS formats share. Each part knows its position, because sops writes the same layout for
// ciphertext and plaintext: replacing the encrypted parts in the text gives the output of `sops -d`.

/** Why a file cannot be decrypted. The message never contains a value. */
export class SopsError extends Error {
  override readonly name = 'SopsError';
}

export interface Span {
  readonly start: number;
  readonly end: number;
}

export interface SopsValue extends Span {
  /** The keys that lead to the value. They are authenticated with it. List items have the path of their list. */
  readonly path: readonly string[];
  readonly pointer: string;
  /** `ENC[...]`, or an unencrypted value as sops feeds it to the MAC. */
  readonly stored: string;
  /** Writes a decrypted string in the syntax of the file. */
  quote(plaintext: string): string;
}

export interface SopsComment extends Span {
  /**
   * The paths of the keys next to the comment. sops authenticates a comment with the path of the map or list that
   * contains it, which is a prefix of one of these paths.
   */
  readonly neighbours: readonly (readonly string[])[];
  readonly stored: string;
  quote(plaintext: string): string;
}

export interface SopsDocument {
  /** The values are in file order, which the MAC depends on. */
  readonly values: readonly SopsValue[];
  readonly comments: readonly SopsComment[];
  readonly metadata: unknown;
  readonly metadataSpans: readonly Span[];
}

export const MAX_VALUES = 10_000;

export const escapeStep = (name: string): string => name.replaceAll('~', '~0').replaceAll('/', '~1');

export const isEncryptedComment = (text: string): boolean => /^ENC\[AES256_GCM,\S*,type:comment\]$/.test(text);
