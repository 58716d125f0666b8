// Shared by the signing commands: pushes a branch with its tags, and opens a pull request for it.

import type { CloneRemote, PushInput } from '../app/clone/clone-service.ts';
import type { CloneForge } from '../app/clone/forge-connection.ts';
import { Fault, keepFault } from '../core/fault.ts';
import type { CommandContext } from './command.ts';
import type { Painter } from './io.ts';
import { type Publication, publish } from './publish.ts';
import { formatDetailRow } from './views/approval.ts';

export interface PullRequestInput {
  readonly tags: readonly string[];
  /** `commit` is null if the remote's branch is already up to date. */
  readonly branch: { readonly name: string; readonly commit: string | null };
  readonly base: string;
  /** One line. */
  readonly title: string;
  readonly body: string;
}

export type PullRequestOutcome =
  | { readonly state: 'open'; readonly url: string }
  /**
   * `manual` means that no pull request can be opened from here, and `failed` that the call to the forge has failed.
   */
  | { readonly state: 'manual' | 'failed'; readonly why: string; readonly next: string };

/** `pullRequest` is null if the push failed. */
export async function publishPullRequest(
  { connectForge, stop }: Pick<CommandContext, 'connectForge' | 'stop'>,
  remote: CloneRemote,
  { tags, branch: { name, commit }, base, title, body }: PullRequestInput,
): Promise<{ readonly publication: Publication; readonly pullRequest: PullRequestOutcome | null }> {
  const found = await connectForge?.(remote.url, (url) => remote.findPassword(url)).catch(keepFault);
  const connection: CloneForge | null = found instanceof Fault ? null : (found ?? null);
  const usesPushOptions = connection?.kind === 'gitlab' && connection.forge === null;
  const push: PushInput = {
    tags,
    ...(commit === null ? {} : { branch: { name, commit } }),
    options: usesPushOptions
      ? ['create', `target=${base}`, `title=${title}`].map((text) => `merge_request.${text}`)
      : [],
  };
  const publication = await publish(remote, push);
  if (publication.state !== 'published') return { publication, pullRequest: null };

  const next = connection === null ? `open one from ${name} into ${base}` : `open ${connection.compareUrl(base, name)}`;
  if (connection === null) {
    const why = found instanceof Fault ? found.message : `${remote.name} is not on a known forge`;
    return { publication, pullRequest: { state: 'manual', why, next } };
  }
  if (connection.forge === null) {
    const url = usesPushOptions
      ? /https?:\/\/\S+\/merge_requests\/\d+/.exec(publication.log.join('\n'))?.[0]
      : undefined;
    const why = 'no token found for this host; set WINDLASS_FORGE_TOKEN and run the same command again';
    return { publication, pullRequest: url === undefined ? { state: 'manual', why, next } : { state: 'open', url } };
  }
  const created = await connection.forge
    .createPullRequest({ headBranch: name, baseBranch: base, title, body }, stop)
    .catch(keepFault);
  return {
    publication,
    pullRequest:
      created instanceof Fault
        ? { state: 'failed', why: created.message, next: `run the same command again, or ${next}` }
        : { state: 'open', url: created.url },
  };
}

export function formatPullRequest(painter: Painter, outcome: PullRequestOutcome): readonly string[] {
  if (outcome.state === 'open') return [`pull request ${outcome.url}`];
  return [
    `${painter.paint(outcome.state === 'failed' ? 'red' : 'yellow', 'no pull request was opened')}: ${outcome.why}`,
    formatDetailRow('next', outcome.next),
  ];
}
