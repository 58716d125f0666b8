// Describes a request that the status document lacks, such as one in an open pull request, from the remote's refs.
import { getHelpForAnyClone } from '../../core/request/commands.ts';
import type { RequestSummary } from '../../core/request/summary.ts';
import { listAffectedStacks } from '../../core/spec/kinds/request.ts';
import { requestPath } from '../../core/trust/request/request-file.ts';
import type { CloneService } from '../clone/clone-service.ts';
import { evaluateVersion, fetchFleet, findRequestVersions } from '../clone/remote-fleet.ts';

const MAX_IGNORED = 10;

/**
 * Fills in the summary `unknown` from the remote, or returns it unchanged if the remote has no such request. Throws if
 * the remote cannot be read.
 */
export async function describeRemoteRequest(local: CloneService, unknown: RequestSummary): Promise<RequestSummary> {
  const { id } = unknown;
  const remote = await local.clone.remote();
  if (remote === null) return unknown;
  const fleet = await fetchFleet(local, remote);
  const versions = await findRequestVersions(local, fleet, id);
  const version = versions.find(({ isOnBranch }) => isOnBranch) ?? versions[0];
  if (version === undefined) return unknown;
  const { evaluation } = await evaluateVersion(local, fleet, version, id);
  const { request, state, reason, detail, isFinal, missing, mayStillSign } = evaluation;
  const file = { id, subject: version.sha256 };
  const signed: RequestSummary = {
    ...unknown,
    ...file,
    kind: request?.kind ?? null,
    stacks: request ? listAffectedStacks(request) : [],
    justification: request?.reason ?? '',
    expires: request?.expires ?? null,
    requester: evaluation.requester?.principal ?? null,
    approvedBy: evaluation.approvals.map(({ principal }) => principal),
  };
  // A request that has ever been on the tracked branch may have run. Only the controller knows, so its state stays
  // unknown.
  if ((await fleet.service.clone.listFileCommits(requestPath(id))).length > 0) return signed;
  const warnings = [
    `it is not merged into ${fleet.branch} yet, so these are the signatures as this clone counts them`,
    ...(versions.length > 1
      ? [`${versions.length} different files have this ID; this one is in ${version.places[0]}`]
      : []),
    ...evaluation.ignored
      .slice(0, MAX_IGNORED)
      .map(
        ({ principal, oid, reason }) =>
          `the signature ${principal ? `of ${principal}` : oid.slice(0, 12)} does not count (${reason}): ${getHelpForAnyClone(reason, file)}`,
      ),
  ];
  return { ...signed, state, reason, detail, isFinished: isFinal, missing, mayStillSign, warnings };
}
