// Shared by `trust init` and `trust policy sign`: pushes their result, and opens a pull request for it.
import type { CloneRemote, CloneService, PushInput } from '../../../app/clone/clone-service.ts';
import type { CommandContext, Flag, Flags } from '../../command.ts';
import { formatPublication, openPushRemote, publish, publishFlags, requireRemote } from '../../publish.ts';
import { formatPullRequest, publishPullRequest } from '../../pull-request.ts';
import { formatDetailRow } from '../../views/approval.ts';

export const trustPublishFlags: Readonly<Record<string, Flag>> = {
  ...publishFlags,
  push: { type: 'boolean', help: 'publish the result by pushing it' },
  pr: { type: 'boolean', help: 'push a branch and open a pull request' },
};

export const shortenBranch = (ref: string): string => ref.replace(/^refs\/heads\//, '');

/** Returns the remote if --push or --pr was given, and null otherwise. */
export const openTrustRemote = (service: CloneService, flags: Flags): Promise<CloneRemote | null> =>
  flags['pr'] === true ? requireRemote(service, flags) : openPushRemote(service, flags);

interface TrustChange extends Pick<PushInput, 'tags' | 'branch'> {
  /** The base branch, title and description of a pull request. */
  readonly base: string;
  readonly title: string;
  readonly body: string;
  /** What to do after a failed push, if the plain git command is not enough. */
  readonly retry?: string;
}

/** Also logs the outcome. `fields` are for the command's JSON output. */
export async function publishTrustChange(
  context: CommandContext,
  remote: CloneRemote | null,
  change: TrustChange,
): Promise<{ readonly hasFailed: boolean; readonly fields: { readonly published: boolean } }> {
  const { io, flags } = context;
  const { tags, branch, base } = change;
  const { publication, pullRequest } =
    flags['pr'] === true && remote !== null && branch !== undefined
      ? await publishPullRequest(context, remote, { ...change, branch })
      : {
          publication: await publish(remote, { tags, ...(branch === undefined ? {} : { branch }) }),
          pullRequest: null,
        };
  const lines = [...formatPublication(io.stderrPainter, publication, change.retry)];
  if (publication.state !== 'published' && branch?.name === base)
    lines.push(
      formatDetailRow(
        'or',
        `if ${base} is protected, run the same command with --pr${flags['push'] ? ' instead of --push' : ''}`,
      ),
    );
  if (pullRequest !== null) lines.push(...formatPullRequest(io.stderrPainter, pullRequest));
  io.log(lines.join('\n'));
  return {
    hasFailed: publication.state === 'failed' || pullRequest?.state === 'failed',
    fields: {
      published: publication.state === 'published',
      ...(pullRequest === null ? {} : { pullRequest: pullRequest.state === 'open' ? pullRequest.url : null }),
    },
  };
}
