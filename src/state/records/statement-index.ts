// The index of the commits and tags that sign a request or policy file.

/** The unverified index entry of one commit or tag. It is stored as JSON. */
export interface StatementEntry {
  readonly oid: string;
  readonly isPolicy: boolean;
  /** The digests of the files that the object refers to. The list is empty for an ordinary tag. */
  readonly subjects: readonly string[];
  /** The ref of a tag that exists only under another name than its own. */
  readonly ref?: string;
}

export interface StatementIndex {
  readonly tip: string;
  readonly commits: readonly StatementEntry[];
  readonly tags: readonly StatementEntry[];
  /** True if commits were dropped because the index reached its limit. */
  readonly isFull: boolean;
}
