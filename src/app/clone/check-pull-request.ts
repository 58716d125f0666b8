// Checks whether the requests in a pull request have their signatures.

import { parseRequestPath, requestPath } from '../../core/trust/request/request-file.ts';
import type { FleetSnapshot } from '../../operations/source/fleet-reader.ts';
import type { CloneRequestEvaluation, CloneService } from './clone-service.ts';
import type { TrustChanges } from './trust-changes.ts';

export interface RequestRow {
  readonly id: string;
  readonly state: string;
  readonly reason: string;
  readonly detail: string;
  readonly missing: number;
  readonly mayStillSign: readonly string[];
  readonly asked: string | null;
  readonly approved: readonly string[];
  /** Reasons why the controller might refuse the request, which a clone cannot confirm. */
  readonly doubts: readonly string[];
  /**
   * The base branch that already has the identical request file, or null. Such a request does not fail the check of
   * this pull request.
   */
  readonly on: string | null;
}

const toRequestRow = (id: string, request: CloneRequestEvaluation, baseBranch: string | null): RequestRow => ({
  id,
  on: baseBranch,
  state: request.state,
  reason: request.reason,
  detail: request.detail,
  missing: request.missing,
  mayStillSign: request.mayStillSign,
  asked: request.requester?.principal ?? null,
  approved: request.approvals.map((approval) => approval.principal),
  doubts: request.isFinal ? [] : request.doubts,
});

/** States in which a request needs no more signatures. */
const PASSING_STATES = new Set(['ready', 'scheduled', 'expired', 'withdrawn', 'rejected']);

export const isPassing = (row: RequestRow): boolean => row.on !== null || PASSING_STATES.has(row.state);

export const listRequestIds = ({ listing }: FleetSnapshot): readonly string[] =>
  listing.entries.flatMap(({ path }) => parseRequestPath(path) ?? []);

export async function evaluateCloneRequests(
  service: CloneService,
  ids: readonly string[],
  bases: readonly TrustChanges[],
): Promise<readonly RequestRow[]> {
  const authority = await service.readAuthority();
  const rows: RequestRow[] = [];
  for (const id of ids) {
    const evaluation = await service.evaluate(authority, id);
    if (evaluation)
      rows.push(toRequestRow(id, evaluation, await findBaseWithRequest(service, bases, id, evaluation.bytes)));
  }
  return rows;
}

async function findBaseWithRequest(
  { clone }: CloneService,
  bases: readonly TrustChanges[],
  id: string,
  bytes: Uint8Array,
): Promise<string | null> {
  for (const { name, branch, commit } of bases) {
    if (branch === null) continue;
    const baseFile = await clone.file(commit, requestPath(id));
    if (baseFile !== null && Buffer.compare(baseFile.bytes, bytes) === 0) return name;
  }
  return null;
}
