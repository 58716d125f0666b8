// A remote of the operator's clone, reached with their own git credentials.

/** Where the clone keeps what it has fetched, as `KIND/NAME`. */
export const FETCHED = 'refs/windlass/fetched';

/** A branch, a pull request head, or a tag that signs a request or policy, as last fetched. */
export interface RemoteRef {
  readonly kind: 'branch' | 'pull' | 'tag';
  /** The name of the branch or tag without `refs/heads/` or `refs/tags/`, or the number of the pull request. */
  readonly name: string;
  readonly oid: string;
  /** The commit that the ref leads to. */
  readonly commit: string;
}

export interface PushInput {
  /** Statement tags, without `refs/tags/`. */
  readonly tags: readonly string[];
  /** A branch to create or fast-forward, without `refs/heads/`. */
  readonly branch?: { readonly name: string; readonly commit: string };
  /** Git push options. They are left out if the remote does not support them. */
  readonly options?: readonly string[];
}

export interface PushResult {
  readonly isPushed: boolean;
  /** The end of git's output, which includes the server's messages. */
  readonly log: readonly string[];
}

export interface CloneRemote {
  readonly name: string;
  /** False if the remote was given by its URL, so that no branch of the clone follows it. */
  readonly isConfigured: boolean;
  /** The configured URL, which may contain a password. */
  readonly url: string;
  /**
   * Fetches all branches, pull request heads and statement tags, and completes a shallow history. Local and
   * remote-tracking branches stay as they are. Throws REMOTE_FAILED.
   */
  fetch(): Promise<readonly RemoteRef[]>;
  /** Pushes all refs or none, and never by force. */
  push(input: PushInput): Promise<PushResult>;
  /** Asks git's credential helpers for the password of this URL, without prompting. */
  findPassword(url: string): Promise<string | null>;
}
