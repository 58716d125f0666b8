// Finds the request that `approve`, `reject` or `withdraw` is about: in HEAD, or with --push anywhere on the remote.

import type { CloneAuthority } from '../../../app/clone/authority.ts';
import type { CloneRemote, CloneRequestEvaluation, CloneService } from '../../../app/clone/clone-service.ts';
import {
  evaluateVersion,
  fetchFleet,
  findRequestVersions,
  listRemoteRequestIds,
  type RequestVersion,
} from '../../../app/clone/remote-fleet.ts';
import { findClosestMatch, formatNameList } from '../../../core/spec/suggest.ts';
import { decodeUtf8, hashFileBytes } from '../../../core/trust/policy/policy-file.ts';
import { parseRequestPath, requestPath } from '../../../core/trust/request/request-file.ts';
import { UsageError } from '../../../core/usage-error.ts';
import { chooseFromList } from '../../choose.ts';
import { type CommandContext, type Flags, textFlag } from '../../command.ts';
import { formatDetailRow, quoteFileText } from '../../views/approval.ts';

/** The minimum length of --sha256. An attacker could craft another request file that matches a shorter prefix. */
const SHA256_DIGITS = 16;

export interface LocatedRequest {
  /** Works on the commit that has the request. */
  readonly service: CloneService;
  readonly authority: CloneAuthority;
  readonly evaluation: CloneRequestEvaluation;
  /** Says where the file is, as in `requests/ID.yaml at HEAD`. */
  readonly place: string;
  /** Set if the remote was searched, and has the file in no branch and no pull request. */
  readonly isUnpublished?: boolean;
  readonly warnings: readonly string[];
}

export async function locateInHead(
  { flags }: CommandContext,
  service: CloneService,
  id: string,
): Promise<LocatedRequest> {
  const authority = await service.readAuthority();
  const evaluation = await service.evaluate(authority, id);
  if (evaluation === null) throw new UsageError(await describeMissingRequest(service, authority, id));
  const sha256 = hashFileBytes(evaluation.bytes);
  if (!sha256.startsWith(readSha256Flag(flags) ?? ''))
    throw new UsageError(`${requestPath(id)} in HEAD has the SHA-256 ${sha256}, which does not match --sha256`);
  const draft = await service.clone.readWorktreeFile(requestPath(id));
  const isEdited = draft === null || Buffer.compare(draft, evaluation.bytes) !== 0;
  return {
    service,
    authority,
    evaluation,
    place: `at HEAD (${authority.commit.slice(0, 12)})`,
    warnings: isEdited
      ? ['the file in the work tree differs from HEAD; you are signing the committed version shown above']
      : [],
  };
}

export async function locateOnRemote(
  context: CommandContext,
  local: CloneService,
  remote: CloneRemote,
  id: string,
): Promise<LocatedRequest> {
  const fleet = await fetchFleet(local, remote);
  const { authority } = fleet;
  const versions = await findRequestVersions(local, fleet, id);
  if (versions.length === 0) {
    const knownIds = await listRemoteRequestIds(fleet);
    const closest = findClosestMatch(id, knownIds);
    throw new UsageError(
      [
        `${requestPath(id)} not found in any branch or pull request of ${remote.name}`,
        formatDetailRow('known', formatNameList(knownIds) || 'no requests'),
        formatDetailRow('help', closest === null ? 'ask the requester to push it' : `did you mean ${closest}?`),
      ].join('\n'),
    );
  }
  const version = await chooseVersion(context, id, versions);
  const { places, isOnBranch } = version;
  const { service, evaluation } = await evaluateVersion(local, fleet, version, id);
  return {
    service,
    authority,
    evaluation,
    place: `in ${formatNameList(places, 4)}`,
    isUnpublished: !isOnBranch && !version.isInPullRequest,
    warnings: isOnBranch
      ? []
      : [`no branch of ${remote.name} has this request; it can run only once it is on ${fleet.branch}`],
  };
}

function readSha256Flag(flags: Flags): string | undefined {
  const text = textFlag(flags, 'sha256')?.replace(/^sha256:/, '');
  if (text === undefined || (/^[0-9a-f]{1,64}$/.test(text) && text.length >= SHA256_DIGITS)) return text;
  throw new UsageError(`--sha256 takes at least ${SHA256_DIGITS} hex digits, not ${text}`);
}

async function chooseVersion(
  context: CommandContext,
  id: string,
  versions: readonly RequestVersion[],
): Promise<RequestVersion> {
  const prefix = readSha256Flag(context.flags);
  const matching = versions.filter(({ sha256 }) => sha256.startsWith(prefix ?? ''));
  if (matching.length === 1) return matching[0]!;
  const describe = ({ sha256, places, bytes }: RequestVersion): string =>
    `sha256:${sha256} in ${formatNameList(places, 4)}\n${quoteFileText((decodeUtf8(bytes) ?? '').slice(0, 4_000))}`;
  const problem =
    matching.length === 0
      ? `no file ${requestPath(id)} matches --sha256 ${prefix}`
      : `${matching.length} different files are named ${requestPath(id)}`;
  if (matching.length === 0 || !context.io.interactive || context.flags['yes'])
    throw new UsageError(
      [problem, ...versions.map(describe), formatDetailRow('help', 'choose one with --sha256 HEX')].join('\n'),
    );
  context.io.log(problem);
  return chooseFromList(context, 'Which one?', matching, describe);
}

async function describeMissingRequest(
  service: CloneService,
  { commit, branch }: CloneAuthority,
  id: string,
): Promise<string> {
  const path = requestPath(id);
  const isDraft = (await service.clone.readWorktreeFile(path)) !== null;
  const knownIds = (await service.clone.files(commit, 'requests')).flatMap((file) => parseRequestPath(file.path) ?? []);
  return [
    `${path} not found in HEAD${branch === null ? '' : ` of ${branch.replace('refs/heads/', '')}`}`,
    formatDetailRow('known', knownIds.join(', ') || 'no requests'),
    formatDetailRow(
      'help',
      isDraft
        ? 'the file is in the work tree only; commit it before signing'
        : "git fetch, then git switch to the request's branch; or pass --push to find it on the remote",
    ),
  ].join('\n');
}
