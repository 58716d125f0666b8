// A commit of a source, with the metadata that is shown to the operator.

export interface Revision {
  /** The source's name in the controller config. */
  readonly source: string;
  /** The full ref, such as `refs/heads/main`. */
  readonly ref: string;
  /** The full commit ID of 40 hex digits. */
  readonly commit: string;
  readonly tree: string;
  readonly subject: string;
  readonly author: string;
  readonly committedAtMs: number;
  /** Null when `trust.deploy` is `none`. */
  readonly signer: string | null;
}

/** Formats a revision for display, such as `main@4be1c2d`. */
export function formatRevision(revision: { readonly ref: string; readonly commit: string }): string {
  return `${revision.ref.replace(/^refs\/(heads|tags)\//, '')}@${revision.commit.slice(0, 7)}`;
}
