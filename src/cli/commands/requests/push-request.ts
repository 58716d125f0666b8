// Publishes a signed request: pushes its branch and tags, and with --pr opens the pull request.

import type { CloneService } from '../../../app/clone/clone-service.ts';
import type { RequestDraft } from '../../../app/clone/new-request.ts';
import { type Destination, followPush, markPending, prepareBranch } from '../../../app/clone/publish-request.ts';
import type { RemoteFleet } from '../../../app/clone/remote-fleet.ts';
import { codeBlock, text } from '../../../core/markdown/markdown.ts';
import { formatSigningCommand } from '../../../core/request/commands.ts';
import { decodeUtf8 } from '../../../core/trust/policy/policy-file.ts';
import type { CommandContext } from '../../command.ts';
import { formatPublication, publish } from '../../publish.ts';
import { formatPullRequest, publishPullRequest } from '../../pull-request.ts';
import { formatDetailRow } from '../../views/approval.ts';

export interface RequestToPush {
  readonly draft: RequestDraft;
  readonly commit: string;
  readonly tags: readonly string[];
  readonly destination: Destination;
  /** Go into the pull request's description. */
  readonly warnings: readonly string[];
}

export interface PushedRequest {
  /** These fields are printed by `-o json`. */
  readonly result: { readonly published: boolean; readonly branch: string; readonly pullRequest: string | null };
  readonly lines: readonly string[];
  readonly hasFailed: boolean;
}

export async function pushRequest(
  context: CommandContext,
  local: CloneService,
  fleet: RemoteFleet,
  { draft, commit: signedCommit, tags, destination, warnings }: RequestToPush,
): Promise<PushedRequest> {
  const { id } = draft.file;
  const { remote, branch: base } = fleet;
  const { branch: name } = destination;
  const { commit, isMerged } = await prepareBranch(fleet, destination, draft, signedCommit);
  const { publication, pullRequest } =
    context.flags['pr'] === true && !isMerged
      ? await publishPullRequest(context, remote, {
          tags,
          branch: { name, commit },
          base,
          title: `Request ${id}`,
          body: formatBody(draft, warnings),
        })
      : {
          publication: await publish(remote, { tags, ...(commit === null ? {} : { branch: { name, commit } }) }),
          pullRequest: null,
        };
  const published = publication.state === 'published';
  if (published && (pullRequest === null || pullRequest.state === 'open')) await markPending(local, id, null);
  if (published && commit !== null && remote.isConfigured) await followPush(local, destination, commit);

  const painter = context.io.stderrPainter;
  const retry = `run the same command again${name === base ? `, with --pr if ${base} is protected` : ''}; it resumes this request`;
  const placement = isMerged
    ? `it had already reached ${base}; run the command again to make a new request`
    : name === base
      ? base
      : `${name}; the request can run once that is merged into ${base}, by any merge method`;
  return {
    result: { published, branch: name, pullRequest: pullRequest?.state === 'open' ? pullRequest.url : null },
    lines: [
      ...formatPublication(painter, publication, retry),
      ...(published ? [formatDetailRow('branch', placement)] : []),
      ...(pullRequest === null ? [] : formatPullRequest(painter, pullRequest)),
    ],
    hasFailed: !published || pullRequest?.state === 'failed',
  };
}

const formatBody = ({ file: { id, sha256 }, bytes }: RequestDraft, warnings: readonly string[]): string =>
  [
    codeBlock(decodeUtf8(bytes) ?? '', 'yaml'),
    ...warnings.map((warning) => `**Warning:** ${text(warning)}`),
    'The request runs once it is merged and has enough signatures. A review here is not a signature. To approve it:',
    codeBlock(formatSigningCommand('approve', { id, subject: sha256 }), 'sh'),
    'To reject it instead:',
    codeBlock(formatSigningCommand('reject', { id, subject: sha256 }), 'sh'),
  ].join('\n\n');
