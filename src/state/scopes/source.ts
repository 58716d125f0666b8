// The values that are stored about git sources. The ID is the source's name unless a comment gives another.

import type { DroppedInclude, FileRole, NameRecord } from '../../core/spec/loaded.ts';
import type { SourceSpec } from '../../ports/source.ts';
import type { StateStore } from '../../ports/store.ts';
import type { EnvOutline } from '../records/env-outline.ts';
import type { FollowedPullRequest, FollowedPush } from '../records/pull-request.ts';
import type { StatementIndex } from '../records/statement-index.ts';
import type { StatusPublication } from '../records/status-publication.ts';
import { Repository, SingleValue } from '../repository.ts';

export function defineSourceScope(store: StateStore) {
  return {
    /** The source that this state directory was last deployed from. */
    lastSpec: new SingleValue<SourceSpec>(store, 'source'),
    acceptedCommits: new Repository<string>(store, 'accepted/'),
    /** The last commit that was accepted from a repository which the source has left, by its URL. */
    leftCommits: new Repository<string>(store, 'left-source/'),
    /** The last tip that the controller rejected for its rewritten history. */
    rewrittenTips: new Repository<string>(store, 'rewritten-tip/'),
    /** The last commit that passed verification. */
    verifiedCommits: new Repository<{ readonly commit: string; readonly signer: string | null }>(store, 'signer/'),
    statementIndexes: new Repository<StatementIndex>(store, 'trust-words/'),
    /** The names of discovered stacks, by their key in `LoadedFleet.changedNameRecords`. */
    nameRecords: new Repository<NameRecord>(store, 'project-name/'),
    /**
     * How each Compose file has been deployed, by its repository path. A role is never deleted, because it must outlast
     * the stack, and a revert can bring the file back.
     */
    fileRoles: new Repository<FileRole>(store, 'file-role/'),
    /** The accepted commit that `fileRoles` covers, and the dropped includes of that commit, which the status shows. */
    acceptedFiles: new SingleValue<{ readonly commit: string | null; readonly dropped: readonly DroppedInclude[] }>(
      store,
      'accepted-files',
    ),
    /**
     * What a preview may know about each env file. The ID is the path of an encrypted file in the repository, or of a
     * file on the host, with its node if it is on one.
     */
    envOutlines: new Repository<EnvOutline>(store, 'env-outline/'),
    /** The pull requests that the controller reports on, by repository, branch and number. */
    pullRequests: new Repository<FollowedPullRequest>(store, 'pull-request/'),
    /** The last commit that was searched for merged pull requests, by repository and branch. */
    pullRequestScans: new Repository<string>(store, 'pull-request-scan/'),
    /** The direct pushes whose commit status can still change, oldest first, by repository and branch. */
    pushes: new Repository<readonly FollowedPush[]>(store, 'pushes/'),
    statusPublication: new SingleValue<StatusPublication>(store, 'status-publication'),
    /** The skipped projects and fleet errors that the controller has reported, for as long as they last. */
    reportedDiagnostics: new Repository<readonly string[]>(store, 'reported-diagnostics/'),

    // What the last warning about the files in requests/ covered, so that it is not repeated on every poll.
    skippedRequests: new Repository<number>(store, 'requests-passed-over/'),
    misnamedRequests: new Repository<string>(store, 'requests-misnamed/'),
    rewrittenRequests: new Repository<string>(store, 'requests-rewritten/'),
  } as const;
}

export type SourceScope = ReturnType<typeof defineSourceScope>;
