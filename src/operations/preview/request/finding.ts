// A reason why an unmerged request would not run.

export interface Finding {
  /** It is published in the pull request, so it must not quote the host's paths or addresses. */
  readonly why: string;
  /** A `mistake` is in the request itself, a `conflict` lasts until someone acts, and a `doubt` may pass or be wrong. */
  readonly kind: 'mistake' | 'conflict' | 'doubt';
  /** The stacks that another request would have to change in order to end a conflict. */
  readonly stacks?: readonly string[];
}
