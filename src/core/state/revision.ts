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

/** What a restored stack runs. Its revision is an ID that Windlass has built from the archive, and that git lacks. */
export interface RestoredVersion {
  readonly archive: string;
  /** The commit of the repository that made the archived version. Absent if it is not known. */
  readonly commit?: string;
}

/** Formats a restored version, such as `archive 0123456789ab (commit 4be1c2d)`. */
export const formatRestored = ({ archive, commit }: RestoredVersion): string =>
  `archive ${archive.slice(0, 12)}${commit ? ` (commit ${commit.slice(0, 7)})` : ''}`;

/** Git does not have the ID of a restored version, so its archive is named instead. */
export const formatVersionId = (id: string, restored: RestoredVersion | null | undefined, digits = 7): string =>
  restored ? formatRestored(restored) : id.slice(0, digits);

/** Names a commit for people. The subject and author are one line each, and must be shown as text. */
export interface CommitSummary {
  readonly id: string;
  readonly subject: string;
  readonly author: string;
  /** The commit's page on the forge. Null unless the settings name a forge, or the source is on a well-known one. */
  readonly url: string | null;
  /** Set if `id` is the revision of a restore, and so no commit of the repository. */
  readonly restored?: RestoredVersion;
}

/** Formats the subject and the author's name, such as `Raise the cache size (Cleo Coder)`. */
export function formatCommit({ subject, author }: Pick<CommitSummary, 'subject' | 'author'>): string {
  const name = author.replace(/\s*<[^<>]*>$/, '');
  return name === '' ? subject : `${subject} (${name})`;
}

/** Formats a revision for display, such as `main@4be1c2d`. */
export function formatRevision(revision: { readonly ref: string; readonly commit: string }): string {
  return `${revision.ref.replace(/^refs\/(heads|tags)\//, '')}@${revision.commit.slice(0, 7)}`;
}
